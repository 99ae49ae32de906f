import {
  CodedError,
  compareText,
  type Digest,
  defined,
  limits,
  type Result,
} from "../../base/index.ts";
import {
  decodeKeepingBom,
  digest,
  fields,
  list,
  natural,
  optional,
  readValue,
  require,
  type Shape,
} from "../../codec/index.ts";
import { sha256Text, taggedDigest } from "../../crypto/index.ts";
import { type Entry, entryShape, type NamedEntry } from "./entry.ts";

/**
 * A directory is a Merkle trie over SHA-256(name) with sixteen children per node. A subtree of at most `nodeEntriesMax`
 * entries is one bucket, a larger one an inner node. The set of entries alone determines the shape, so equal
 * directories have equal digests. An update writes O(log n) nodes, and a proof for one of a million entries takes a few
 * small nodes.
 */
export const bucketEntriesMax: number = limits.nodeEntriesMax;
/** The maximum number of inner nodes above an entry: one for each hex digit of the hash. */
export const depthMax = 64;
/** The longest node, in bytes: a full one in which every entry is a link with the longest name and target. */
export const nodeBytesMax: number =
  limits.nodeEntriesMax * (limits.nameBytesMax + limits.symlinkBytesMax + 64) + 64;

/** A subtree, and the number of its entries. */
export interface Child {
  readonly root: Digest;
  readonly count: number;
}
/** A node of a directory's trie: sixteen children, or a bucket of entries. */
export type DirectoryNode =
  | { readonly kind: "bucket"; readonly entries: readonly NamedEntry[] }
  | { readonly kind: "inner"; readonly children: readonly (Child | null)[] };

/** Returns the bytes of a node by its digest. They were verified, or this host wrote them. */
export type NodeReader = (root: Digest) => Uint8Array | undefined;
/** The same for callers that keep decoded nodes. */
export type NodeSource = (root: Digest) => Uint8Array | DirectoryNode | undefined;

const childShape: Shape<Child> = (value, what) => {
  const [root, count] = fields(2)(value, what);
  return { root: digest(root, `${what}.root`), count: natural()(count, `${what}.count`) };
};

const nodeShape: Shape<DirectoryNode> = (value, what) => {
  const [kind, items] = fields(2)(value, what);
  if (kind === 0) {
    const entries = list(entryShape, bucketEntriesMax)(items, what);
    const sorted = entries.every(
      (entry, i) => i === 0 || compareText(entries[i - 1]?.name ?? "", entry.name) < 0,
    );
    require(entries.length > 0 && sorted, `${what} holds entries in name order`);
    return { kind: "bucket", entries };
  }
  const children = list(optional(childShape), 16)(items, what);
  require(kind === 1 && children.length === 16, `${what} is an inner node`);
  return { kind: "inner", children };
};

/** Digest of a node's bytes, by which its parent names it. */
export function nodeDigest(node: Uint8Array): Digest {
  return taggedDigest("node", node);
}

/** Decodes an untrusted node. Error codes: MALFORMED_*. */
export function readNode(bytes: Uint8Array): Result<DirectoryNode> {
  const decoded = decodeKeepingBom(bytes);
  return decoded.ok ? readValue(decoded.value, nodeShape, "node") : decoded;
}

/** A node is missing or unreadable. The store of a host is damaged then; a client has yet to fetch the node. */
export class MissingNodeError extends Error {
  override readonly name = "MissingNodeError";
  readonly root: Digest;
  constructor(root: Digest) {
    super(`directory node ${root} is missing or unreadable`);
    this.root = root;
  }
}

/** Reads and decodes a node. Throws {@link MissingNodeError}. */
export function loadNode(root: Digest, source: NodeSource): DirectoryNode {
  const found = source(root);
  if (found !== undefined && "kind" in found) return found;
  const node = found === undefined ? undefined : readNode(found);
  if (node?.ok !== true) throw new MissingNodeError(root);
  return node.value;
}

/** The index of the child that a name with this hash belongs to, in an inner node at this depth. */
export function nibble(hash: Digest, depth: number): number {
  return Number.parseInt(defined(hash[depth], "a nibble of the hash"), 16);
}

/**
 * Looks up names in directories. A verifier needs nothing more, so web pages do not load the code that edits
 * directories.
 */
export interface Directories {
  /** The entry with this name, or `undefined`. Throws {@link MissingNodeError}. */
  get(root: Digest | undefined, name: string): Entry | undefined;
}

/** The directories that these nodes make up. */
export function directoriesIn(source: NodeSource): Directories {
  return { get: (root, name) => findEntry(source, root, name) };
}

/**
 * The entry with this name, or `undefined`. Throws {@link MissingNodeError}, on which callers fetch and try again, or
 * MALFORMED_SHAPE.
 */
export function findEntry(
  source: NodeSource,
  root: Digest | undefined,
  name: string,
): Entry | undefined {
  const hash = sha256Text(name);
  let nodeRoot = root;
  for (let depth = 0; nodeRoot !== undefined; depth++) {
    const node = loadNode(nodeRoot, source);
    if (node.kind === "bucket") return node.entries.find((entry) => entry.name === name)?.entry;
    // No host writes such a trie, but a proof can hold one that was signed with the keys of an old epoch.
    if (depth === depthMax)
      throw new CodedError("MALFORMED_SHAPE", `directory node ${nodeRoot} is nested too deeply`);
    nodeRoot = node.children[nibble(hash, depth)]?.root;
  }
  return undefined;
}
