/**
 * Estimates the present time of the order, which stands still while nothing is ordered. It follows the clocks of a quorum
 * and this host's monotonic one. The host's own date may be wrong, so it counts only until something was ordered.
 */
export class OrderClock {
  #seen: { readonly tsMs: number; readonly atMs: number };
  #isLive = false;

  /** `tsMs`: time of the last commit, as the host starts. */
  constructor(tsMs: number) {
    this.#seen = { tsMs, atMs: performance.now() };
  }

  /** POSIX milliseconds. `tsMs`: time of the last commit. */
  read(tsMs: number): number {
    if (tsMs !== this.#seen.tsMs) {
      this.#seen = { tsMs, atMs: performance.now() };
      this.#isLive = true;
    }
    return this.#isLive ? tsMs + performance.now() - this.#seen.atMs : Date.now();
  }
}
