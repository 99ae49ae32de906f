import { randomInt } from "node:crypto";
import { encodePath, limits, toHex } from "../../../core/base/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import type { Leaf } from "../../../core/mirror/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { getBytes, ServerError } from "../../shared/http/index.ts";
import { type MirrorClient, requestEach } from "../verify/index.ts";
import { viewOfState } from "../view/index.ts";
import { sampleFiles } from "./sample-files.ts";

/** A file of a certified state, and which servers have it. */
export interface FileAvailability {
  /** Starts with the tree's name. */
  readonly path: string;
  readonly has: readonly string[];
  readonly lacks: readonly string[];
  /** The servers that sent other bytes than the certified ones. */
  readonly alters: readonly string[];
}

/** Directory nodes that the sample reads at each level. */
const sampleWidth = 256;
/** Bytes that are verified from each server. Of further files, it only has to send one byte. */
const verifiedBytesMax = 1024 * 1024;
/** Timeout of a request without progress, milliseconds. */
const timeoutMs = 5000;
/** A server gets no more requests after so many have failed. */
const failuresMax = 2;
/** Error codes that mean that the content is not on the server's disk. Bound: a constant. */
const lossCodes: ReadonlySet<string> = new Set(["BLOB_MISSING", "BLOB_CORRUPT"]);

/**
 * Samples files of a state at random, and requests a part of each from every server. To respond, a server must read
 * and verify that part of its disk. Servers that do not respond are in no list. Files that are or were taken down
 * are left out.
 */
export async function sampleAvailability(
  client: MirrorClient,
  head: VerifiedHead,
  { servers, sample }: { readonly servers: readonly string[]; readonly sample: number },
): Promise<readonly FileAvailability[]> {
  const parts = new Map<string, Part>();
  const notices = await viewOfState(client, head).notices();
  const drawn = await sampleFiles(client, head.trees, { count: sample, width: sampleWidth });
  let bytes = 0;
  for (const { path, file } of drawn.files) {
    if ((await notices.covering(path, file.digest)).length > 0) continue;
    const part = bytes < verifiedBytesMax ? await verifiablePart(client, file) : anyByte(file);
    parts.set(path, part);
    bytes += part.length;
  }
  const results = servers.map((server) => [server, new Map<string, Outcome>()] as const);
  const outcomesOf = new Map(results);
  await requestEach(servers, async (server, signal) => {
    let failures = 0;
    for (const [path, part] of parts) {
      const outcome = await requestPart(
        `${server}/@${head.height}/${encodePath(path)}`,
        part,
        signal,
      );
      if (outcome !== undefined) outcomesOf.get(server)?.set(path, outcome);
      else if (++failures === failuresMax) break;
    }
  });
  const serversWhere = (path: string, expected: Outcome): readonly string[] =>
    results.flatMap(([server, outcomes]) => (outcomes.get(path) === expected ? [server] : []));
  return [...parts.keys()].map((path) => ({
    path,
    has: serversWhere(path, "has"),
    lacks: serversWhere(path, "lacks"),
    alters: serversWhere(path, "alters"),
  }));
}

type File = Extract<Leaf, { kind: "file" }>;
type Outcome = "has" | "lacks" | "alters";

/** A range of a file, with its SHA-256 if that is known. */
interface Part {
  readonly offset: number;
  readonly length: number;
  readonly digest?: string;
}

function anyByte({ size }: File): Part {
  return { offset: randomInt(Math.min(size, 2 ** 47) || 1), length: Math.min(size, 1) };
}

/** The publisher may have stated no chunk list, or a false one. */
async function verifiablePart(client: MirrorClient, file: File): Promise<Part> {
  const { size, digest, chunks } = file;
  if (size <= limits.blobChunkBytes) return { offset: 0, length: size, digest };
  const list = chunks && (await client.chunkList({ ...file, chunks }).catch(() => undefined));
  if (list === undefined) return anyByte(file);
  const index = randomInt(list.length / 32);
  const offset = index * limits.blobChunkBytes;
  const length = Math.min(limits.blobChunkBytes, size - offset);
  return { offset, length, digest: toHex(list.subarray(32 * index, 32 * index + 32)) };
}

function requestPart(
  url: string,
  { offset, length, digest }: Part,
  signal: AbortSignal,
): Promise<Outcome | undefined> {
  const headers: Record<string, string> =
    length === 0 ? {} : { range: `bytes=${offset}-${offset + length - 1}` };
  // This allows for 16 kB/s.
  const deadlineMs = 2 * timeoutMs + length / 16;
  return getBytes(url, length + 1, { headers, timeoutMs, deadlineMs, signal }).then(
    (bytes) =>
      bytes.length === length && (digest === undefined || sha256(bytes) === digest)
        ? "has"
        : "alters",
    // A busy or lagging server may still have the file.
    (error: unknown) => {
      if (!(error instanceof ServerError)) return undefined;
      // Its operator withholds the file, and has not lost it.
      if (error.status === 451 && error.code !== "HTTP") return "has";
      return lossCodes.has(error.code) ? "lacks" : undefined;
    },
  );
}
