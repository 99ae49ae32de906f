import { existsSync, rmSync } from "node:fs";
import { bigEndian, readBigEndian } from "../../core/base/index.ts";
import { type BlobsReport, rebuildWarning, type StateStore, StorageError } from "../ports/index.ts";
import { claimPath } from "./claimed-bucket.ts";

/** Key space of the files in the bucket. Each value is a size; an empty value marks a file to delete there. */
const space = { start: "f/", end: "f0" };
/** Key prefix of the files that await deletion only because their upload is not confirmed. */
const unconfirmedPrefix = "bucket-unconfirmed/";
/** Key that is set while the content should be on the disk alone. */
const targetKey = "meta/blobs-in";
const pageEntries = 1000;

/** A file's name and its size in bytes. Files that await deletion have no size. */
export type ColdEntry = readonly [name: string, size: number | undefined];

/** Records which files are in the bucket, and where the content should be. */
export class ColdIndex {
  readonly #state: StateStore;
  #totals: { files: number; bytes: number } | undefined;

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

  /**
   * Whether the bucket has no content. Files that await deletion do not count, because some credentials cannot delete.
   */
  get isEmpty(): boolean {
    for (const [, size] of this.entries()) if (size !== undefined) return false;
    return true;
  }

  /** The files in the bucket, and their bytes. They are counted once, so only this object may change entries. */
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

  /** Returns the size of a file in the bucket; `undefined` if it is not there, or is to be removed. */
  sizeOf(name: string): number | undefined {
    const stored = this.#state.get(`${space.start}${name}`);
    return stored === undefined || stored.length === 0 ? undefined : readBigEndian(stored);
  }

  /** Whether a file is to be removed from the bucket. */
  isPendingDeletion(name: string): boolean {
    return this.#state.get(`${space.start}${name}`)?.length === 0;
  }

  /** Whether a file awaits deletion only because its upload is not confirmed. */
  isUnconfirmed(name: string): boolean {
    return this.#state.get(`${unconfirmedPrefix}${name}`) !== undefined;
  }

  /** Records that a file is in the bucket, is to be removed there, may be there, or is not there. */
  set(name: string, status: number | "remove" | "unconfirmed" | undefined): void {
    this.#count(this.sizeOf(name), -1);
    if (typeof status === "number") this.#count(status, 1);
    const size = typeof status === "number" ? bigEndian(status, 6) : new Uint8Array(0);
    this.#state.write([
      [`${space.start}${name}`, status === undefined ? undefined : size],
      [`${unconfirmedPrefix}${name}`, status === "unconfirmed" ? size : undefined],
    ]);
  }

  /** The entries in the order of their names, from the one after `after` on. */
  *entries(after?: string): Generator<ColdEntry> {
    for (let last = after; ; ) {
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
  { index, isLost }: { readonly index: StateStore; readonly isLost: boolean },
): void {
  const hasClaim = isLost && existsSync(claimPath(directory));
  if (hasClaim || !new ColdIndex(index).isEmpty)
    throw new StorageError(
      "STORAGE_ELSEWHERE",
      `some content of this host is in a bucket, but its configuration names none: restore the [blobs] s3 setting; to leave the bucket, first run: smalti blobs migrate disk; if the bucket is lost, remove ${claimPath(directory)} and data/state; ${rebuildWarning}`,
    );
  rmSync(claimPath(directory), { force: true });
}
