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
  /** The abortable transfers that want to pass a slice. Only the first has reserved one. Bound: open connections. */
  readonly #turns = new Set<() => void>();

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
    signal?: AbortSignal,
  ): AsyncGenerator<Uint8Array, undefined> {
    if (this.bytesPerSecond === 0) return void (yield* pieces);
    const sliceBytes = Math.ceil((this.bytesPerSecond * sliceMs) / 1000);
    for await (const piece of pieces)
      for (let start = 0; start < piece.length; start += sliceBytes) {
        const slice = piece.subarray(start, start + sliceBytes);
        await (signal ? this.#passInTurn(slice.length, signal) : this.#pass(slice.length));
        yield slice;
      }
  }

  async #pass(bytes: number): Promise<void> {
    const waitMs = this.#reserve(bytes);
    if (waitMs > 0) await new Promise((resolve) => setTimeout(resolve, waitMs));
  }

  /** A transfer that is aborted while it waits ends at once, and takes nothing from the others. */
  #passInTurn(bytes: number, signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const leave = (): void => {
        this.#turns.delete(begin);
        reject(signal.reason);
      };
      const begin = (): void => {
        signal.removeEventListener("abort", leave);
        void this.#pass(bytes).then(() => {
          this.#turns.delete(begin);
          this.#turns.values().next().value?.();
          resolve();
        });
      };
      signal.addEventListener("abort", leave);
      if (this.#turns.add(begin).size === 1) begin();
    });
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
