import { CodedError, type Digest, limits } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { Notifier } from "../../shared/async/index.ts";
import { type BlobItem, writeItemHeader } from "../../shared/http/index.ts";

/** The store writes a growing blob in blocks of up to this size, so the reader is woken once per block. */
const blockBytes = 4 * limits.blobChunkBytes;
/** Small blobs that are read with one call. */
const smallBlobsAtOnce = 256;
/** The longest wait between two looks at a growing blob, milliseconds. */
const pollMs = 200;

type Store = Pick<BlobStore, "has" | "lend" | "readMany" | "readPart">;

/**
 * The blobs that one stream brings, in the order in which they arrive. They are read back from the disk, so a slow
 * reader costs no memory and does not slow the stream down. Only one caller may read.
 */
export class Arrivals {
  readonly #blobs: Store;
  readonly #owner: string;
  readonly #changed = new Notifier();
  /** Not read yet. Bound: the blobs of one update. */
  #queue: BlobItem[] = [];
  #unannouncedBytes = 0;
  #hasEnded = false;

  /** `owner` names the partial files of the stream. */
  constructor(blobs: Store, owner: string) {
    this.#blobs = blobs;
    this.#owner = owner;
  }

  /** Adds a blob that is stored, or a large one that has begun to arrive. A resumed one is left out. */
  add(item: BlobItem): void {
    if (item.start > 0) return;
    this.#queue.push(item);
    this.notify();
  }

  /** More bytes of a large blob have arrived. */
  onBytes(bytes: number): void {
    this.#unannouncedBytes += bytes;
    if (this.#unannouncedBytes < blockBytes) return;
    this.#unannouncedBytes %= blockBytes;
    this.notify();
  }

  notify(): void {
    this.#changed.notify();
  }

  /** The stream has ended, and its complete blobs are stored. */
  end(): void {
    this.#hasEnded = true;
    this.notify();
  }

  /**
   * Yields the blobs as the items of a blob stream, in borrowed buffers. The bytes of a growing blob are not verified
   * yet. Throws INCOMPLETE if the stream ended inside one, and the errors of the store.
   */
  async *read(): AsyncGenerator<Uint8Array> {
    const buffer = Buffer.allocUnsafe(blockBytes);
    while (this.#queue.length > 0 || !this.#hasEnded) {
      const items = this.#queue;
      this.#queue = [];
      if (items.length === 0) await this.#changed.next(pollMs);
      else yield* this.#readItems(items, buffer);
    }
  }

  async *#readItems(items: readonly BlobItem[], buffer: Buffer): AsyncGenerator<Uint8Array> {
    let small: Digest[] = [];
    for (const item of items) {
      const isSmall = item.size <= limits.packedBlobBytesMax;
      if (isSmall && small.push(item.digest) < smallBlobsAtOnce) continue;
      yield* this.#readSmall(small);
      small = [];
      if (!isSmall) yield* this.#readLarge(item, buffer);
    }
    yield* this.#readSmall(small);
  }

  async *#readSmall(digests: readonly Digest[]): AsyncGenerator<Uint8Array> {
    let pieces = [] as Uint8Array[];
    let length = 0;
    for await (const { digest, bytes } of this.#blobs.readMany(digests)) {
      pieces.push(writeItemHeader({ digest, start: 0, size: bytes.length }), bytes);
      length += bytes.length;
      if (length < limits.blobChunkBytes) continue;
      yield Buffer.concat(pieces);
      [pieces, length] = [[], 0];
    }
    if (pieces.length > 0) yield Buffer.concat(pieces);
  }

  async *#readLarge(item: BlobItem, buffer: Buffer): AsyncGenerator<Uint8Array> {
    const { digest, size } = item;
    yield writeItemHeader(item);
    let offset = 0;
    while (offset < size && !this.#blobs.has(digest)) {
      if (this.#hasEnded) throw new CodedError("INCOMPLETE", `blob ${digest} did not arrive`);
      const target = buffer.subarray(0, size - offset);
      const bytes = await this.#blobs.readPart({ digest, by: this.#owner }, offset, target);
      offset += bytes?.length ?? 0;
      if (bytes !== undefined && bytes.length > 0) yield bytes;
      else if (!this.#blobs.has(digest)) await this.#changed.next(pollMs);
    }
    if (offset < size) yield* this.#blobs.lend(digest, { start: offset, end: size, room: buffer });
  }
}
