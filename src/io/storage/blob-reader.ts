import { type Digest, limits } from "../../core/base/index.ts";
import { sha256 } from "../../core/crypto/index.ts";
import { BlobError, type BlobStore, type Position, StorageError } from "../ports/index.ts";
import type { BlobIndex } from "./blob-index.ts";
import { groupIntoRuns, type PackedBlob, type PackedLocation, packName } from "./blob-location.ts";
import type { ColdFiles } from "./cold-files.ts";
import type { LargeBlobs } from "./large-blobs.ts";
import { rotatingBuffers } from "./large-files.ts";
import type { RecentBlobs } from "./recent-blobs.ts";
import type { FileRecordLog } from "./record-log.ts";
import { headBytes } from "./record-reader.ts";

interface ReaderDeps {
  readonly index: BlobIndex;
  readonly packs: FileRecordLog;
  readonly large: LargeBlobs;
  readonly cold: ColdFiles | undefined;
  readonly recent: RecentBlobs;
  /** Receives the error of a failed read. Returns the error to throw. */
  readonly onReadError: (digest: Digest, error: unknown) => unknown;
}

/** Reads the blobs of a store in files, and verifies what it returns. */
export class BlobReader {
  readonly #deps: ReaderDeps;

  constructor(deps: ReaderDeps) {
    this.#deps = deps;
  }

  async sums(
    digest: Digest,
  ): Promise<{ readonly chunkBytes: number; readonly sums: Uint8Array } | undefined> {
    const location = this.#deps.index.get(digest);
    if (location?.kind !== "large") return undefined;
    try {
      return await this.#deps.large.files.sums(digest, location.size);
    } catch (error) {
      throw this.#deps.onReadError(digest, error);
    }
  }

  async read(digest: Digest): Promise<Uint8Array> {
    const size = this.#deps.index.get(digest)?.size;
    if (size === undefined) throw missingBlobError(digest);
    const pieces: Uint8Array[] = [];
    for await (const piece of this.stream(digest, 0, size)) pieces.push(piece);
    return pieces.length === 1 && pieces[0] !== undefined ? pieces[0] : Buffer.concat(pieces);
  }

  readNow(digest: Digest): Uint8Array | undefined {
    const { index, packs, large } = this.#deps;
    const location = index.get(digest);
    if (location?.kind !== "packed") return undefined;
    const bytes = Buffer.allocUnsafe(location.size);
    const isRead = large.files.blocking.attempt(() => packs.readNow(location.position, bytes));
    return isRead === true && sha256(bytes) === digest ? bytes : undefined;
  }

  async *readMany(
    digests: readonly Digest[],
  ): AsyncGenerator<{ readonly digest: Digest; readonly bytes: Uint8Array }> {
    const packed: PackedBlob[] = [];
    for (const digest of digests) {
      const location = this.#deps.index.get(digest);
      if (location?.kind === "packed") packed.push({ digest, ...location });
      // A publisher may have uploaded a small blob as a large one. Peers choose how to request it by its size.
      else if (location !== undefined && location.size <= limits.packedBlobBytesMax)
        yield* this.#readOne(digest);
    }
    for (const run of groupIntoRuns(packed)) yield* this.#readRun(run);
  }

  async *#readRun(
    run: readonly PackedBlob[],
  ): AsyncGenerator<{ readonly digest: Digest; readonly bytes: Uint8Array }> {
    const positions = run.map(({ position }) => position);
    const sizes = run.map(({ size }) => size);
    const records = await this.#deps.packs.readRun(positions, sizes).catch(() => []);
    for (const [i, { digest }] of run.entries()) {
      const bytes = records[i];
      // A cached copy must not hide damage on the disk.
      if (bytes === undefined) this.#deps.recent.delete(digest);
      if (bytes !== undefined) yield { digest, bytes };
      else yield* this.#readOne(digest);
    }
  }

  /** Reads a single blob from its current location. If it is damaged, it becomes a suspect and is omitted. */
  async *#readOne(
    digest: Digest,
  ): AsyncGenerator<{ readonly digest: Digest; readonly bytes: Uint8Array }> {
    const bytes = await this.read(digest).catch(() => undefined);
    if (bytes !== undefined) yield { digest, bytes };
  }

  stream(digest: Digest, start: number, end: number): AsyncGenerator<Uint8Array> {
    return this.#stream(digest, { start, end }, Buffer.allocUnsafe);
  }

  lend(digest: Digest, range: Parameters<BlobStore["lend"]>[1]): AsyncGenerator<Uint8Array> {
    const { room: buffer, isAhead = true } = range;
    if (buffer === undefined) return this.#stream(digest, range, rotatingBuffers(isAhead ? 2 : 1));
    const bufferedRange = { ...range, pieceBytes: buffer.length };
    return this.#stream(digest, bufferedRange, (bytes) => buffer.subarray(0, bytes));
  }

  async *#stream(
    digest: Digest,
    range: Parameters<BlobStore["lend"]>[1],
    allocate: (bytes: number) => Buffer,
  ): AsyncGenerator<Uint8Array> {
    const location = this.#deps.index.get(digest);
    if (location === undefined) throw missingBlobError(digest);
    try {
      if (location.kind === "packed")
        yield (await this.#readPacked(digest, location)).subarray(range.start, range.end);
      else yield* this.#deps.large.files.stream({ digest, size: location.size }, range, allocate);
    } catch (error) {
      throw this.#deps.onReadError(digest, error);
    }
  }

  /** Reads and verifies a small blob, without the cache. */
  rereadPacked(digest: Digest, location: PackedLocation): Promise<Uint8Array> {
    this.#deps.recent.delete(digest);
    return this.#readPacked(digest, location);
  }

  async #readPacked(digest: Digest, { position, size }: PackedLocation): Promise<Uint8Array> {
    const recent = this.#deps.recent.get(digest);
    if (recent !== undefined) return recent;
    const read = async (): Promise<Uint8Array | undefined> => {
      const [bytes] = await this.#deps.packs.readRun([position], [size]).catch((error: unknown) => {
        const isHole = this.#deps.cold !== undefined && error instanceof StorageError;
        if (isHole || this.#isMoved(digest, position)) return [];
        throw error;
      });
      return bytes !== undefined && sha256(bytes) === digest ? bytes : undefined;
    };
    const range = { start: position.offset, end: position.offset + headBytes + size };
    const bytes =
      (await read()) ??
      (await this.#deps.cold?.cache.whileRestored(packName(position.segment), range, read));
    if (bytes !== undefined) {
      this.#deps.recent.set(digest, bytes);
      return bytes;
    }
    const current = this.#deps.index.get(digest);
    if (current?.kind === "packed" && this.#isMoved(digest, position))
      return this.#readPacked(digest, current);
    throw new BlobError("BLOB_CORRUPT", digest, `blob ${digest} is damaged in its pack`);
  }

  /** Whether compaction moved the blob while it was being read. */
  #isMoved(digest: Digest, from: Position): boolean {
    const current = this.#deps.index.get(digest);
    if (current?.kind !== "packed") return false;
    return current.position.segment !== from.segment || current.position.offset !== from.offset;
  }
}

function missingBlobError(digest: Digest): BlobError {
  return new BlobError("BLOB_MISSING", digest, `blob ${digest} is not stored on this host`);
}
