import { Readable } from "node:stream";
import { LRUCache } from "lru-cache";
import { BoundedMap, type Digest, equalBytes, limits } from "../../../core/base/index.ts";
import { chunksDigest } from "../../../core/mirror/index.ts";
import { BlobError, type BlobStore } from "../../../io/ports/index.ts";
import { call, chunksEndpoint, partRoute, urlAt } from "../../shared/api/index.ts";
import { ChunkSums } from "../../shared/chunk-sums/index.ts";
import {
  freeBuffer,
  getPieces,
  longResponse,
  ServerError,
  type SsrfGuard,
} from "../../shared/http/index.ts";
import { isLocalFault, type SourceTimeouts } from "./fetch-options.ts";
import { type BlobPart, type ChunkedBlob, partsOf } from "./pieces.ts";

const chunkBytes = limits.blobChunkBytes;
/** Owner name of a partial file that is written part by part. Each claimed chunk list has its own file. */
const ownerOf = ({ chunks }: ChunkedBlob): string => `parts-${chunks.slice(0, 16)}`;
/** The number of blobs for which mismatching chunk lists are remembered. */
const mismatchesMax = 1024;
/** Once this many sources have sent a mismatching chunk list, a blob is fetched only as a whole. */
const mismatchingSourcesMax = 3;
/**
 * How long the progress of a download stays in memory, milliseconds, and for how many chunks in total. After that, the
 * partial file is read and verified again.
 */
const progressCache = { ms: 600_000, chunks: 2 ** 21 };
/**
 * Stands for the publisher in a set of sources. The publisher is at fault if the chunks match its list but not the
 * blob.
 */
const publisher = "";

/** Reads bytes piece by piece into a buffer of whole chunks. Each piece is valid until the next one is requested. */
export type PartReader = (buffer: Buffer) => AsyncGenerator<Uint8Array>;

/** Identifies a blob together with the publisher's claims about it, so that a false claim cannot affect a true one. */
const claimKey = ({ digest, size, chunks }: ChunkedBlob): string => `${digest} ${size} ${chunks}`;

/** Tracks which chunks of a blob have arrived and are verified. */
class Download {
  readonly list: Uint8Array;
  /** The blob as its publisher described it. */
  readonly blob: ChunkedBlob;
  readonly claim: string;
  /** Resolves when the latest attempt to store the whole blob has ended. */
  storing: Promise<unknown> | undefined;
  /** Sources that failed to send the remaining parts. Bound: one entry per source. */
  readonly failed = new Set<string>();
  readonly #hasChunk: boolean[];

  constructor(list: Uint8Array, blob: ChunkedBlob) {
    this.list = list;
    this.claim = claimKey(blob);
    this.blob = blob;
    this.#hasChunk = Array<boolean>(list.length / 32).fill(false);
  }

  get count(): number {
    return this.#hasChunk.length;
  }

  get hasStarted(): boolean {
    return this.#hasChunk.includes(true);
  }

  get isComplete(): boolean {
    return this.#hasChunk.every((isPresent) => isPresent);
  }

  /** Whether all bytes from `start` to `end` have arrived. */
  has(start: number, end: number): boolean {
    return end <= this.blob.size && this.missingRange(start, end) === undefined;
  }

  /**
   * Returns the range from the first to the last missing chunk between `start` and `end`; `undefined` if none is
   * missing.
   */
  missingRange(start: number, end: number): readonly [start: number, end: number] | undefined {
    const from = start / chunkBytes;
    const to = Math.ceil(end / chunkBytes);
    const missing = this.#hasChunk
      .slice(from, to)
      .flatMap((isPresent, i) => (isPresent ? [] : [from + i]));
    const first = missing[0];
    const last = missing.at(-1);
    if (first === undefined || last === undefined) return undefined;
    return [first * chunkBytes, Math.min(this.blob.size, (last + 1) * chunkBytes)];
  }

  /** Whether these bytes match the chunk list, from offset `start` on. */
  matches(start: number, ...pieces: readonly Uint8Array[]): boolean {
    const sums = new ChunkSums();
    for (const piece of pieces) sums.update(piece);
    const actual = sums.list();
    const first = start / chunkBytes;
    return equalBytes(actual, this.list.subarray(32 * first, 32 * first + actual.length));
  }

  markArrived(start: number, bytes: number): void {
    for (let offset = start; offset < start + bytes; offset += chunkBytes)
      this.#hasChunk[offset / chunkBytes] = true;
  }
}

/**
 * Fetches large blobs in parts, from several sources at once and in any order. Each part is verified against the chunk
 * list (the SHA-256 of each chunk), and served to other hosts before the rest has arrived.
 */
export class ChunkedDownloads {
  readonly #blobs: BlobStore;
  readonly #ssrfGuard: SsrfGuard | undefined;
  /** Claim → the download that is being set up. Bound: the large blobs whose download is starting. */
  readonly #opening = new Map<string, Promise<Download>>();
  /** Bound: `progressCache`, 2 million chunks in total at 32 bytes each; an entry is removed after ten idle minutes. */
  readonly #downloads = new LRUCache<Digest, Download>({
    maxSize: progressCache.chunks,
    sizeCalculation: ({ count }) => count,
    ttl: progressCache.ms,
    ttlAutopurge: true,
    updateAgeOnGet: true,
  });
  /** Claim → the sources whose chunk list was not the one that the publisher named; a few for each blob. */
  readonly #mismatches = new BoundedMap<string, ReadonlySet<string>>(mismatchesMax, "oldest");

  constructor(blobs: BlobStore, ssrfGuard?: SsrfGuard) {
    this.#blobs = blobs;
    this.#ssrfGuard = ssrfGuard;
  }

  /** Whether a blob can be fetched in parts. If its chunk list is wrong, it can be fetched only as a whole. */
  canFetchInParts(blob: ChunkedBlob): boolean {
    const mismatching = this.#mismatches.get(claimKey(blob));
    return (
      mismatching === undefined ||
      (mismatching.size < mismatchingSourcesMax && !mismatching.has(publisher))
    );
  }

  /**
   * Records that a source's chunk list does not match. That source may be faulty, so it takes several of them to blame
   * the publisher's list.
   */
  #recordMismatch(claim: string, source: string): void {
    this.#mismatches.set(claim, new Set(this.#mismatches.get(claim)).add(source));
  }

  /** Whether these bytes can be read, from the complete blob or from one that is arriving. */
  has(digest: Digest, start: number, end: number): boolean {
    const storedSize = this.#blobs.size(digest);
    if (storedSize !== undefined) return end <= storedSize;
    return this.#downloads.get(digest)?.has(start, end) ?? false;
  }

  /** Returns a reader for serving these bytes to another host; `undefined` if {@link has} is false. */
  read(digest: Digest, start: number, end: number): PartReader | undefined {
    if (!this.has(digest, start, end)) return undefined;
    const download = this.#downloads.get(digest);
    const by = download && ownerOf(download.blob);
    return (buffer) => this.#read({ digest, by }, { start, end, buffer });
  }

  async *#read(
    { digest, by }: { readonly digest: Digest; readonly by: string | undefined },
    {
      start,
      end,
      buffer,
    }: { readonly start: number; readonly end: number; readonly buffer: Buffer },
  ): AsyncGenerator<Uint8Array> {
    let offset = start;
    // The blob may be completed at any moment.
    while (offset < end && by !== undefined && !this.#blobs.has(digest)) {
      const target = buffer.subarray(0, end - offset);
      const bytes = await this.#blobs.readPart({ digest, by }, offset, target);
      if (bytes?.length !== target.length) break;
      yield bytes;
      offset += bytes.length;
    }
    if (offset >= end) return;
    // The file is renamed a moment before the store indexes it.
    await this.#downloads.get(digest)?.storing;
    yield* this.#blobs.lend(digest, { start: offset, end, room: buffer });
  }

  /** Returns the chunk list of an incomplete blob. The list may be false, so it is never returned for a stored blob. */
  chunkList(digest: Digest): Uint8Array | undefined {
    return this.#blobs.has(digest) ? undefined : this.#downloads.get(digest)?.list;
  }

  /**
   * Fetches the missing chunks of a part from a source. Returns the number of bytes fetched. Throws {@link BlobError}
   * if they do not match the chunk list.
   */
  async fetchPart(
    source: string,
    { blob, start, end }: BlobPart,
    { base, ...timeouts }: { readonly base: Digest | undefined } & SourceTimeouts,
  ): Promise<number> {
    const download = await this.#open(source, blob, { base, ...timeouts });
    const missing = download?.missingRange(start, end);
    if (download === undefined || missing === undefined) return 0;
    const [from, to] = missing;
    const { digest } = blob;
    const url = urlAt(source, partRoute, { digest, start: from, end: to });
    const options = { ...longResponse, ...timeouts, ssrfGuard: this.#ssrfGuard };
    const pieces = await getPieces(url, to - from, options);
    const bytes = pieces.reduce((sum, piece) => sum + piece.length, 0);
    if (bytes !== to - from || !download.matches(from, ...pieces))
      throw new BlobError(
        "BLOB_CORRUPT",
        digest,
        `${source} sent corrupt chunks of blob ${digest}`,
      );
    // Another source may have sent the same part meanwhile.
    if (download.missingRange(from, to) !== undefined) await this.#putPart(blob, from, pieces);
    for (const piece of pieces) freeBuffer(piece);
    download.markArrived(from, bytes);
    return bytes;
  }

  async #putPart(blob: ChunkedBlob, offset: number, pieces: readonly Uint8Array[]): Promise<void> {
    const { digest, size } = blob;
    await this.#blobs
      .putPart({ digest, size, by: ownerOf(blob), offset }, pieces)
      .catch((error: unknown) => {
        // The store has removed the partial file.
        if (isLocalFault(error)) this.#downloads.delete(digest);
        throw error;
      });
  }

  /**
   * Fetches the rest of a blob of which some parts have arrived, and stores it. If that fails, the caller requests the
   * whole blob, which needs no chunk list and can be resumed. This method skips a source whose transfer failed before.
   */
  async complete(
    source: string,
    { digest, size }: Pick<ChunkedBlob, "digest" | "size">,
    { onBytes, ...timeouts }: { readonly onBytes: (bytes: number) => void } & SourceTimeouts,
  ): Promise<void> {
    const download = this.#downloads.get(digest);
    if (download?.blob.size !== size || !download.hasStarted || download.failed.has(source)) return;
    try {
      // Another call may complete the blob meanwhile.
      for (const part of partsOf(download.blob))
        if (!this.#blobs.has(digest))
          onBytes(await this.fetchPart(source, part, { ...timeouts, base: undefined }));
    } catch (error) {
      if (isLocalFault(error) || timeouts.signal?.aborted === true) throw error;
      if (!(error instanceof ServerError)) download.failed.add(source);
      return;
    }
    await this.finish(download.blob);
  }

  /**
   * Verifies a blob as a whole and stores it, once all its parts have arrived. Returns false if that did not succeed.
   */
  async finish(blob: ChunkedBlob): Promise<boolean> {
    const { digest, size } = blob;
    // Another fetch of the same update may be storing it.
    const running = this.#downloads.get(digest)?.storing;
    if (running !== undefined) await running;
    if (this.#blobs.has(digest)) return this.#blobs.size(digest) === size;
    const download = this.#downloads.get(digest);
    if (download?.claim !== claimKey(blob) || !download.isComplete) return false;
    try {
      const emptyBody = Readable.from([]);
      const storing = this.#blobs.putLarge(
        { digest, size, offset: size, by: ownerOf(blob) },
        emptyBody,
      );
      download.storing = storing.catch(() => undefined);
      await storing;
      return this.#blobs.size(digest) === size;
    } catch (error) {
      if (!(error instanceof BlobError)) throw error;
      // Any other code does not blame the publisher: another request may be completing the same blob.
      if (error.code === "BLOB_CORRUPT") this.#recordMismatch(download.claim, publisher);
      return false;
    } finally {
      this.#downloads.delete(digest);
    }
  }

  /**
   * Each source is asked for the chunk list separately, so an unresponsive one neither delays nor discredits the
   * others.
   */
  async #open(
    source: string,
    blob: ChunkedBlob,
    { base, ...timeouts }: { readonly base: Digest | undefined } & SourceTimeouts,
  ): Promise<Download | undefined> {
    const existing = this.#findDownload(blob);
    if (existing !== undefined) return existing;
    const list = await this.#fetchChunkList(source, blob, timeouts);
    if (list === undefined) return undefined;
    const claim = claimKey(blob);
    const concurrent = this.#findDownload(blob);
    if (concurrent !== undefined) return concurrent;
    const opening = this.#begin(blob, list, base).finally(() => this.#opening.delete(claim));
    this.#opening.set(claim, opening);
    return opening;
  }

  #findDownload(blob: ChunkedBlob): Download | Promise<Download> | undefined {
    const download = this.#downloads.get(blob.digest);
    return download?.claim === claimKey(blob) ? download : this.#opening.get(claimKey(blob));
  }

  /** Returns the chunk list that the publisher named; `undefined` if the source has a different one. */
  async #fetchChunkList(
    source: string,
    blob: ChunkedBlob,
    timeouts: SourceTimeouts,
  ): Promise<Uint8Array | undefined> {
    const { digest, size, chunks } = blob;
    if (this.#mismatches.get(claimKey(blob))?.has(source) === true) return undefined;
    const bytes = 32 * Math.ceil(size / chunkBytes);
    const options = { ...timeouts, ssrfGuard: this.#ssrfGuard };
    const list = new Uint8Array(await call(source, chunksEndpoint, { digest, bytes }, options));
    if (list.length === bytes && chunksDigest(list) === chunks) return list;
    this.#recordMismatch(claimKey(blob), source);
    return undefined;
  }

  async #begin(blob: ChunkedBlob, list: Uint8Array, base: Digest | undefined): Promise<Download> {
    const { digest, size } = blob;
    const download = new Download(list, blob);
    await this.#recoverPartial(digest, size, download);
    if (base !== undefined) await this.#copyFromBase(base, blob, download);
    this.#downloads.set(digest, download);
    return download;
  }

  /** Recovers the valid chunks that an earlier attempt left on disk. */
  async #recoverPartial(digest: Digest, size: number, download: Download): Promise<void> {
    const by = ownerOf(download.blob);
    const partialSize = Math.min(size, await this.#blobs.partialSize(digest, by));
    const buffer = Buffer.allocUnsafe(partialSize > 0 ? chunkBytes : 0);
    for (let offset = 0; offset < partialSize; offset += chunkBytes) {
      const bytes = await this.#blobs.readPart(
        { digest, by },
        offset,
        buffer.subarray(0, size - offset),
      );
      if (bytes !== undefined && download.matches(offset, bytes))
        download.markArrived(offset, bytes.length);
    }
  }

  /** Copies equal chunks from the earlier version of the file, aligned with its beginning or with its end. */
  async #copyFromBase(
    base: Digest,
    { size }: { readonly size: number },
    download: Download,
  ): Promise<void> {
    const baseSize = this.#blobs.size(base);
    if (baseSize === undefined) return;
    for (const shift of new Set([0, baseSize - size]))
      for (let offset = 0; offset < size; offset += chunkBytes) {
        const end = Math.min(size, offset + chunkBytes);
        if (
          offset + shift < 0 ||
          end + shift > baseSize ||
          download.missingRange(offset, end) === undefined
        )
          continue;
        const bytes = await concatPieces(this.#blobs.stream(base, offset + shift, end + shift));
        if (!download.matches(offset, bytes)) continue;
        await this.#putPart(download.blob, offset, [bytes]);
        download.markArrived(offset, bytes.length);
      }
  }
}

async function concatPieces(pieces: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const collected: Uint8Array[] = [];
  for await (const piece of pieces) collected.push(piece);
  return Buffer.concat(collected);
}
