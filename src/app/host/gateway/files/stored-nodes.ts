import { LRUCache } from "lru-cache";
import type { Digest } from "../../../../core/base/index.ts";
import { sha256Text } from "../../../../core/crypto/index.ts";
import {
  type Entry,
  loadNode,
  MissingNodeError,
  type NodeReader,
  nibble,
} from "../../../../core/mirror/index.ts";

/** Cached subdirectories, which take about 3 MB, and the bytes of cached nodes. */
const cachedMax = { directories: 8192, nodeBytes: 16 * 1024 * 1024 };

/** The start of a bucket's encoding, and of a bucket with one entry: `[0, [`. */
const oneEntryHead = Uint8Array.of(0x82, 0, 0x81);

/**
 * Looks up names in directory nodes that this host wrote or verified. It decodes only the wanted entry of a bucket,
 * since decoding all of them costs more than the rest of a response. Nodes never change, so its caches stay valid.
 */
export class StoredNodes {
  readonly #read: NodeReader;
  /** By the root of the parent, then by name. Bound: `cachedMax.directories` entries in all. */
  readonly #directories = new Map<Digest | undefined, Map<string, Entry>>();
  #directoryCount = 0;
  readonly #nodes = new LRUCache<Digest, Buffer>({
    maxSize: cachedMax.nodeBytes,
    sizeCalculation: ({ length }) => length + 256,
  });

  constructor(read: NodeReader) {
    this.#read = read;
  }

  /** The entry with this name, or `undefined`. Throws `MissingNodeError`. */
  get(root: Digest | undefined, name: string): Entry | undefined {
    const cached = this.#directories.get(root)?.get(name);
    if (cached !== undefined) return cached;
    const entry = this.#find(root, name);
    if (entry?.kind !== "directory") return entry;
    if (++this.#directoryCount % cachedMax.directories === 0) this.#directories.clear();
    // A substring would keep the whole path in memory.
    const copy = Buffer.from(name).toString();
    this.#directories.set(
      root,
      (this.#directories.get(root) ?? new Map<string, Entry>()).set(copy, entry),
    );
    return entry;
  }

  #find(top: Digest | undefined, name: string): Entry | undefined {
    let hash: Digest | undefined;
    for (let [root, depth] = [top, 0]; root !== undefined; depth++) {
      const node = this.#load(root);
      if (node[1] === 0) return entryIn(node, root, name);
      hash ??= sha256Text(name);
      root = childIn(node, nibble(hash, depth));
    }
    return undefined;
  }

  #load(root: Digest): Buffer {
    const cached = this.#nodes.get(root);
    if (cached !== undefined) return cached;
    const bytes = this.#read(root);
    if (bytes === undefined) throw new MissingNodeError(root);
    // The copy does not keep a larger buffer in memory.
    const node = Buffer.from(new Uint8Array(bytes).buffer);
    this.#nodes.set(root, node);
    return node;
  }
}

/** Returns a child of an inner node, which is `[1, [child, …]]`. A child is `null` or `[root, count]`. */
function childIn(node: Buffer, slot: number): Digest | undefined {
  let offset = 3;
  for (let i = 0; i < slot; i++) offset = itemEnd(node, offset);
  if (node[offset] !== 0x82) return undefined;
  const start = headEnd(node, offset + 1);
  return node.toString("hex", start, start + 32) as Digest;
}

/** Returns an entry of a bucket, which is `[0, [[name, value], …]]`. */
function entryIn(node: Buffer, root: Digest, name: string): Entry | undefined {
  const length = Buffer.byteLength(name);
  for (let offset = headEnd(node, 2); offset < node.length;) {
    const start = headEnd(node, offset + 1);
    const end = itemEnd(node, offset);
    if (
      argumentAt(node, offset + 1) === length &&
      node.toString("utf8", start, start + length) === name
    )
      return usualEntry(node, start + length, end) ?? decodeEntry(root, node.subarray(offset, end));
    offset = end;
  }
  return undefined;
}

/** Reads `[0, digest, size, executable, chunks?]` or `[2, root, count]`, if the number has up to 32 bits. */
function usualEntry(node: Buffer, start: number, end: number): Entry | undefined {
  const [kind, numberAt] = [node[start + 1], start + 36];
  if ((kind !== 0 && kind !== 2) || end > node.length || (node[numberAt] ?? 27) > 26)
    return undefined;
  const digest = node.toString("hex", start + 4, numberAt) as Digest;
  const number = argumentAt(node, numberAt);
  if (kind === 2) return { kind: "directory", root: digest, count: number };
  const file = {
    kind: "file",
    digest,
    size: number,
    executable: node[headEnd(node, numberAt)] === 0xf5,
  } as const;
  return node[start] === 0x84
    ? file
    : { ...file, chunks: node.toString("hex", end - 32, end) as Digest };
}

function decodeEntry(root: Digest, bytes: Buffer): Entry | undefined {
  const only = loadNode(root, () => Buffer.concat([oneEntryHead, bytes]));
  return only.kind === "bucket" ? only.entries[0]?.entry : undefined;
}

/** The end of the head of a CBOR item. From 24 on, its low bits give the size of its argument (RFC 8949 §3). */
function headEnd(node: Buffer, offset: number): number {
  const low = (node[offset] ?? 0) & 31;
  return offset + 1 + (low < 24 ? 0 : 1 << (low - 24));
}

/** The length of a string or an array, or a number of up to 32 bits. */
function argumentAt(node: Buffer, offset: number): number {
  const low = (node[offset] ?? 0) & 31;
  return low < 24 ? low : node.readUIntBE(offset + 1, 1 << (low - 24));
}

function itemEnd(node: Buffer, start: number): number {
  let offset = start;
  // A damaged node may claim billions of items.
  for (let items = 1; items > 0 && offset < node.length; items--) {
    const type = (node[offset] ?? 0) >> 5;
    const isString = type === 2 || type === 3;
    if (type === 4) items += argumentAt(node, offset);
    offset = headEnd(node, offset) + (isString ? argumentAt(node, offset) : 0);
  }
  return offset;
}
