import { CodedError, type Digest } from "../../../core/base/index.ts";
import { sha256Text } from "../../../core/crypto/index.ts";
import {
  type DirectoryNode,
  type Entry,
  nibble,
  nodeDigest,
  readNode,
} from "../../../core/mirror/index.ts";
import type { FileHistory, PackRecord, ReadRecord, Ref } from "./records.ts";

/** A record whose data is a verified directory node. */
export interface NodeRecord extends PackRecord {
  readonly node: DirectoryNode;
}

/** An entry of a directory. `ref` leads to the top node of a subdirectory, or to the chunk list of a file. */
export interface NamedSlot {
  readonly entry: Entry;
  readonly ref: Ref | null;
  readonly history: FileHistory | null;
}

/** A node's digest, and its location if the mirror has it. */
interface Located {
  readonly root: Digest;
  readonly ref: Ref | null | undefined;
}

/** Reads and verifies a directory node. */
export type ReadNode = (at: Located) => Promise<NodeRecord>;

/** Items in one page of a list. */
export const listFanOut = 256;
const tileWidth = 256;

/** Reads and verifies a directory node. Throws NOT_MIRRORED, WRONG_BYTES. */
export async function readNodeRecord(
  read: ReadRecord,
  { root, ref }: Located,
): Promise<NodeRecord> {
  if (!ref) throw new CodedError("NOT_MIRRORED", "the mirror does not export this tree");
  const record = await read(ref);
  const node = nodeDigest(record.data) === root ? readNode(record.data) : undefined;
  if (node?.ok) {
    // Callers cache records, so the unsigned part must not outgrow the verified one.
    const { length } = node.value.kind === "inner" ? node.value.children : node.value.entries;
    if (Math.max(record.children.length, record.histories?.length ?? 0) <= length)
      return { ...record, node: node.value };
  }
  throw new CodedError("WRONG_BYTES", `pack ${ref[0]} has a wrong directory node`);
}

/** Looks up a name, starting at a node that is `depth` levels deep in the trie of its directory. */
export async function findName(
  read: ReadNode,
  start: Located & { readonly depth?: number },
  name: string,
): Promise<NamedSlot | undefined> {
  const hash = sha256Text(name);
  for (let at: Located = start, depth = start.depth ?? 0; depth < hash.length; depth++) {
    const { node, children, histories } = await read(at);
    if (node.kind === "bucket") {
      const i = node.entries.findIndex((named) => named.name === name);
      const entry = node.entries[i]?.entry;
      return entry && { entry, ref: children[i] ?? null, history: histories?.[i] ?? null };
    }
    const i = nibble(hash, depth);
    const child = node.children[i];
    if (!child) return undefined;
    at = { root: child.root, ref: children[i] };
  }
  throw new CodedError("MALFORMED_SHAPE", "a directory is nested too deeply");
}

/** Looks up a path below a directory. The nodes that it reads are the proof of the result. */
export async function walkPath(
  read: ReadNode,
  { root, ref }: Located,
  names: readonly string[],
): Promise<NamedSlot | undefined> {
  let slot: NamedSlot | undefined = {
    entry: { kind: "directory", root, count: 0 },
    ref: ref ?? null,
    history: null,
  };
  for (const name of names) {
    if (slot?.entry.kind !== "directory") return undefined;
    slot = await findName(read, { root: slot.entry.root, ref: slot.ref }, name);
  }
  return slot;
}

/** Yields the unverified items of a list, from number `first` on. */
export async function* readList(
  read: ReadRecord,
  list: Ref | null,
  first = 0,
): AsyncGenerator<Uint8Array> {
  if (list === null) return;
  const { data, children: pages } = await read(list);
  if (pages.length === 0 && first === 0) yield data;
  let skipped = first % listFanOut;
  for (const page of pages.slice(Math.floor(first / listFanOut))) {
    // A page with missing items is the last. Empty pages would keep the caller waiting, with nothing to refuse.
    const items = page === null ? [] : (await read(page)).children.filter((ref) => ref !== null);
    for (const item of items.slice(skipped)) yield (await read(item)).data;
    if (items.length < listFanOut) return;
    skipped = 0;
  }
}

/** The level of the single tile at the top of a log of `size` leaves. */
export function topTileLevel(size: number): number {
  let level = 0;
  while (size >= tileWidth ** (level + 1)) level++;
  return level;
}

/** Returns the location and the unverified hashes of a tile (C2SP tlog-tiles); `undefined` if the log lacks it. */
export async function readTile(
  read: ReadRecord,
  log: { readonly ref: Ref | null; readonly size: number },
  { level, index }: { readonly level: number; readonly index: number },
): Promise<(PackRecord & { readonly ref: Ref }) | undefined> {
  const steps = topTileLevel(log.size) - level;
  if (steps < 0 || index >= tileWidth ** steps) return undefined;
  let { ref } = log;
  for (let step = steps - 1; step >= 0 && ref !== null; step--)
    ref = (await read(ref)).children[Math.floor(index / tileWidth ** step) % tileWidth] ?? null;
  return ref === null ? undefined : { ...(await read(ref)), ref };
}
