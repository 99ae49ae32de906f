import assert from "node:assert/strict";
import { open, readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import type { EvidenceRow } from "../../../src/app/shared/api/index.ts";
import { blockFromWire } from "../../../src/core/dag/index.ts";
import { votesIn } from "../../../src/core/pbft/index.ts";
import type { HostProcess, Net } from "../hosts/net.ts";

const headBytes = 9;
const blockType = 1;

/** Returns the evidence that a host stores, as `kind host`. */
export async function evidenceOf(host: HostProcess): Promise<string[]> {
  if (!host.isRunning) return [];
  const response = await fetch(`${host.http}/.smalti/evidence`);
  const { evidence } = (await response.json()) as { evidence: readonly EvidenceRow[] };
  return evidence.map(({ kind, host: culprit }) => `${kind} ${culprit}`);
}

/** Checks that no host has evidence against any other. */
export async function noEvidence(net: Net): Promise<void> {
  for (const host of net.hosts.values()) {
    assert.deepEqual(await evidenceOf(host), [], `${host.host.name} accuses nobody`);
  }
}

/** Paths of a host's log segments, in order. */
export async function logFiles(home: string, kind = "log"): Promise<string[]> {
  const directory = join(home, "data", kind);
  const names = await readdir(directory).catch(() => []);
  return names
    .filter((name) => name.endsWith(".log"))
    .sort()
    .map((name) => join(directory, name));
}

/** Reads the complete records of one segment. This is an independent reader of the format. */
export function recordsOf(content: Buffer): { readonly type: number; readonly bytes: Buffer }[] {
  const records: { type: number; bytes: Buffer }[] = [];
  let at = 0;
  while (at + headBytes <= content.length) {
    const length = content.readUInt32BE(at);
    const type = content.readUInt8(at + 4);
    const bytes = content.subarray(at + headBytes, at + headBytes + length);
    const sum = crc32(bytes, crc32(Buffer.from([type])));
    if (bytes.length < length || sum !== content.readUInt32BE(at + 5)) break;
    records.push({ type, bytes });
    at += headBytes + length;
  }
  return records;
}

/** The block or the votes in a record, each with the slot for which a writer signs only one. */
function statementsIn(record: {
  readonly type: number;
  readonly bytes: Buffer;
}): readonly (readonly [slot: string, digest: string])[] {
  const block = record.type === blockType ? blockFromWire(record.bytes) : undefined;
  if (block?.ok === true) {
    const { author, round, digest } = block.value.ref;
    return [[`writer ${author} round ${round}`, digest]];
  }
  return votesIn(record).flatMap((vote) =>
    vote.phase === "round-change"
      ? []
      : [[`writer ${vote.author} height ${vote.height} round ${vote.round}`, vote.digest] as const],
  );
}

/** Counts the blocks or votes in the logs of all hosts, and lists the rounds for which a writer signed two. */
export async function signedBlocks(
  net: Net,
  more: readonly string[] = [],
): Promise<{ readonly blocks: number; readonly twins: readonly string[] }> {
  const slots = new Map<string, Set<string>>();
  const files = [...more];
  for (const { host } of net.hosts.values()) files.push(...(await logFiles(host.home)));
  for (const file of files) {
    for (const [slot, digest] of recordsOf(await readFile(file)).flatMap(statementsIn))
      slots.set(slot, (slots.get(slot) ?? new Set()).add(digest));
  }
  const twins = [...slots].filter(([, digests]) => digests.size > 1).map(([slot]) => slot);
  return { blocks: slots.size, twins };
}

/** Flips the bits `mask` in one byte of a file. */
export async function flipByte(path: string, offset: number, mask: number): Promise<void> {
  const handle = await open(path, "r+");
  try {
    const byte = Buffer.alloc(1);
    await handle.read(byte, 0, 1, offset);
    byte.writeUInt8(byte.readUInt8(0) ^ mask, 0);
    await handle.write(byte, 0, 1, offset);
  } finally {
    await handle.close();
  }
}
