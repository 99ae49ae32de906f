import { assert, type Digest, fromHex, limits, utf8 } from "../../base/index.ts";
import {
  digest,
  encode,
  fields,
  natural,
  require,
  type Shape,
  text,
  type Value,
} from "../../codec/index.ts";
import { taggedDigest } from "../../crypto/index.ts";
import { nameFault } from "./path.ts";

/** What a path holds: a regular file or a symbolic link. Directories exist only through their contents. */
export type Leaf =
  | {
      readonly kind: "file";
      readonly digest: Digest;
      /** Bytes. */
      readonly size: number;
      readonly executable: boolean;
      /**
       * For files of more than one chunk: chunksDigest of the SHA-256 of each chunk of `blobChunkBytes`. With it, a
       * part can be verified before the whole file is there. It is the publisher's claim: `digest` decides what the
       * file is.
       */
      readonly chunks?: Digest | undefined;
    }
  | { readonly kind: "link"; readonly target: string };

/**
 * An entry of a directory. For a subdirectory, `root` is the digest of its top node, and `count` its number of direct
 * entries.
 */
export type Entry =
  Leaf | { readonly kind: "directory"; readonly root: Digest; readonly count: number };

/** An entry with its name in the directory. */
export interface NamedEntry {
  readonly name: string;
  readonly entry: Entry;
}

/** The characters of an entry's name and link target. They make one entry a hundred times as large as another. */
export function textLength({ name, entry }: NamedEntry): number {
  return name.length + (entry.kind === "link" ? entry.target.length : 0);
}

/** The memory that a decoded entry takes at most, bytes. */
export function entryBytes(named: NamedEntry): number {
  return 256 + 2 * textLength(named);
}

export function leafValue(leaf: Leaf): Value {
  if (leaf.kind === "link") return [1, leaf.target];
  const { digest: content, size, executable, chunks } = leaf;
  const whole = [0, fromHex(content), size, executable];
  return chunks === undefined ? whole : [...whole, fromHex(chunks)];
}

/** Digest of the list of a file's chunk digests, 32 bytes each, back to back. */
export function chunksDigest(sums: Uint8Array): Digest {
  return taggedDigest("chunks", sums);
}

function linkTarget(value: Value | undefined, what: string): string {
  const target = text(limits.symlinkBytesMax)(value, what);
  require(target.length > 0 &&
    !target.includes("\0") &&
    utf8(target).length <= limits.symlinkBytesMax, `${what} is a link target`);
  return target;
}

export const leafShape: Shape<Leaf> = (value, what) => {
  require(Array.isArray(value), `${what} is a list`);
  if (value[0] === 1)
    return { kind: "link", target: linkTarget(fields(2)(value, what)[1], `${what}.target`) };
  const hasChunks = value.length === 5;
  const [kind, hash, size, executable, chunks] = fields(hasChunks ? 5 : 4)(value, what);
  require(kind === 0 && typeof executable === "boolean", `${what} is a file`);
  const whole: Leaf = {
    kind: "file",
    digest: digest(hash, `${what}.digest`),
    size: natural(limits.blobBytesMax)(size, `${what}.size`),
    executable,
  };
  if (!hasChunks) return whole;
  require(whole.size > limits.blobChunkBytes, `${what} has more than one chunk`);
  return { ...whole, chunks: digest(chunks, `${what}.chunks`) };
};

export function entryValue({ name, entry }: NamedEntry): Value {
  assert(entry.kind !== "directory" || entry.count > 0, "an empty directory is no entry");
  return [
    name,
    entry.kind === "directory" ? [2, fromHex(entry.root), entry.count] : leafValue(entry),
  ];
}

export const entryShape: Shape<NamedEntry> = (value, what) => {
  const [name, body] = fields(2)(value, what);
  const entryName = text(limits.nameBytesMax)(name, `${what}.name`);
  require(nameFault(entryName) === undefined, `${what}.name is a name`);
  if (!Array.isArray(body) || body[0] !== 2)
    return { name: entryName, entry: leafShape(body, what) };
  const [, root, count] = fields(3)(body, what);
  const entry: Entry = {
    kind: "directory",
    root: digest(root, `${what}.root`),
    count: natural()(count, `${what}.count`),
  };
  return { name: entryName, entry };
};

/** The digest of a leaf. A change uses it to state what its publisher saw at the path. */
export function fingerprint(leaf: Leaf): Digest {
  return taggedDigest("leaf", encode(leafValue(leaf)));
}

/** Whether two leaves are the same file or link, ignoring their chunk digests. */
export function sameLeaf(a: Leaf, b: Leaf): boolean {
  if (a.kind === "file" && b.kind === "file") {
    return a.digest === b.digest && a.size === b.size && a.executable === b.executable;
  }
  return a.kind === "link" && b.kind === "link" && a.target === b.target;
}
