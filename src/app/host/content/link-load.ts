/** Time constant of the moving average, milliseconds. */
const averageMs = 2000;
/** Rate that one round needs, so that each of its requests stays well above the minimum rate, bytes per millisecond. */
const bytesPerMsAndRound = 1000;

/**
 * Decides whether a host's link has room for a further round of swarm transfers. On a slow link, more requests would
 * each fall below the minimum rate, and be aborted.
 */
export class LinkLoad {
  /** Rounds in progress, of all updates. */
  rounds = 0;
  /** Bytes received, with exponential decay, as of `#atMs`. */
  #bytes = 0;
  #atMs = 0;

  onBytes(bytes: number): void {
    this.#bytes = this.#recentBytes + bytes;
    this.#atMs = performance.now();
  }

  get hasRoom(): boolean {
    const bytesPerMs = this.#recentBytes / averageMs;
    return this.rounds === 0 || bytesPerMs >= (this.rounds + 1) * bytesPerMsAndRound;
  }

  /** Whether the link is fast enough for several requests to each source. */
  get isFast(): boolean {
    return this.#recentBytes / averageMs >= 2 * bytesPerMsAndRound;
  }

  get #recentBytes(): number {
    return this.#bytes * Math.exp(Math.min(0, this.#atMs - performance.now()) / averageMs);
  }
}
