import { CodedError, type Digest, limits } from "../../../core/base/index.ts";
import type { BlobStore, PartialBlob } from "../../../io/ports/index.ts";
import type { BlobItem, BlobStreamReader } from "../../shared/http/index.ts";
import { freeBuffer } from "../../shared/http/index.ts";
import type { Arrivals } from "./arrivals.ts";

/** Small blobs are stored together once they have this many bytes, or have waited for this many milliseconds. */
const batchMax = { bytes: limits.uploadBatchBytes, ms: 100 };
/** The memory that an empty blob takes in a batch. */
export const blobOverheadBytes = 256;
/** A blob up to this size is read into memory, so that the next one can arrive while it is written. */
const bufferedBytesMax = 4 * limits.blobChunkBytes;
/** Bytes that wait in memory until they are durable, and the number of writes in progress. */
const unsyncedMax = { bytes: 8 * 1024 * 1024, writes: 32 };

/** Where the items of a blob stream go. */
export interface ContentSink {
  readonly blobs: Pick<BlobStore, "has" | "putSmall" | "removePartial">;
  readonly intake: Pick<BlobStore, "putLarge">;
  /** Digest → size of the blobs that the update names. */
  readonly sizes: ReadonlyMap<Digest, number>;
  /** Owner of the partial files. */
  readonly owner: string;
  /** Whether a later stream may continue a blob. Otherwise its partial file is removed. */
  readonly isResumable: boolean;
  /** Receives each blob as soon as it can be forwarded. */
  readonly arrivals: Arrivals | undefined;
  /** Called with the bytes that arrive of blobs that are not stored yet. */
  readonly onBytes?: (bytes: number) => void;
}

/**
 * Stores the items of a blob stream, from `first` on. The network, hashing and the disk overlap. Resolves when all are
 * durable; after an error, those that arrived before it are durable too. Throws NOT_NAMED, MALFORMED, and the errors of
 * the store.
 */
export async function receiveContent(
  stream: BlobStreamReader,
  first: BlobItem | undefined,
  sink: ContentSink,
): Promise<void> {
  const receiver = new Receiver(stream, sink);
  try {
    for (let item = first; item !== undefined; item = await stream.item())
      await receiver.receive(item);
  } finally {
    await receiver.finish();
  }
}

class Receiver {
  readonly #stream: BlobStreamReader;
  readonly #sink: ContentSink;
  /** Small blobs that are not written yet. Bound: `batchMax`. */
  #batch: { readonly digest: Digest; readonly bytes: Uint8Array }[] = [];
  #batchBytes = 0;
  #batchStartMs = 0;
  /** Writes in progress. They never reject. Bound: `unsyncedMax`. */
  readonly #writes = new Set<Promise<void>>();
  #unsyncedBytes = 0;
  #failure: { readonly error: unknown } | undefined;
  #items = 0;

  constructor(stream: BlobStreamReader, sink: ContentSink) {
    this.#stream = stream;
    this.#sink = sink;
  }

  async receive(item: BlobItem): Promise<void> {
    const { digest, start, size } = item;
    const { sizes, blobs, isResumable } = this.#sink;
    const isSmall = size <= limits.packedBlobBytesMax;
    if (sizes.get(digest) !== size || (start > 0 && (isSmall || !isResumable)))
      throw new CodedError("NOT_NAMED", `the update names no blob ${digest} of ${size} bytes`);
    if (++this.#items > sizes.size)
      throw new CodedError("NOT_NAMED", "the stream has more items than the update has blobs");
    if (blobs.has(digest)) await this.#skip(item);
    else if (isSmall) await this.#receiveSmall(item);
    else if (size <= bufferedBytesMax) await this.#receiveBuffered(item);
    else await this.#receiveLarge(item);
    while (this.#unsyncedBytes > unsyncedMax.bytes || this.#writes.size > unsyncedMax.writes)
      await Promise.race(this.#writes);
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  async finish(): Promise<void> {
    this.#storeBatch();
    await Promise.all(this.#writes);
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  async #skip(item: BlobItem): Promise<void> {
    for await (const _ of this.#stream.pieces(item.size - item.start));
    // Not earlier: a header alone would make every host of the chain send the whole blob.
    this.#sink.arrivals?.add(item);
  }

  async #receiveSmall({ digest, size }: BlobItem): Promise<void> {
    const bytes = await this.#stream.read(size);
    this.#sink.onBytes?.(size);
    if (this.#batch.length === 0) this.#batchStartMs = performance.now();
    this.#batch.push({ digest, bytes });
    this.#batchBytes += size + blobOverheadBytes;
    const isDue = performance.now() - this.#batchStartMs >= batchMax.ms;
    if (isDue || this.#batchBytes >= batchMax.bytes) this.#storeBatch();
  }

  #storeBatch(): void {
    const batch = this.#batch;
    if (batch.length === 0) return;
    const store = async (): Promise<void> => {
      await this.#sink.blobs.putSmall(batch);
      for (const { digest, bytes } of batch)
        this.#sink.arrivals?.add({ digest, start: 0, size: bytes.length });
    };
    this.#track(store(), this.#batchBytes);
    [this.#batch, this.#batchBytes] = [[], 0];
  }

  async #receiveBuffered(item: BlobItem): Promise<void> {
    const bytes = await this.#stream.read(item.size - item.start);
    this.#sink.onBytes?.(bytes.length);
    const store = async (): Promise<void> => {
      await this.#put(item, once(bytes));
      freeBuffer(bytes);
      this.#sink.arrivals?.add(item);
    };
    this.#track(store(), bytes.length);
  }

  /** Resolves once the bytes have arrived. They become durable while the next item is read. */
  async #receiveLarge(item: BlobItem): Promise<void> {
    const { blobs, arrivals, owner, onBytes } = this.#sink;
    const pieces = this.#stream.pieces(item.size - item.start);
    this.#storeBatch();
    // The relay reads the partial file while it grows, so no bytes of an earlier attempt may be in it.
    if (item.start === 0) await blobs.removePartial({ digest: item.digest, by: owner });
    let hasStarted = false;
    await new Promise<void>((resolve, reject) => {
      async function* content(): AsyncGenerator<Uint8Array> {
        hasStarted = true;
        arrivals?.add(item);
        for await (const piece of pieces) {
          yield piece;
          onBytes?.(piece.length);
          arrivals?.onBytes(piece.length);
        }
        resolve();
      }
      const storing = this.#put(item, content()).finally(() => arrivals?.notify());
      // It takes no memory, but the client must wait for its sync.
      this.#track(storing, Math.min(bufferedBytesMax, Math.ceil(item.size / 16)));
      storing.then(resolve, reject);
    });
    // Another transfer completed the blob first.
    if (!hasStarted) await this.#skip(item);
  }

  async #put({ digest, start, size }: BlobItem, content: AsyncIterable<Uint8Array>): Promise<void> {
    const { blobs, intake, owner, isResumable } = this.#sink;
    const blob: PartialBlob = { digest, size, offset: start, by: owner, mayFork: isResumable };
    try {
      if (!(await intake.putLarge(blob, content)))
        throw new CodedError("INCOMPLETE", `another upload of blob ${digest} took over`);
    } catch (error) {
      if (!isResumable) await blobs.removePartial(blob);
      throw error;
    }
  }

  #track(write: Promise<void>, bytes: number): void {
    const done = write
      .catch((error: unknown) => {
        this.#failure ??= { error };
      })
      .finally(() => {
        this.#writes.delete(done);
        this.#unsyncedBytes -= bytes;
      });
    this.#writes.add(done);
    this.#unsyncedBytes += bytes;
  }
}

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}
