/**
 * The storage interfaces that a host depends on, and their errors: `FileSystem`, `RecordLog` (used for
 * the write-ahead log), `StateStore`, `BlobStore` and `Bucket`. `io/files` and `io/storage` implement
 * them for a real machine, and the simulation has its own disk and stores. This file is the whole
 * module.
 */

import type { Digest } from "../../core/base/index.ts";
import { CodedError } from "../../core/base/index.ts";
import type { Splice } from "./splice.ts";

export {
  chunkwiseReader,
  type Extent,
  extentsOfSplice,
  fillExtents,
  type Splice,
} from "./splice.ts";

/** An open file. Positions and lengths are in bytes. */
export interface OpenFile {
  /** Reads without the thread pool, and returns the number of bytes. */
  readNow?(into: Uint8Array, position: number): number;
  read(
    into: Uint8Array,
    offset: number,
    length: number,
    position: number,
  ): Promise<{ readonly bytesRead: number }>;
  write(
    bytes: Uint8Array,
    offset: number,
    length: number,
    position: number,
  ): Promise<{ readonly bytesWritten: number }>;
  writev(
    parts: readonly Uint8Array[],
    position: number,
  ): Promise<{ readonly bytesWritten: number }>;
  truncate(length: number): Promise<void>;
  stat(): Promise<{ readonly size: number }>;
  /** Makes earlier writes durable. After a rejection it is unknown whether they are. */
  datasync(): Promise<void>;
  /** Throws STORAGE_WRITE_FAILED if the path with which it was opened no longer leads to it. */
  verifyPath(): void;
  close(): Promise<void>;
}

/** The part of a file system that record logs and the guard use. Flags are those of `node:fs`. */
export interface FileSystem {
  open(path: string, flags: number): Promise<OpenFile>;
  mkdir(path: string): Promise<void>;
  readdir(path: string): Promise<readonly string[]>;
  unlink(path: string): Promise<void>;
  /** Replaces `to` atomically. */
  rename(from: string, to: string): Promise<void>;
  /** Makes the names in a directory durable. */
  syncDirectory(path: string): Promise<void>;
}

/** Position of a record in a {@link RecordLog}. */
export interface Position {
  readonly segment: number;
  /** Bytes from the start of the segment. */
  readonly offset: number;
}

/** A record of a log. Its type is 1…255. */
export interface LogRecord {
  readonly position: Position;
  readonly type: number;
  readonly bytes: Uint8Array;
}

/**
 * An append-only log with checksums. It backs the write-ahead log, the blob packs and a few small logs. Appended
 * records are durable once a later `sync` resolves.
 */
export interface RecordLog {
  /** Position of the next record. */
  readonly end: Position;
  /** Appends a record. Returns its position. Throws the error of an earlier {@link sync} that failed. */
  append(type: number, bytes: Uint8Array): Position;
  /** Makes everything appended so far durable. Once it rejects with STORAGE_*, it always does; not so with DISK_FULL. */
  sync(): Promise<void>;
  /** Reads the record at a position. Rejects with STORAGE_LOG_CORRUPT if its checksum is wrong. */
  read(position: Position): Promise<LogRecord>;
  /** Returns a reader for many adjacent records. It needs fewer disk accesses. */
  reader(): Pick<RecordLog, "read">;
  /** Reads all records from a position on, in order. */
  scan(from: Position): AsyncGenerator<LogRecord>;
  /** Frees the files that end before a position. */
  dropBefore(before: Position): Promise<void>;
  close(): Promise<void>;
}

/** A value to store: bytes, a function that returns them when they are needed, or `undefined` to remove the key. */
export type StateValue = Uint8Array | (() => Uint8Array) | undefined;

/** A snapshot of a {@link StateStore}. Later writes do not affect it. */
export interface FrozenState {
  /** Entries with `start` ≤ key < `end`, in key order. */
  range(range: {
    readonly start: string;
    readonly end: string;
  }): Iterable<readonly [string, Uint8Array]>;
  /** Releases the snapshot. Until then it takes up disk space. */
  close(): void;
}

/** An ordered map from text to bytes with atomic batches. Reading a value verifies its checksum. */
export interface StateStore {
  get(key: string): Uint8Array | undefined;
  /**
   * Writes all parts atomically. They are visible immediately, and durable soon; after a crash the write-ahead log
   * restores them. A function value is called only if it is needed before another value replaces it. Later parts
   * override earlier ones. The store may keep a map without copying it, so the caller must not modify it afterwards.
   */
  write(...parts: readonly Iterable<readonly [string, StateValue]>[]): void;
  /** Entries with `start` ≤ key < `end`, in ascending key order, or descending with `reverse`. */
  range(range: {
    readonly start: string;
    readonly end: string;
    readonly reverse?: boolean;
    readonly limit?: number;
  }): Iterable<readonly [string, Uint8Array]>;
  /** The keys of a range, in ascending order. No value is read. */
  keys(range: { readonly start: string; readonly end: string }): readonly string[];
  /** Back-pressure: resolves once the entries that wait in memory are few, or cannot be written now. Never rejects. */
  drained(): Promise<void>;
  /** Resolves when everything written so far is durable. After a rejection with DISK_FULL, the store goes on. */
  flushed(): Promise<void>;
  /** Takes a snapshot. Nothing may be written until it resolves. */
  frozen(): Promise<FrozenState>;
  close(): Promise<void>;
}

/** Bytes to add to a large blob that is not complete yet. */
export interface PartialBlob {
  /** Whether the caller has just supplied the partial file. It is then not written again, which would undo a reflink. */
  readonly isAdopted?: boolean;
  readonly digest: Digest;
  readonly size: number;
  /** Position of the first new byte in the blob. */
  readonly offset: number;
  /**
   * The client that sends the blob, in letters and digits; `undefined` for this host's own transfers. Each client has a
   * partial file of its own, so that an unfinished one does not block others.
   */
  readonly by?: string;
  /** If the same client is sending the blob already, continue in a temporary copy of its partial file. */
  readonly mayFork?: boolean;
}

/**
 * A `stored` blob is served. A `suspect` is needed, but could not be read. A `withheld` one is taken down. The store
 * keeps the bytes and their location in each state.
 */
export type BlobState = "stored" | "suspect" | "withheld";

/** A blob and its size in bytes. */
export interface SizedBlob {
  readonly digest: Digest;
  readonly size: number;
}

/**
 * Content-addressed storage of blobs by SHA-256. Bytes are verified before they are stored, and again when they are
 * read. Every method that stores content rejects with {@link DiskFullError} if it does not fit.
 */
export interface BlobStore {
  /** The files that are also in a bucket, if the host has one. */
  readonly cold?:
    | { report(): BlobsReport; target: BlobsReport["in"]; checkRoom(): Promise<void> }
    | undefined;
  readonly erasure: BlobErasure;
  readonly space: BlobSpace;
  readonly suspects: BlobSuspects;
  /** `undefined` if the store knows nothing of the blob. */
  state(digest: Digest): BlobState | undefined;
  /** Whether the blob is stored. All reads treat the other states as missing. */
  has(digest: Digest): boolean;
  /** Size in bytes, or `undefined` if the blob is not stored. */
  size(digest: Digest): number | undefined;
  /**
   * Stores small blobs. Resolves when they are durable. Rejects with BLOB_CORRUPT if the bytes do not match the digest.
   */
  putSmall(
    blobs: readonly { readonly digest: Digest; readonly bytes: Uint8Array }[],
  ): Promise<void>;
  /** Returns how many bytes of a large blob an interrupted {@link putLarge} by the same client left behind. */
  partialSize(digest: Digest, client?: string): Promise<number>;
  /**
   * Writes `content` to a large blob from `offset` on. Once it has all `size` bytes, it verifies them, makes them
   * durable and stores the blob. Returns whether the blob is complete now. The caller may reuse a piece's buffer once
   * the next piece is requested.
   */
  putLarge(blob: PartialBlob, content: AsyncIterable<Uint8Array>): Promise<boolean>;
  /**
   * Like {@link putLarge}, but stores a recipe (delta): only `middle` is new, and the rest is not written again. It
   * cannot be resumed. Returns `undefined`, and leaves `middle` unread, if the store prefers a whole file.
   */
  putRecipe?(
    blob: Omit<PartialBlob, "offset">,
    splice: Splice,
    middle: AsyncIterable<Uint8Array>,
  ): Promise<boolean | undefined>;
  /**
   * Writes one part of a large blob. Parts may arrive in any order. Once all are written, {@link putLarge} with the
   * size as `offset` verifies and stores the blob. Meanwhile, further parts are rejected with BLOB_MISSING.
   */
  putPart(blob: PartialBlob, pieces: readonly Uint8Array[]): Promise<void>;
  /** Removes one client's partial file of a large blob. */
  removePartial(blob: Pick<PartialBlob, "digest" | "by">): Promise<void>;
  /**
   * Reads bytes that {@link putPart} wrote, unverified, as many as fit into `buffer`. Returns `undefined` if the blob
   * no longer has a partial file.
   */
  readPart(
    blob: Pick<PartialBlob, "digest" | "by">,
    start: number,
    buffer: Uint8Array,
  ): Promise<Uint8Array | undefined>;
  /** Reads a whole blob of moderate size. Rejects with BLOB_CORRUPT if the disk changed it, or with BLOB_MISSING. */
  read(digest: Digest): Promise<Uint8Array>;
  /**
   * Reads many small blobs, in the order in which they were written, which is the fastest one. Omits those that are not
   * stored. It verifies only checksums, because the clients that receive the blobs verify the hashes anyway.
   */
  readMany(
    digests: readonly Digest[],
  ): AsyncGenerator<{ readonly digest: Digest; readonly bytes: Uint8Array }>;
  /** Returns the CRC-32 of each chunk of a large blob, 4 bytes big-endian each; `undefined` for other blobs. */
  sums(
    digest: Digest,
  ): Promise<{ readonly chunkBytes: number; readonly sums: Uint8Array } | undefined>;
  /** Returns how {@link putRecipe} derived a blob from another one, if it did so recently. */
  spliceOf?(digest: Digest): Splice | undefined;
  /** Returns a small blob, verified, if that is likely to need no wait for the disk. */
  readNow?(digest: Digest): Uint8Array | undefined;
  /** Set if another process may send the files of large blobs. */
  readonly shared?: SharedBlobs | undefined;
  /** Reads bytes `start` to `end` (exclusive), in verified pieces. */
  stream(digest: Digest, start: number, end: number): AsyncGenerator<Uint8Array>;
  /**
   * Like {@link stream}, but yields borrowed buffers: a piece is valid only until the piece after the next is
   * requested. Allocating memory for every piece would cost more than reading it, and would trigger full garbage
   * collections of the heap.
   */
  lend(
    digest: Digest,
    range: {
      readonly start: number;
      readonly end: number;
      /** If false, a piece is valid only until the next one is requested. This halves the memory. */
      readonly isAhead?: boolean;
      /**
       * A buffer that the store may read into. It implies `isAhead: false`. If it is shorter than a chunk, the store
       * reads everything twice.
       */
      readonly room?: Buffer;
      /** Allows short reads on the event loop. The caller then lets that run between two pieces. */
      readonly mayBlock?: boolean;
    },
  ): AsyncGenerator<Uint8Array>;
  /** The stored blobs in the order of their digests, from the one after `after` on. */
  all(after?: Digest): AsyncIterable<{ readonly digest: Digest; readonly size: number }>;
  /**
   * Removes blobs, with immediate effect. Frees the disk space of large ones; {@link compact} frees that of small ones.
   */
  remove(digests: readonly Digest[]): Promise<void>;
  /** Frees the disk space of removed small blobs and of abandoned partial ones. Returns the number of bytes. */
  compact(): Promise<number>;
  close(): Promise<void>;
}

/** The disk space of a {@link BlobStore}. Content leaves a reserve for the write-ahead log, the state and collections. */
export interface BlobSpace {
  /** Bytes of content that fit now, without deleting anything. */
  readonly availableBytes: number;
  /** Why this host cannot store what it needs; `undefined` if it can. */
  readonly problem: string | undefined;
  /** The directory of content that is no longer the one that was opened, if that is the problem. */
  readonly goneVolume?: string | undefined;
  /** The error code of a recent write that the file system failed. */
  readonly writeError: string | undefined;
  /** Whether content was refused for lack of space within the last day. */
  readonly hasRefused: boolean;
  /** Rejects with {@link DiskFullError} if this much content cannot fit, even in place of the partial files. */
  check(bytes: number): Promise<void>;
  /** Deletes the partial files that are not in use. */
  dispose(): Promise<unknown>;
  /** Lets a blob use the reserve. Without change lists, a full host could neither vote nor learn what to delete. */
  prioritise(digest: Digest): void;
  /** Records that the host lacks content because of this error. */
  report(error: DiskFullError): void;
}

/** The durable repair queue of a {@link BlobStore}. A failed read adds a blob; storing or removing it takes it out. */
export interface BlobSuspects {
  /** Called after a blob has become a suspect. */
  onAdded: () => void;
  /**
   * Reads the lasting copy of a stored blob: that in the bucket, if it is there, and else that on the disk. It fills no
   * cache. A damaged blob becomes a suspect. Never rejects.
   */
  scrub(blob: SizedBlob, signal: AbortSignal): Promise<void>;
  /** Adds a blob that is needed, and is missing or damaged. */
  add(blob: SizedBlob): void;
  /**
   * Adds those of these stored blobs whose files are absent or too short. It reads no content.
   * With `asksBucket`, it checks the objects of evicted files too, and may throw BucketError.
   */
  probe(digests: Iterable<Digest>, options?: { readonly asksBucket?: boolean }): Promise<void>;
  /** The size of a suspect; `undefined` for other blobs. */
  size(digest: Digest): number | undefined;
  /** The suspects in the order of their digests, from the one after `after` on. */
  all(after?: Digest): AsyncIterable<SizedBlob>;
  /**
   * Hashes the store's own copy of a suspect, which is stored again if that is intact. Returns whether the blob is
   * stored. Unless `isForced`, it pauses in proportion to the time that the last failed attempt took.
   */
  recheck(digest: Digest, options?: { readonly isForced: boolean }): Promise<boolean>;
}

/** How far a takedown of a blob has come. A hidden blob is kept, since the takedown may be lifted. */
export type TakedownVerdict = "none" | "hidden" | "erased";

/** Takes blobs out of a {@link BlobStore} in two steps, of which the first can be undone. */
export interface BlobErasure {
  /** Calls `reopen` if a volume has changed, so that earlier erasures may have missed it. It must record their repetition. */
  repeatIfNeeded?(reopen: () => void): void;
  /**
   * Sets the test for blobs that the store must not take. Every method that stores content rejects them with
   * TAKEN_DOWN; `putSmall` first stores the others. `verdictOf` decides on the blobs that the store itself finds in a
   * bucket; by default, refused ones count as erased.
   */
  refuse(
    isRefused: (digest: Digest) => boolean,
    verdictOf?: (digest: Digest) => TakedownVerdict,
  ): void;
  /** Makes a blob `withheld`. It can be stored again. */
  hide(digest: Digest): void;
  /** Undoes {@link hide}, unless the blob was erased. */
  restore(digest: Digest): void;
  /**
   * Removes every copy of blobs that are withheld or were removed earlier: in packs, in partial files, as the base of
   * recipes, and soon afterwards in the bucket. It leaves all others alone. After a rejection it can be repeated.
   * Returns the blobs for which it must be repeated, because a running transfer may leave a copy. It first waits
   * up to `waitMs` for the recipes that are arriving.
   */
  erase(
    digests: readonly Digest[],
    options?: { readonly waitMs: number },
  ): Promise<ReadonlySet<Digest>>;
  /** Removes only the partial files of blobs, which is much cheaper than {@link erase}. */
  removePartials(digests: ReadonlySet<Digest>): Promise<void>;
}

/** A blob is damaged or missing. A damaged one has become a suspect. */
export class BlobError extends CodedError {
  override readonly name = "BlobError";
  declare readonly code: "BLOB_CORRUPT" | "BLOB_MISSING";
  readonly digest: Digest;
  constructor(code: "BLOB_CORRUPT" | "BLOB_MISSING", digest: Digest, message: string) {
    super(code, message);
    this.digest = digest;
  }
}

/** A local file to upload. */
export interface BucketFile {
  readonly path: string;
  readonly bytes: number;
  /** Keeps an existing object, if the service supports conditional writes. For small files, which the caller reads back. */
  readonly unlessPresent?: boolean;
  /** Called when the service has accepted a part of a file that is uploaded in parts. */
  readonly onPart?: () => void;
}

/** The versions that a bucket may keep of deleted and overwritten objects. */
export interface BucketVersions {
  /** Whether the bucket keeps any. It is most reliable after a deletion. */
  areKept(): Promise<boolean>;
  /** Lists the old versions of the objects whose names begin with `start`. */
  listOld(start: string): AsyncIterable<{ readonly name: string; readonly bytes: number }>;
  /** Erases all versions of an object but the current one. */
  removeOld(name: string): Promise<void>;
}

/** Remote storage for whole, immutable files, by name. */
export interface Bucket {
  /** Address of the bucket, for messages. */
  readonly where: string;
  readonly versions?: BucketVersions | undefined;
  /** Uploads a file. Resolves once the bucket has all of it. */
  put(name: string, file: BucketFile): Promise<void>;
  /** Reads bytes `start` to `end` (exclusive). `undefined` if there is no such file. */
  get(name: string, start: number, end: number): Promise<Uint8Array | undefined>;
  /** Removes a file. Also succeeds if it does not exist. */
  remove(name: string): Promise<void>;
  /** Lists the files whose names begin with `start`. */
  list(start?: string): AsyncIterable<{ readonly name: string; readonly bytes: number }>;
  /** Aborts all requests in flight, and all later ones. */
  close(): void;
}

/** A bucket was unreachable, or rejected a request. This does not imply that any file in it is missing or damaged. */
export class BucketError extends CodedError {
  override readonly name = "BucketError";
  declare readonly code: "BUCKET_FAILED";
  constructor(where: string, reason: string, cause?: unknown) {
    super("BUCKET_FAILED", `${where}: ${reason}`, { cause });
  }
}

/** Where a host's content is stored, and the progress of its migration between disk and bucket. */
export interface BlobsReport {
  /** Where the content should be. */
  readonly in: "disk" | "s3";
  /** Address of the bucket. */
  readonly where: string;
  /** Files in the bucket, and their bytes. */
  readonly files: number;
  readonly bytes: number;
  /** Bytes of these files that are also on the disk. */
  readonly hereBytes: number;
  /** Files that still have to be moved, as far as they were counted. */
  readonly waiting: number;
  /** Whether all content is where it should be. */
  readonly isSettled: boolean;
  /** Why requests to the bucket are failing; `undefined` if they are not. */
  readonly trouble: string | undefined;
}

/** Ends every message that advises to rebuild `data/state`. */
export const rebuildWarning =
  'warning: a writer that cannot rebuild the state from its own disk needs other writers before it signs again (see "A damaged state" in the manual)';

/**
 * A disk failure that the operator must fix. The host stops signing permanently. For `code`, see
 * docs/reference/errors.md.
 */
export class StorageError extends CodedError {
  override readonly name = "StorageError";
}

/** Whether an error reports a damaged or missing part of a record log. */
export function isLogCorruption(error: unknown): error is StorageError {
  return error instanceof StorageError && error.code === "STORAGE_LOG_CORRUPT";
}

/** Content does not fit on the disk. Nothing is damaged, and the host goes on. */
export class DiskFullError extends StorageError {
  constructor(message: string, options?: { cause?: unknown }) {
    super("DISK_FULL", message, options);
  }
}

/** The files of large blobs, for a web server that runs as another user. */
export interface SharedBlobs {
  /**
   * Makes the file of a blob readable, and returns its path below their directory; `undefined` if it has no plain file
   * of its size. If it `isCurrent`, a recipe (delta) is then expanded in the background. Never rejects.
   */
  share(blob: SizedBlob, options: { readonly isCurrent: boolean }): Promise<string | undefined>;
}
