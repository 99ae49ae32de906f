import type { Author } from "../base/index.ts";

/** The signature checks that f writers together can order in a second. A small host needs about a third of a core for them. */
const checksPerSecond = 2000;
/** The checks that a writer can save up while it is idle. */
const burstChecks = 1024;
/** What a writer can order while another one lags, in bytes per millisecond. The longest request takes half a timeout. */
const slowBytesPerMs = 1000;
/** A linked writer lags if it is more heights behind than this. */
export const lagHeights = 16;

/** What a request costs the other writers. */
interface Cost {
  readonly checks: number;
  /** Its length if a writer lags, otherwise 0. */
  readonly slowBytes: number;
}

/**
 * Limits the work that each writer can order. A request is ordered far faster than it is executed, and a quorum that keeps
 * up may include the faulty writers. So the limit on checks depends on nobody's lag. Bytes are limited only while a
 * writer lags. Otherwise the faulty writers could leave it far behind, and then make the others wait for it.
 */
export class RateLimit {
  readonly #msPerCheck: number;
  /** Bound: one per writer. */
  readonly #paidUntilMs = new Map<Author, number>();

  constructor(f: number) {
    this.#msPerCheck = (1000 * f) / checksPerSecond;
  }

  /** No debt outlasts the next request, so a host that has caught up does not keep others waiting. */
  onOrdered(author: Author, { checks, slowBytes }: Cost, nowMs: number): void {
    const savedMs = nowMs - burstChecks * this.#msPerCheck;
    const fromMs = Math.min(nowMs, Math.max(savedMs, this.readyMs(author)));
    const costMs = Math.max(checks * this.#msPerCheck, slowBytes / slowBytesPerMs);
    this.#paidUntilMs.set(author, fromMs + costMs);
  }

  /** From when this host names a writer's next request, or accepts a header that does. */
  readyMs(author: Author): number {
    return this.#paidUntilMs.get(author) ?? Number.NEGATIVE_INFINITY;
  }
}
