import { SteadyClock } from "./steady-clock.ts";

/**
 * Estimates the current order time (the timestamp of commits), which stands still while nothing is ordered. It adds
 * this host's monotonic clock to the last timestamp, which follows the clocks of a quorum. The host's wall clock may be
 * wrong, so it is used only until the first commit.
 */
export class OrderClock {
  #lastCommit: { readonly tsMs: number; readonly atMs: number };
  #hasSeenCommit = false;
  readonly #wall = new SteadyClock();

  /** `tsMs`: time of the last commit, as the host starts. */
  constructor(tsMs: number) {
    this.#lastCommit = { tsMs, atMs: performance.now() };
  }

  /** POSIX milliseconds. `tsMs`: time of the last commit. */
  read(tsMs: number): number {
    if (tsMs !== this.#lastCommit.tsMs) {
      this.#lastCommit = { tsMs, atMs: performance.now() };
      this.#hasSeenCommit = true;
    }
    return this.#hasSeenCommit
      ? tsMs + performance.now() - this.#lastCommit.atMs
      : this.#wall.nowMs();
  }
}
