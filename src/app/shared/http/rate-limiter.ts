/** Bytes pass in slices that take this long, and this much unused time is saved up, milliseconds. */
const sliceMs = 50;

/** A token bucket that several transfers share. They take turns, slice by slice. */
export class RateLimiter {
  /** 0 means no limit. */
  readonly bytesPerSecond: number;
  /** The time by which all bytes so far are paid for. */
  #paidMs = Number.NEGATIVE_INFINITY;
  /** The total of all periods in which a transfer waited, up to `#paidMs`. */
  #heldMs = 0;

  constructor(bytesPerSecond: number) {
    this.bytesPerSecond = bytesPerSecond;
  }

  /** Milliseconds for which the limit has held back any transfer. No source is to blame for them. */
  get heldMs(): number {
    return this.#heldMs - Math.max(0, this.#paidMs - performance.now());
  }

  /** Passes bytes through at the rate. It pulls a piece only after the last one was consumed, so they may be borrowed. */
  async *pace(
    pieces: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  ): AsyncGenerator<Uint8Array, undefined> {
    if (this.bytesPerSecond === 0) return void (yield* pieces);
    const sliceBytes = Math.ceil((this.bytesPerSecond * sliceMs) / 1000);
    for await (const piece of pieces)
      for (let start = 0; start < piece.length; start += sliceBytes) {
        const slice = piece.subarray(start, start + sliceBytes);
        const waitMs = this.#reserve(slice.length);
        if (waitMs > 0) await new Promise((resolve) => setTimeout(resolve, waitMs));
        yield slice;
      }
  }

  /** Returns the milliseconds until `bytes` may pass. */
  #reserve(bytes: number): number {
    const nowMs = performance.now();
    const heldUntilMs = Math.max(this.#paidMs, nowMs);
    this.#paidMs = Math.max(this.#paidMs, nowMs - sliceMs) + (1000 * bytes) / this.bytesPerSecond;
    this.#heldMs += Math.max(0, this.#paidMs - heldUntilMs);
    return this.#paidMs - nowMs;
  }
}
