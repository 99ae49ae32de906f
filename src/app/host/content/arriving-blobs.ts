import { Readable } from "node:stream";
import { LRUCache } from "lru-cache";
import { type Digest, equalBytes, limits } from "../../../core/base/index.ts";
import { chunksDigest } from "../../../core/mirror/index.ts";
import { BlobError, type BlobStore } from "../../../io/ports/index.ts";
import { ChunkSums } from "../../client/trees/index.ts";
import {
  askBytes,
  askPieces,
  free,
  leastBytesPerMs,
  type Reach,
  ServerError,
  stallMs,
} from "../../shared/http/index.ts";
import { type Part, type Parted, partsOf } from "./pieces.ts";
import { isOwnFault, type Patience, paceOf } from "./wanted.ts";

const chunk = limits.blobChunkBytes;
/** Name of the unfinished files that arrive in parts. Those that arrive from start to end are separate. */
const by = "parts";
/** Blobs that are remembered because their lists of chunks did not match. */
const untrueMax = 1024;
/** After so many sources whose lists did not match, a blob is fetched only as a whole. */
const otherListsMax = 3;
/**
 * How long this host remembers what has arrived of a blob, milliseconds, and of how many chunks at most. Otherwise it
 * reads and checks the unfinished file again.
 */
const remembered = { ms: 600_000, chunks: 2 ** 21 };
/** Stands for the publisher among the sources. It is at fault if the chunks match its list, but not the blob. */
const publisher = "";

/** Reads bytes into a buffer of whole chunks, in pieces. Each is valid until the next one is requested. */
export type PartReader = (room: Buffer) => AsyncGenerator<Uint8Array>;

/** Names a blob together with what a publisher says of it, so that a false claim harms no true one. */
const claimOf = ({ digest, size, chunks }: Parted): string => `${digest} ${size} ${chunks}`;

/** Tracks which chunks of a blob have arrived and were checked. */
class Arriving {
  readonly list: Uint8Array;
  /** What a publisher said of the blob. */
  readonly blob: Parted;
  readonly claim: string;
  /** Resolves when the latest attempt to store the whole blob has ended. */
  storing: Promise<unknown> | undefined;
  /** Sources that failed to send the rest. Bound: one blob of `#known`: the sources. */
  readonly failed = new Set<string>();
  readonly #isHere: boolean[];

  constructor(list: Uint8Array, blob: Parted) {
    this.list = list;
    this.claim = claimOf(blob);
    this.blob = blob;
    this.#isHere = Array<boolean>(list.length / 32).fill(false);
  }

  get count(): number {
    return this.#isHere.length;
  }

  get isBegun(): boolean {
    return this.#isHere.includes(true);
  }

  get isWhole(): boolean {
    return this.#isHere.every((isHere) => isHere);
  }

  /** Whether all bytes from `start` to `end` have arrived. */
  has(start: number, end: number): boolean {
    return end <= this.blob.size && this.lacking(start, end) === undefined;
  }

  /**
   * Returns the range from the first to the last missing chunk between `start` and `end`; `undefined` if none is
   * missing.
   */
  lacking(start: number, end: number): readonly [start: number, end: number] | undefined {
    const [from, to] = [start / chunk, Math.ceil(end / chunk)];
    const lacks = this.#isHere.slice(from, to).flatMap((isHere, i) => (isHere ? [] : [from + i]));
    const [first, last] = [lacks[0], lacks.at(-1)];
    if (first === undefined || last === undefined) return undefined;
    return [first * chunk, Math.min(this.blob.size, (last + 1) * chunk)];
  }

  /** Whether these bytes are the chunks from `start` on. */
  isRight(start: number, ...pieces: readonly Uint8Array[]): boolean {
    const sums = new ChunkSums();
    for (const piece of pieces) sums.update(piece);
    const made = sums.list();
    const first = start / chunk;
    return equalBytes(made, this.list.subarray(32 * first, 32 * first + made.length));
  }

  arrived(start: number, bytes: number): void {
    for (let at = start; at < start + bytes; at += chunk) this.#isHere[at / chunk] = true;
  }
}

/**
 * Fetches large blobs in parts, from several sources at once and in any order. Each part is checked against the list of
 * chunks, and served to others before the rest has arrived.
 */
export class ArrivingBlobs {
  readonly #blobs: BlobStore;
  readonly #reach: Reach | undefined;
  /** Blob and list of chunks → what will be known. Bound: large blobs whose lists of chunks are being fetched. */
  readonly #opening = new Map<string, Promise<Arriving>>();
  /**
   * Bound: `remembered`: blobs of 2 million chunks together, 32 bytes for each; removed after ten minutes without use.
   */
  readonly #known = new LRUCache<Digest, Arriving>({
    maxSize: remembered.chunks,
    sizeCalculation: ({ count }) => count,
    ttl: remembered.ms,
    ttlAutopurge: true,
    updateAgeOnGet: true,
  });
  /**
   * Sources whose list of a blob's chunks was not the one that the publisher named. Bound: `untrueMax` (1024) blobs,
   * each with the few sources whose lists were wrong; the oldest makes room.
   */
  readonly #untrue = new Map<string, ReadonlySet<string>>();

  constructor(blobs: BlobStore, reach?: Reach) {
    this.#blobs = blobs;
    this.#reach = reach;
  }

  /** Whether a blob can be fetched in parts. If its list of chunks is wrong, it can be fetched only as a whole. */
  isParted(blob: Parted): boolean {
    const untrue = this.#untrue.get(claimOf(blob));
    return untrue === undefined || (untrue.size < otherListsMax && !untrue.has(publisher));
  }

  /**
   * Records whose list of chunks does not match. A source may have lied, so it takes several of them to blame the
   * publisher's list.
   */
  #onOtherList(claim: string, whose: string): void {
    this.#untrue.set(claim, new Set(this.#untrue.get(claim)).add(whose));
    for (const oldest of this.#untrue.keys())
      if (this.#untrue.size > untrueMax) this.#untrue.delete(oldest);
  }

  /** Whether these bytes can be read, from the complete blob or from one that is arriving. */
  has(digest: Digest, start: number, end: number): boolean {
    const whole = this.#blobs.size(digest);
    if (whole !== undefined) return end <= whole;
    return this.#known.get(digest)?.has(start, end) ?? false;
  }

  /** Returns what reads bytes for another host; `undefined` where {@link has} is false. */
  read(digest: Digest, start: number, end: number): PartReader | undefined {
    if (!this.has(digest, start, end)) return undefined;
    return (room) => this.#read(digest, { start, end, room });
  }

  async *#read(
    digest: Digest,
    { start, end, room }: { readonly start: number; readonly end: number; readonly room: Buffer },
  ): AsyncGenerator<Uint8Array> {
    let at = start;
    // The blob may be completed at any moment.
    while (at < end && !this.#blobs.has(digest)) {
      const some = room.subarray(0, end - at);
      const bytes = await this.#blobs.readPart({ digest, by }, at, some);
      if (bytes?.length !== some.length) break;
      yield bytes;
      at += bytes.length;
    }
    if (at >= end) return;
    // Its file gets its final name a moment before the store knows of it.
    await this.#known.get(digest)?.storing;
    yield* this.#blobs.lend(digest, { start: at, end, room });
  }

  /** Returns the digests of the chunks of an arriving blob. They may be false, so they do not count for a stored one. */
  listOf(digest: Digest): Uint8Array | undefined {
    return this.#blobs.has(digest) ? undefined : this.#known.get(digest)?.list;
  }

  /**
   * Fetches what is missing of a part from a source. Returns the number of bytes. Throws {@link BlobError} for wrong
   * ones.
   */
  async bring(
    source: string,
    { blob, start, end }: Part,
    { base, ...patience }: { readonly base: Digest | undefined } & Patience,
  ): Promise<number> {
    const arriving = await this.#open(source, blob, { base, ...patience });
    const lacking = arriving?.lacking(start, end);
    if (arriving === undefined || lacking === undefined) return 0;
    const [from, to] = lacking;
    const { digest } = blob;
    const url = `${source}/.smalti/v1/blobs/${digest}/part?bytes=${from}-${to}`;
    const deadlineMs = patience.timeoutMs + stallMs + (to - from) / leastBytesPerMs;
    const asked = {
      ...patience,
      deadlineMs,
      pace: paceOf(patience, "short"),
      reach: this.#reach,
    };
    const pieces = await askPieces(url, to - from, asked);
    const bytes = pieces.reduce((sum, piece) => sum + piece.length, 0);
    if (bytes !== to - from || !arriving.isRight(from, ...pieces))
      throw new BlobError("BLOB_CORRUPT", digest, `${source} sent wrong chunks of blob ${digest}`);
    await this.#blobs.putPart({ digest, by, offset: from }, pieces);
    for (const piece of pieces) free(piece);
    arriving.arrived(from, bytes);
    return bytes;
  }

  /**
   * Fetches the rest of a blob of which some parts have arrived, and stores it. If that fails, the caller asks for the
   * whole blob: that needs no list of chunks, and can be resumed. A source whose transfer failed is not asked again here.
   */
  async complete(
    source: string,
    { digest, size }: Pick<Parted, "digest" | "size">,
    { onBytes, ...patience }: { readonly onBytes: (bytes: number) => void } & Patience,
  ): Promise<void> {
    const known = this.#known.get(digest);
    if (known?.blob.size !== size || !known.isBegun || known.failed.has(source)) return;
    try {
      // Another call may complete the blob meanwhile.
      for (const part of partsOf(known.blob))
        if (!this.#blobs.has(digest))
          onBytes(await this.bring(source, part, { ...patience, base: undefined }));
    } catch (error) {
      if (isOwnFault(error) || patience.signal?.aborted === true) throw error;
      if (!(error instanceof ServerError)) known.failed.add(source);
      return;
    }
    await this.finish(known.blob);
  }

  /**
   * Verifies a blob as a whole and stores it, once all its parts have arrived. Returns false if that did not succeed.
   */
  async finish(blob: Parted): Promise<boolean> {
    const { digest, size } = blob;
    if (this.#blobs.has(digest)) return this.#blobs.size(digest) === size;
    const known = this.#known.get(digest);
    if (known?.claim !== claimOf(blob) || !known.isWhole) return false;
    try {
      const nothing = Readable.from([]);
      const storing = this.#blobs.putLarge({ digest, size, offset: size, by }, nothing);
      known.storing = storing.catch(() => undefined);
      await storing;
      return this.#blobs.size(digest) === size;
    } catch (error) {
      if (!(error instanceof BlobError)) throw error;
      // Any other code does not blame the publisher: another request may be completing the same blob.
      if (error.code === "BLOB_CORRUPT") this.#onOtherList(known.claim, publisher);
      return false;
    } finally {
      this.#known.delete(digest);
    }
  }

  /** Each source is asked for the list on its own, so that none waits for a silent one, or is blamed for it. */
  async #open(
    source: string,
    blob: Parted,
    { base, ...patience }: { readonly base: Digest | undefined } & Patience,
  ): Promise<Arriving | undefined> {
    const opened = this.#opened(blob);
    if (opened !== undefined) return opened;
    const list = await this.#listFrom(source, blob, patience);
    if (list === undefined) return undefined;
    const name = claimOf(blob);
    const meanwhile = this.#opened(blob);
    if (meanwhile !== undefined) return meanwhile;
    const opening = this.#begin(blob, list, base).finally(() => this.#opening.delete(name));
    this.#opening.set(name, opening);
    return opening;
  }

  #opened(blob: Parted): Arriving | Promise<Arriving> | undefined {
    const known = this.#known.get(blob.digest);
    return known?.claim === claimOf(blob) ? known : this.#opening.get(claimOf(blob));
  }

  /** Returns the list of chunks that the publisher named; `undefined` if the source has another one. */
  async #listFrom(
    source: string,
    blob: Parted,
    patience: Patience,
  ): Promise<Uint8Array | undefined> {
    const { digest, size, chunks } = blob;
    if (this.#untrue.get(claimOf(blob))?.has(source) === true) return undefined;
    const bytes = 32 * Math.ceil(size / chunk);
    const url = `${source}/.smalti/v1/blobs/${digest}/chunks`;
    const list = new Uint8Array(await askBytes(url, bytes, { ...patience, reach: this.#reach }));
    if (list.length === bytes && chunksDigest(list) === chunks) return list;
    this.#onOtherList(claimOf(blob), source);
    return undefined;
  }

  async #begin(blob: Parted, list: Uint8Array, base: Digest | undefined): Promise<Arriving> {
    const { digest, size } = blob;
    const arriving = new Arriving(list, blob);
    await this.#takeUp(digest, size, arriving);
    if (base !== undefined) await this.#takeOver(base, { digest, size }, arriving);
    this.#known.set(digest, arriving);
    return arriving;
  }

  /** Takes over the right chunks that an earlier attempt left on the disk. */
  async #takeUp(digest: Digest, size: number, arriving: Arriving): Promise<void> {
    const until = Math.min(size, await this.#blobs.partialSize(digest, by));
    const room = Buffer.allocUnsafe(until > 0 ? chunk : 0);
    for (let at = 0; at < until; at += chunk) {
      const bytes = await this.#blobs.readPart({ digest, by }, at, room.subarray(0, size - at));
      if (bytes !== undefined && arriving.isRight(at, bytes)) arriving.arrived(at, bytes.length);
    }
  }

  /** Copies equal chunks from the earlier version of the file, aligned with its beginning or with its end. */
  async #takeOver(
    base: Digest,
    { digest, size }: { readonly digest: Digest; readonly size: number },
    arriving: Arriving,
  ): Promise<void> {
    const before = this.#blobs.size(base);
    if (before === undefined) return;
    for (const shift of new Set([0, before - size]))
      for (let at = 0; at < size; at += chunk) {
        const end = Math.min(size, at + chunk);
        if (at + shift < 0 || end + shift > before || arriving.lacking(at, end) === undefined)
          continue;
        const bytes = await joined(this.#blobs.stream(base, at + shift, end + shift));
        if (!arriving.isRight(at, bytes)) continue;
        await this.#blobs.putPart({ digest, by, offset: at }, [bytes]);
        arriving.arrived(at, bytes.length);
      }
  }
}

async function joined(pieces: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const all: Uint8Array[] = [];
  for await (const piece of pieces) all.push(piece);
  return Buffer.concat(all);
}
