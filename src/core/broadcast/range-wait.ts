/** How long requests wait for the first range, and for each further one, milliseconds. */
const waitMs = { first: 10_000, least: 5000, most: 30_000 };

/**
 * Decides when a host that is behind stops waiting for ranges of batches, which contain most of the records that it
 * lacks. It must stop, because the newest batches may have no certificate.
 */
export class RangeWait {
  /** When the host fell behind, or got its last range since; `undefined` if it is not behind. */
  #sinceMs: number | undefined;
  #untilMs = Number.NEGATIVE_INFINITY;

  /** When the wait ends. */
  get untilMs(): number {
    return this.#untilMs;
  }

  observe({ isBehind }: { readonly isBehind: boolean }, nowMs: number): void {
    if (!isBehind) [this.#sinceMs, this.#untilMs] = [undefined, Number.NEGATIVE_INFINITY];
    else if (this.#sinceMs === undefined)
      [this.#sinceMs, this.#untilMs] = [nowMs, nowMs + waitMs.first];
  }

  /** A range has brought new batches. */
  onRange(nowMs: number): void {
    if (this.#sinceMs === undefined) return;
    this.#untilMs =
      nowMs + Math.min(waitMs.most, Math.max(waitMs.least, 2 * (nowMs - this.#sinceMs)));
    this.#sinceMs = nowMs;
  }
}
