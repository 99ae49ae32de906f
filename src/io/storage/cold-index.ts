import { existsSync, rmSync } from "node:fs";
import { BoundedSet, bigEndian, isDigest, readBigEndian } from "../../core/base/index.ts";
import { type BlobsReport, rebuildWarning, type StateStore, StorageError } from "../ports/index.ts";
import { isPackName } from "./blob-location.ts";
import { claimPath } from "./claimed-bucket.ts";
import type { Fingerprint } from "./pack-objects.ts";

/** Key space of the objects. Each value is a size; an empty value marks a detached object. */
const space = { start: "f/", end: "f0" };
const fingerprintPrefix = "bucket-pack/";
const unreadSpace = { start: "bucket-unread/", end: "bucket-unread0" };
/** Key that is set while the content should be on the disk alone. */
const targetKey = "meta/blobs-in";
const pageEntries = 1000;
const sizeBytes = 6;
const dispensableMax = 65_536;

/** An object's name and its size in bytes. A detached object has no size. */
export type ColdEntry = readonly [name: string, size: number | undefined];

/**
 * What a host knows of the objects in its bucket.
 *
 * - An *attached* object stands for the local file of its name, which may be evicted.
 * - A *detached* one may exist, and nothing relies on it. Only `BucketDeletions` forgets it.
 * - A pack has a *fingerprint* if the index of blobs has seen all its records. An *unread* pack may hold other blobs.
 */
export class ColdIndex {
  readonly #state: StateStore;
  #totals: { files: number; bytes: number } | undefined;
  /** Not stored, since it may no longer be true when the index returns from a backup. */
  readonly #dispensable = new BoundedSet<string>(dispensableMax, "oldest");

  constructor(state: StateStore) {
    this.#state = state;
  }

  /** Where the content should be: in the bucket, or on the disk alone. */
  get target(): BlobsReport["in"] {
    return this.#state.get(targetKey) === undefined ? "s3" : "disk";
  }

  set target(target: BlobsReport["in"]) {
    this.#state.write([[targetKey, target === "s3" ? undefined : new Uint8Array(1)]]);
  }

  /** Whether no object is attached. */
  get isEmpty(): boolean {
    for (const [, size] of this.entries()) if (size !== undefined) return false;
    return true;
  }

  /** The attached objects, and their bytes. They are counted once, so only this object may change entries. */
  get totals(): { readonly files: number; readonly bytes: number } {
    if (this.#totals !== undefined) return this.#totals;
    const totals = { files: 0, bytes: 0 };
    this.#totals = totals;
    for (const [, size] of this.entries()) this.#count(size, 1);
    return totals;
  }

  #count(size: number | undefined, sign: 1 | -1): void {
    if (this.#totals === undefined || size === undefined) return;
    this.#totals.files += sign;
    this.#totals.bytes += sign * size;
  }

  /** Returns the size of an attached object; `undefined` for all others. */
  sizeOf(name: string): number | undefined {
    const stored = this.#state.get(`${space.start}${name}`);
    return stored === undefined || stored.length === 0 ? undefined : readBigEndian(stored);
  }

  isDetached(name: string): boolean {
    return this.#state.get(`${space.start}${name}`)?.length === 0;
  }

  /** Whether this process has found that the host needs nothing of a detached object. */
  isDispensable(name: string): boolean {
    return this.#dispensable.has(name);
  }

  attach(name: string, size: number): void {
    this.#set(name, bigEndian(size, sizeBytes));
  }

  detach(name: string, { isDispensable }: { readonly isDispensable: boolean }): void {
    this.#storeFingerprint(name);
    this.#set(name, new Uint8Array(0));
    if (isDispensable) this.#dispensable.add(name);
  }

  forget(name: string): void {
    this.#set(name, undefined);
    if (isPackName(name)) this.setFingerprint(name, undefined);
  }

  #set(name: string, value: Uint8Array | undefined): void {
    this.#count(this.sizeOf(name), -1);
    this.#state.write([[`${space.start}${name}`, value]]);
    this.#count(this.sizeOf(name), 1);
    this.#dispensable.delete(name);
  }

  /** Earlier releases recorded only the size of an upload. */
  fingerprint(name: string): Fingerprint | undefined {
    const stored = this.#state.get(`${fingerprintPrefix}${name}`);
    if (stored === undefined) {
      const bytes = this.sizeOf(name);
      return bytes === undefined || this.isUnread(name) ? undefined : { bytes };
    }
    const tail = Buffer.from(stored.subarray(sizeBytes)).toString("hex");
    return { bytes: readBigEndian(stored, 0, sizeBytes), tail: isDigest(tail) ? tail : undefined };
  }

  setFingerprint(name: string, fingerprint: Fingerprint | undefined): void {
    const { bytes = 0, tail = "" } = fingerprint ?? {};
    const value = Buffer.concat([bigEndian(bytes, sizeBytes), Buffer.from(tail, "hex")]);
    this.#state.write([[`${fingerprintPrefix}${name}`, fingerprint && value]]);
  }

  #storeFingerprint(name: string): void {
    if (isPackName(name)) this.setFingerprint(name, this.fingerprint(name));
  }

  isUnread(name: string): boolean {
    return this.#state.get(`${unreadSpace.start}${name}`) !== undefined;
  }

  setUnread(name: string, isUnread: boolean): void {
    if (isUnread) this.#storeFingerprint(name);
    this.#state.write([[`${unreadSpace.start}${name}`, isUnread ? new Uint8Array(1) : undefined]]);
  }

  /** The names of the unread packs, in order. */
  get unread(): readonly string[] {
    return [...this.#state.range(unreadSpace)].map(([key]) => key.slice(unreadSpace.start.length));
  }

  /** The entries in the order of their names, from the one after `after` on. */
  *entries(after?: string): Generator<ColdEntry, undefined> {
    for (let last = after; ;) {
      const start = last === undefined ? space.start : `${space.start}${last}\0`;
      const page = [...this.#state.range({ start, end: space.end, limit: pageEntries })];
      for (const [key, size] of page) {
        last = key.slice(space.start.length);
        yield [last, size.length === 0 ? undefined : readBigEndian(size)];
      }
      if (page.length < pageEntries) return;
    }
  }

  /** Yields all entries, beginning after `after` and wrapping around. Some may appear twice. */
  *entriesWrapping(after: string | undefined): Generator<ColdEntry> {
    yield* this.entries(after);
    if (after !== undefined) yield* this.entries();
  }

  flushed(): Promise<void> {
    return this.#state.flushed();
  }
}

/** Throws STORAGE_ELSEWHERE if content is in a bucket that the configuration no longer names. */
export function refuseWithoutBucket(
  directory: string,
  { index: state, isLost }: { readonly index: StateStore; readonly isLost: boolean },
): void {
  const index = new ColdIndex(state);
  const hasClaim = isLost && existsSync(claimPath(directory));
  if (hasClaim || !index.isEmpty || index.unread.length > 0)
    throw new StorageError(
      "STORAGE_ELSEWHERE",
      `some content of this host is in a bucket, but its configuration names none: restore the [blobs] s3 setting; to leave the bucket, first run: smalti blobs migrate disk; if the bucket is lost, remove ${claimPath(directory)} and data/state; ${rebuildWarning}`,
    );
  rmSync(claimPath(directory), { force: true });
  // The next bucket that the configuration names is meant to be used.
  if (index.target === "disk") index.target = "s3";
}
