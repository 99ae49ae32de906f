import { rangeBytes } from "./bucket-reads.ts";

/** With 50 ms to the bucket, this allows 670 MB/s. */
const windowBytesMax = 32 * 1024 * 1024;

/** Starts to restore a range. Returns false if too much is in flight, or the disk has no room. */
type Prefetch = (start: number, end: number) => boolean;

/**
 * Restores what a sequential read of an evicted file will need next. The window grows with the bytes that were read, so
 * a client that stops early causes little traffic.
 */
export class ReadAhead {
  readonly #prefetch: Prefetch;
  readonly #end: number;
  /** The offset of the first read that needed the bucket. */
  #firstMiss: number | undefined;
  #requestedUntil = 0;

  /** `end` is the end of the range that the client wants. */
  constructor(end: number, prefetch: Prefetch) {
    this.#end = end;
    this.#prefetch = prefetch;
  }

  /** Reports a read that found a hole. */
  onMiss(offset: number): void {
    this.#firstMiss ??= offset;
    this.onRead(offset);
  }

  onRead(offset: number): void {
    if (this.#firstMiss === undefined) return;
    const windowBytes = Math.min(windowBytesMax, 2 * rangeBytes + 4 * (offset - this.#firstMiss));
    const until = Math.min(this.#end, offset + windowBytes);
    for (let start = Math.max(this.#requestedUntil, offset); start < until;) {
      const end = Math.min(this.#end, start - (start % rangeBytes) + rangeBytes);
      if (!this.#prefetch(start, end)) return;
      start = end;
      this.#requestedUntil = end;
    }
  }
}
