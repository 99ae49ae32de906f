// The body of an upload or a relay: length-prefixed frames (u32), then any number of items. An item is
// digest (32 bytes) · start u64 · size u64 · the bytes of that blob from `start` to `size`. Numbers are big-endian.

import { CodedError, type Digest } from "../../../core/base/index.ts";
import { freeBuffer } from "./borrowed-buffers.ts";

/** The header of an item: the rest of a blob, from `start` on. */
export interface BlobItem {
  readonly digest: Digest;
  readonly start: number;
  /** Size of the whole blob, bytes. */
  readonly size: number;
}

/** Length of the header of an item. */
export const itemHeaderBytes = 48;

/** Writes the header of an item into the first bytes of `target`, and returns those bytes. */
export function writeItemHeader(
  { digest, start, size }: BlobItem,
  target: Buffer = Buffer.allocUnsafe(itemHeaderBytes),
): Buffer {
  target.write(digest, 0, "hex");
  target.writeBigUInt64BE(BigInt(start), 32);
  target.writeBigUInt64BE(BigInt(size), 40);
  return target.subarray(0, itemHeaderBytes);
}

/** Returns bytes with their length in front. */
export function frameOf(bytes: Uint8Array): Buffer {
  const frame = Buffer.allocUnsafe(4 + bytes.length);
  frame.writeUInt32BE(bytes.length);
  frame.set(bytes, 4);
  return frame;
}

/** Reads a blob stream. All methods throw MALFORMED if it ends inside a frame or an item. */
export class BlobStreamReader {
  readonly #source: AsyncIterator<Uint8Array>;
  /** The piece of the body that is being read. Its memory is freed when the next one is requested. */
  #piece: Uint8Array = new Uint8Array(0);
  #position = 0;

  constructor(body: AsyncIterable<Uint8Array>) {
    this.#source = body[Symbol.asyncIterator]();
  }

  /** Reads a frame. Throws TOO_LONG if it has more than `bytesMax` bytes. */
  async frame(bytesMax: number): Promise<Buffer> {
    const length = (await this.read(4)).readUInt32BE();
    if (length > bytesMax)
      throw new CodedError("TOO_LONG", `a frame of ${length} bytes, more than ${bytesMax}`);
    return this.read(length);
  }

  /** Reads the header of the next item; `undefined` at the end. The caller must check its size, and read its bytes. */
  async item(): Promise<BlobItem | undefined> {
    if (this.#position === this.#piece.length && !(await this.#fill())) return undefined;
    const header = await this.read(itemHeaderBytes);
    const start = Number(header.readBigUInt64BE(32));
    const size = Number(header.readBigUInt64BE(40));
    if (start > size) throw new CodedError("MALFORMED", "an item starts after the end of its blob");
    return { digest: header.toString("hex", 0, 32) as Digest, start, size };
  }

  /** Returns a copy of the next `length` bytes. */
  async read(length: number): Promise<Buffer> {
    const bytes = Buffer.allocUnsafe(length);
    for (let filled = 0; filled < length;) {
      if (this.#position === this.#piece.length) await this.#fillOrThrow();
      const piece = this.#advance(length - filled);
      bytes.set(piece, filled);
      filled += piece.length;
    }
    return bytes;
  }

  /** Yields the next `length` bytes as borrowed buffers: each is valid only until the next one is requested. */
  async *pieces(length: number): AsyncGenerator<Uint8Array> {
    for (let remaining = length; remaining > 0;) {
      if (this.#position === this.#piece.length) await this.#fillOrThrow();
      const piece = this.#advance(remaining);
      remaining -= piece.length;
      yield piece;
    }
  }

  /** Like {@link pieces}, but the caller may keep them. */
  async *copies(length: number): AsyncGenerator<Uint8Array> {
    for await (const piece of this.pieces(length)) yield Buffer.from(piece);
  }

  /** Discards the rest of the body, so that its connection can carry the next request. Never rejects. */
  async discard(): Promise<void> {
    while (await this.#fill().catch(() => false));
  }

  #advance(bytesMax: number): Uint8Array {
    const piece = this.#piece.subarray(this.#position, this.#position + bytesMax);
    this.#position += piece.length;
    return piece;
  }

  async #fillOrThrow(): Promise<void> {
    if (!(await this.#fill())) throw new CodedError("MALFORMED", "the body ended inside an item");
  }

  async #fill(): Promise<boolean> {
    freeBuffer(this.#piece);
    [this.#piece, this.#position] = [new Uint8Array(0), 0];
    const next = await this.#source.next();
    if (next.done === true) return false;
    this.#piece = next.value;
    return true;
  }
}
