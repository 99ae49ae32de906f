import { assert, defined, equalBytes } from "../base/index.ts";
import { sha256Bytes } from "./digest.ts";

// The Merkle log of RFC 6962 §2.1. Hashes have 32 bytes. Hashes of leaves and of nodes are domain-separated.

const leafPrefix = Uint8Array.of(0);
const nodePrefix = Uint8Array.of(1);

/** Hash of a leaf (RFC 6962 §2.1). */
export function leafHash(leaf: Uint8Array): Uint8Array {
  return sha256Bytes(leafPrefix, leaf);
}

/** Hash of two subtrees (RFC 6962 §2.1). */
export function nodeHash(left: Uint8Array, right: Uint8Array): Uint8Array {
  return sha256Bytes(nodePrefix, left, right);
}

/** A log of `size` leaves, represented by the hashes of its complete subtrees, largest first. */
export interface Frontier {
  readonly size: number;
  readonly hashes: readonly Uint8Array[];
}

/** The empty log. */
export const emptyFrontier: Frontier = { size: 0, hashes: [] };

/** The hash of the complete subtree number `index` of 2^`level` leaves. */
export interface StoredHash {
  readonly level: number;
  readonly index: number;
  readonly hash: Uint8Array;
}

/** Returns the number of complete subtrees in a log of `size` leaves: one for each 1 in its binary form. */
function subtreeCount(size: number): number {
  let count = 0;
  for (let rest = size; rest > 0; rest = Math.floor(rest / 2)) count += rest % 2;
  return count;
}

/** Appends a leaf. `stored` holds the hashes of the subtrees that became complete. */
export function append(
  frontier: Frontier,
  leaf: Uint8Array,
): { frontier: Frontier; stored: StoredHash[] } {
  const hashes = [...frontier.hashes];
  let hash = leafHash(leaf);
  let index = frontier.size;
  const stored: StoredHash[] = [{ level: 0, index, hash }];
  for (let level = 1; index % 2 === 1; level++) {
    hash = nodeHash(defined(hashes.pop(), "the left sibling"), hash);
    index = (index - 1) / 2;
    stored.push({ level, index, hash });
  }
  hashes.push(hash);
  assert(hashes.length === subtreeCount(frontier.size + 1), "each complete subtree has one hash");
  return { frontier: { size: frontier.size + 1, hashes }, stored };
}

/** Root of the log (MTH of RFC 6962). That of the empty log is the hash of no bytes. */
export function rootOf(frontier: Frontier): Uint8Array {
  assert(
    frontier.hashes.length === subtreeCount(frontier.size),
    "the hashes are those of the size",
  );
  if (frontier.size === 0) return sha256Bytes(new Uint8Array(0));
  let root: Uint8Array | undefined;
  for (let i = frontier.hashes.length - 1; i >= 0; i--) {
    const hash = defined(frontier.hashes[i], "a frontier hash");
    root = root === undefined ? hash : nodeHash(hash, root);
  }
  return defined(root, "the root");
}

/** Looks up a {@link StoredHash}. */
export type HashReader = (level: number, index: number) => Uint8Array;

/** Returns the MTH of leaves [start, end), where `start` is a multiple of the largest power of two within the width. */
function rangeHash(start: number, end: number, read: HashReader): Uint8Array {
  assert(start < end, "a range has leaves");
  const width = end - start;
  const level = Math.floor(Math.log2(width));
  assert(start % 2 ** level === 0, "a subtree begins at a multiple of its size");
  if (2 ** level === width) return read(level, start / width);
  const split = start + 2 ** level;
  return nodeHash(rangeHash(start, split, read), rangeHash(split, end, read));
}

/** Returns the largest power of two below `size`. */
function splitPoint(size: number): number {
  const split = 2 ** Math.ceil(Math.log2(size) - 1);
  assert(split < size && 2 * split >= size, "a split is the largest power of two below");
  return split;
}

/** Returns the inclusion proof of a leaf, from leaf to root: PATH(index, D[size]) of RFC 6962 §2.1.1. */
export function inclusionProof(index: number, size: number, read: HashReader): Uint8Array[] {
  assert(index >= 0 && index < size, "the leaf is in the log");
  const path: Uint8Array[] = [];
  let start = 0;
  let end = size;
  while (end - start > 1) {
    const split = start + splitPoint(end - start);
    if (index < split) {
      path.push(rangeHash(split, end, read));
      end = split;
    } else {
      path.push(rangeHash(start, split, read));
      start = split;
    }
  }
  assert(2 ** (path.length - 1) < size, "a proof has one hash for each level at most");
  return path.reverse();
}

/** Returns the log before a leaf: the left siblings in its verified inclusion proof. */
export function frontierBefore(
  index: number,
  size: number,
  proof: readonly Uint8Array[],
): Frontier {
  const hashes: Uint8Array[] = [];
  let start = 0;
  let end = size;
  for (const sibling of proof.toReversed()) {
    const split = start + splitPoint(end - start);
    if (index < split) end = split;
    else {
      hashes.push(sibling);
      start = split;
    }
  }
  assert(start === index && end === index + 1, "the proof leads to the leaf");
  return { size: index, hashes };
}

/** Whether `proof` shows that the log contains the leaf at its index (RFC 9162 §2.1.3.2). */
export function verifyInclusion(
  leaf: { readonly hash: Uint8Array; readonly index: number },
  log: { readonly size: number; readonly root: Uint8Array },
  proof: readonly Uint8Array[],
): boolean {
  const root = rootFromInclusionProof(leaf, log.size, proof);
  return root !== undefined && equalBytes(root, log.root);
}

/** Returns the root that an inclusion proof implies for a log of `size` leaves; `undefined` if its length is wrong. */
// biome-ignore lint/complexity/noExcessiveCognitiveComplexity: the steps of RFC 9162, one by one
export function rootFromInclusionProof(
  leaf: { readonly hash: Uint8Array; readonly index: number },
  size: number,
  proof: readonly Uint8Array[],
): Uint8Array | undefined {
  if (leaf.index < 0 || leaf.index >= size) return undefined;
  let node = leaf.index;
  let last = size - 1;
  let hash = leaf.hash;
  for (const sibling of proof) {
    if (last === 0) return undefined;
    if (node % 2 === 1 || node === last) {
      hash = nodeHash(sibling, hash);
      while (node % 2 === 0 && node !== 0) {
        node /= 2;
        last = Math.floor(last / 2);
      }
    } else {
      hash = nodeHash(hash, sibling);
    }
    node = Math.floor(node / 2);
    last = Math.floor(last / 2);
  }
  return last === 0 ? hash : undefined;
}

/** Returns the proof that a log of `from` leaves is a prefix of one of `to`: PROOF(from, D[to]) of RFC 6962 §2.1.2. */
export function consistencyProof(from: number, to: number, read: HashReader): Uint8Array[] {
  assert(from > 0 && from <= to, "the older size is in the log");
  const path: Uint8Array[] = [];
  let start = 0;
  let end = to;
  let isWholeSubtree = true;
  while (from !== end) {
    const split = start + splitPoint(end - start);
    if (from <= split) {
      path.push(rangeHash(split, end, read));
      end = split;
    } else {
      path.push(rangeHash(start, split, read));
      start = split;
      isWholeSubtree = false;
    }
  }
  if (!isWholeSubtree) path.push(rangeHash(start, end, read));
  assert(2 ** (path.length - 2) < to, "a proof has one hash more than levels at most");
  return path.reverse();
}

/** Whether `proof` shows that log `older` is a prefix of log `newer` (RFC 9162 §2.1.4.2). */
// biome-ignore lint/complexity/noExcessiveCognitiveComplexity: the steps of RFC 9162, one by one
export function verifyConsistency(
  older: { readonly size: number; readonly root: Uint8Array },
  newer: { readonly size: number; readonly root: Uint8Array },
  proof: readonly Uint8Array[],
): boolean {
  if (older.size === newer.size) return proof.length === 0 && equalBytes(older.root, newer.root);
  if (older.size <= 0 || older.size > newer.size) return false;
  let node = older.size - 1;
  let last = newer.size - 1;
  while (node % 2 === 1) [node, last] = [Math.floor(node / 2), Math.floor(last / 2)];
  const hashes = node === 0 ? [older.root, ...proof] : [...proof];
  const first = hashes.shift();
  if (first === undefined) return false;
  let oldRoot = first;
  let newRoot = first;
  for (const hash of hashes) {
    if (last === 0) return false;
    if (node % 2 === 1 || node === last) {
      oldRoot = nodeHash(hash, oldRoot);
      newRoot = nodeHash(hash, newRoot);
      while (node % 2 === 0 && node !== 0) [node, last] = [node / 2, Math.floor(last / 2)];
    } else {
      newRoot = nodeHash(newRoot, hash);
    }
    [node, last] = [Math.floor(node / 2), Math.floor(last / 2)];
  }
  return last === 0 && equalBytes(oldRoot, older.root) && equalBytes(newRoot, newer.root);
}
