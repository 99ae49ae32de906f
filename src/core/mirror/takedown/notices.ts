// Ordered notices are entries of a reserved tree, so the usual proofs show that one exists, or that there is no other.

import { assert, type Digest, fromBase64, limits, toBase64 } from "../../base/index.ts";
import { bytes, encode, fields, natural, read, type Shape } from "../../codec/index.ts";
import type { DirectoryStore } from "../tree/directory.ts";
import type { Leaf, NamedEntry } from "../tree/entry.ts";
import { MirroredSet } from "../tree/mirrored-set.ts";
import { lookup } from "../tree/tree.ts";
import { readUnverified, recordId } from "../update/signed.ts";
import { type TakedownRecord, takedownShape } from "./takedown-record.ts";

/** The tree of notices, with the paths `SHA256/NUMBER`. No publisher can write it, since its name is not valid. */
export const noticesTree = "_takedowns";

/** An ordered {@link TakedownRecord}. */
export interface Notice extends Omit<TakedownRecord, "group" | "nonce"> {
  /** The height that it created. */
  readonly number: number;
  /** The id of its record, by which hosts serve its receipt. */
  readonly id: Digest;
  /** Order time, POSIX milliseconds. */
  readonly tsMs: number;
  /** The number of the notice that lifted it; 0 if none did. */
  readonly liftedBy: number;
}

interface StoredNotice {
  readonly tsMs: number;
  readonly wire: Uint8Array;
}

assert(
  ((limits.noticeBytesMax + 18) * 4) / 3 <= limits.symlinkBytesMax,
  "a notice fits into the target of a link",
);

/** Stores a notice as the target of a link. It is then part of its directory, and no host can lack it. */
export function noticeLeaf({ tsMs, wire }: StoredNotice): Leaf {
  return { kind: "link", target: toBase64(encode([tsMs, wire])) };
}

const storedShape: Shape<StoredNotice> = (value, what) => {
  const [tsMs, wire] = fields(2)(value, what);
  return {
    tsMs: natural()(tsMs, `${what}.tsMs`),
    wire: bytes(limits.noticeBytesMax)(wire, `${what}.record`),
  };
};

/** Reads one entry of a directory of {@link noticesTree}. */
export function readNotice({ name, entry }: NamedEntry): Omit<Notice, "liftedBy"> | undefined {
  const encoded = entry.kind === "link" ? fromBase64(entry.target) : undefined;
  const stored = encoded && read(encoded, storedShape, "notice");
  if (!stored?.ok) return undefined;
  const { tsMs, wire } = stored.value;
  const record = readUnverified(wire, "takedown", takedownShape);
  const id = recordId(wire, "takedown");
  if (!record.ok || id === undefined) return undefined;
  const { signer, content, trees, path, reason, lifts } = record.value;
  return { number: Number(name), id, tsMs, signer, content, trees, path, reason, lifts };
}

/** Reads the entries of one directory of {@link noticesTree}, oldest first. */
export function readNotices(entries: readonly NamedEntry[]): readonly Notice[] {
  const notices = entries.flatMap((entry) => readNotice(entry) ?? []);
  const lifts = new Map(notices.map((notice) => [notice.lifts, notice.number]));
  return notices
    .map((notice) => ({ ...notice, liftedBy: lifts.get(notice.number) ?? 0 }))
    .sort((a, b) => a.number - b.number);
}

/** Returns all notices about some content in the state with these `trees`. Throws MissingNodeError. */
export function noticesAbout(
  store: DirectoryStore,
  trees: Digest | undefined,
  content: Digest,
): readonly Notice[] {
  const directory = lookup(store, trees, [noticesTree, content]);
  return directory?.kind === "directory" ? readNotices(store.list(directory.root)) : [];
}

/** Whether a notice is a takedown that has not been lifted. */
export function isInForce({ lifts, liftedBy }: Notice): boolean {
  return lifts === 0 && liftedBy === 0;
}

/** Parsed patterns. Bound: the notices in memory. */
const scopes = new WeakMap<readonly string[], MirroredSet>();

/** Whether a notice is a takedown, lifted or not, that covers its content at a path. */
export function noticeCovers(
  { lifts, trees }: Notice,
  { tree, path }: { readonly tree: string; readonly path: string },
): boolean {
  const scope = scopes.get(trees) ?? new MirroredSet(trees);
  scopes.set(trees, scope);
  return lifts === 0 && scope.has(tree, path);
}
