import { limits } from "../../core/base/index.ts";

/** Chunks that are buffered before they are joined. */
const chunksMax = 4096;

/** Cuts a byte stream into frames: the length as a big-endian u32, then the bytes. */
export class FrameReader {
  /** Bound: one frame per link, in at most `chunksMax` (4096) chunks. A complete frame removes its chunks. */
  #chunks: Buffer[] = [];
  #buffered = 0;
  readonly #bytesMax: number;

  constructor(bytesMax: number = limits.frameBytesMax) {
    this.#bytesMax = bytesMax;
  }

  /** Adds received bytes. Returns the frames that are complete now, or the reason to close the link. */
  push(chunk: Buffer): { readonly frames: readonly Buffer[] } | { readonly fault: string } {
    this.#chunks.push(chunk);
    this.#buffered += chunk.length;
    // Small chunks take much more memory than their bytes.
    if (this.#chunks.length > chunksMax) this.#chunks = [Buffer.concat(this.#chunks)];
    const frames: Buffer[] = [];
    while (this.#buffered >= 4) {
      const length = this.#peekLength();
      if (length > this.#bytesMax) return { fault: `a frame of ${length} bytes is too long` };
      if (this.#buffered < 4 + length) break;
      frames.push(detachFrame(this.#take(4 + length).subarray(4)));
    }
    return { frames };
  }

  #peekLength(): number {
    const [first] = this.#chunks;
    if (first !== undefined && first.length >= 4) return first.readUInt32BE(0);
    this.#chunks = [Buffer.concat(this.#chunks)];
    return this.#chunks[0]?.readUInt32BE(0) ?? 0;
  }

  #take(length: number): Buffer {
    this.#buffered -= length;
    const [first] = this.#chunks;
    if (first !== undefined && first.length >= length) {
      if (first.length === length) this.#chunks.shift();
      else this.#chunks[0] = first.subarray(length);
      return first.subarray(0, length);
    }
    const all = Buffer.concat(this.#chunks);
    this.#chunks = all.length > length ? [all.subarray(length)] : [];
    return all.subarray(0, length);
  }
}

/**
 * Copies a frame that is much shorter than its underlying buffer. Retaining the frame would otherwise retain the whole
 * buffer.
 */
function detachFrame(frame: Buffer): Buffer {
  return frame.length * 4 < frame.buffer.byteLength ? joined([frame]) : frame;
}

/** Like `Buffer.concat`, whose small results would each retain 8 KiB of Node's shared pool. */
function joined(parts: readonly Uint8Array[]): Buffer {
  const all = Buffer.allocUnsafeSlow(parts.reduce((sum, { length }) => sum + length, 0));
  let offset = 0;
  for (const part of parts) {
    all.set(part, offset);
    offset += part.length;
  }
  return all;
}

/** Returns the four bytes that precede a frame. */
export function frameHead(frame: Uint8Array): Buffer {
  const head = Buffer.alloc(4);
  head.writeUInt32BE(frame.length, 0);
  return head;
}

/**
 * Up to this length in bytes, a frame is copied into one buffer with its header, because one write is cheaper than two.
 */
const coalescedBytesMax = 16_384;

/** Returns the parts to write for a frame, one or two. */
export function framed(frame: Uint8Array): readonly Uint8Array[] {
  const head = frameHead(frame);
  return frame.length <= coalescedBytesMax ? [joined([head, frame])] : [head, frame];
}
