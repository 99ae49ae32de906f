import { constants } from "node:fs";
import { open, stat, truncate } from "node:fs/promises";
import { join } from "node:path";
import { writeWhole } from "../files/index.ts";
import { type Bucket, BucketError } from "../ports/index.ts";
import type { ColdIndex } from "./cold-index.ts";

/** Unit in which bytes are restored. The next read is likely to need adjacent ones. */
const broughtAtOnce = 1024 * 1024;
/** Time for which a file stays on the disk after its last use, milliseconds. */
const usedMs = 30_000;
/** Files whose last use is remembered. */
const usedMax = 4096;

interface CacheParts {
  readonly directory: string;
  readonly index: ColdIndex;
  readonly bucket: Bucket;
  readonly cacheBytes: number;
  /** Ends long work. */
  readonly signal: AbortSignal;
  /** Called when restored bytes have filled the cache. */
  readonly onFull: () => void;
}

/**
 * The bytes on the disk of files that are in a bucket. To free disk space, it replaces files by holes of the same size. A
 * reader of a hole finds wrong checksums, calls {@link ColdCache.bring}, and reads again. So nothing has to record which
 * bytes are on the disk.
 */
export class ColdCache {
  readonly #of: CacheParts;
  /**
   * File → its last use, milliseconds of the monotonic clock. Bound: `usedMax` (4096); the least recently used is
   * dropped.
   */
  readonly #used = new Map<string, number>();
  /** Ranges that are being restored. Bound: parts of files that are being read. */
  readonly #bringing = new Map<string, Promise<boolean>>();
  #givingRoom: Promise<void> = Promise.resolve();
  /** Bytes on the disk of files that are also in the bucket. */
  #localBytes = 0;
  /** The search for files to free continues after this one. */
  #hand: string | undefined;
  /** The file that is being replaced by a hole. */
  #emptying: { readonly name: string; readonly done: Promise<void> } | undefined;

  constructor(of: CacheParts) {
    this.#of = of;
  }

  get localBytes(): number {
    return this.#localBytes;
  }

  get isFull(): boolean {
    return this.#localBytes > this.#of.cacheBytes;
  }

  /** Counts a file that is in the bucket now. */
  count(bytes: number): void {
    this.#localBytes += bytes;
  }

  #path(name: string): string {
    return join(this.#of.directory, name);
  }

  /**
   * Restores a whole file. Returns false if the bucket does not have it, it was removed, or the store is closing. Throws
   * BucketError.
   */
  async bringAll(name: string, size: number): Promise<boolean> {
    for (let at = 0; at < size; at += broughtAtOnce) {
      if (this.#of.signal.aborted) return false;
      const end = Math.min(size, at + broughtAtOnce);
      if (!(await this.bring(name, { start: at, end }))) return false;
    }
    return true;
  }

  /** Creates a missing file as a hole, if the bucket has its content. Returns whether it does. */
  async dig(name: string): Promise<boolean> {
    const size = this.#of.index.sizeOf(name);
    if (size !== undefined) await extendFile(this.#path(name), size);
    return size !== undefined;
  }

  /**
   * Restores bytes `start` to `end` of a file on the disk, and some adjacent ones. Returns false if the bucket does not
   * have the file. Throws BucketError if it is unreachable.
   */
  async bring(
    name: string,
    { start, end }: { readonly start: number; readonly end: number },
  ): Promise<boolean> {
    const size = this.#of.index.sizeOf(name);
    if (size === undefined) return false;
    this.#use(name);
    const from = start - (start % broughtAtOnce);
    const to = Math.min(size, Math.ceil(end / broughtAtOnce) * broughtAtOnce);
    const what = `${name} ${from} ${to}`;
    const bringing = this.#bringing.get(what) ?? this.#fill(name, [from, to]);
    this.#bringing.set(what, bringing);
    return bringing.finally(() => this.#bringing.delete(what));
  }

  /** Reads a whole file from the bucket, and stores nothing on the disk. Throws BucketError. */
  async *read(name: string): AsyncGenerator<Uint8Array> {
    const size = this.#of.index.sizeOf(name) ?? 0;
    for (let at = 0; at < size; at += broughtAtOnce) {
      const bytes = await this.#get(name, [at, Math.min(size, at + broughtAtOnce)]);
      if (bytes === undefined) return;
      yield bytes;
    }
  }

  async #get(name: string, [from, to]: readonly [number, number]): Promise<Uint8Array | undefined> {
    const bytes = await this.#of.bucket.get(name, from, to);
    if (bytes === undefined || bytes.length === to - from) return bytes;
    const why = `it returned ${bytes.length} of ${to - from} bytes of ${name}`;
    throw new BucketError(this.#of.bucket.where, why);
  }

  async #fill(name: string, [from, to]: readonly [number, number]): Promise<boolean> {
    const bytes = await this.#get(name, [from, to]);
    if (bytes === undefined) return false;
    // From now on, the file counts as used, so that its space is not freed before the bytes are read.
    this.#use(name);
    if (this.#emptying?.name === name) await this.#emptying.done;
    if (!(await this.dig(name))) return false;
    const file = await open(this.#path(name), "r+");
    try {
      await writeWhole(file, [bytes], from);
    } finally {
      await file.close();
    }
    this.#localBytes += bytes.length;
    if (this.isFull) this.#of.onFull();
    return true;
  }

  #use(name: string): void {
    this.#used.delete(name);
    this.#used.set(name, performance.now());
    for (const oldest of this.#used.keys())
      if (this.#used.size > usedMax) this.#used.delete(oldest);
  }

  /** Measures the bytes on the disk of files that are also in the bucket. */
  async measure(): Promise<void> {
    this.#localBytes = 0;
    for (const [name, size = 0] of this.#of.index.entries()) {
      if (this.#of.signal.aborted) return;
      const found = await stat(this.#path(name)).catch(() => undefined);
      // A previous process ended between the two calls of truncate in `#hollow`.
      if (found !== undefined && found.size < size) await truncate(this.#path(name), size);
      this.#localBytes += (found?.blocks ?? 0) * 512;
    }
  }

  /** Frees disk space. Calls run one after another, since two at a time would count the same bytes twice. */
  giveRoom(): Promise<void> {
    this.#givingRoom = this.#givingRoom.catch(() => undefined).then(() => this.#hollowUnused());
    return this.#givingRoom;
  }

  /** Replaces files that were not used lately by holes, until the others fit the cache. */
  async #hollowUnused(): Promise<void> {
    for (const [name, size] of this.#of.index.round(this.#hand)) {
      if (!this.isFull || this.#of.signal.aborted) return;
      this.#hand = name;
      if (size !== undefined && !this.#isInUse(name)) await this.#hollow(name, size);
    }
    // All other files are in use, or were removed meanwhile.
    await this.measure();
  }

  #isInUse(name: string): boolean {
    return performance.now() < (this.#used.get(name) ?? Number.NEGATIVE_INFINITY) + usedMs;
  }

  async #hollow(name: string, size: number): Promise<void> {
    const found = await stat(this.#path(name)).catch(() => undefined);
    // A file with a second name is the base of a recipe that is not written out yet.
    if (found === undefined || found.blocks === 0 || found.nlink > 1) return;
    // Bytes may leave the disk only once the entry that says where they are is durable.
    await this.#of.index.flushed();
    // Meanwhile, the file may have been used, or replaced by one that is not in the bucket.
    if (this.#of.index.sizeOf(name) !== size || this.#isInUse(name)) return;
    const path = this.#path(name);
    const done = truncate(path, 0).then(() => truncate(path, size));
    this.#emptying = { name, done: done.catch(() => undefined) };
    await done.finally(() => {
      this.#emptying = undefined;
    });
    this.#localBytes = Math.max(0, this.#localBytes - found.blocks * 512);
  }
}

/** Extends a file to `size` bytes by a hole, and creates it if it is missing. Returns its size, which may be larger. */
export async function extendFile(path: string, size: number): Promise<number> {
  const file = await open(path, constants.O_RDWR | constants.O_CREAT | constants.O_NOFOLLOW, 0o600);
  try {
    const before = (await file.stat()).size;
    if (before < size) await file.truncate(size);
    return Math.max(before, size);
  } finally {
    await file.close();
  }
}
