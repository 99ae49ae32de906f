import { Backoff, type Digest } from "../base/index.ts";
import type { Request } from "./batch.ts";

const delayMaxMs = 60_000;
/** The first copies may still wait for an uplink as slow as this: 1 Mbit/s. */
const bytesPerMs = 125;

/**
 * Decides when a writer sends its oldest unordered request again. A peer that lagged may have dropped it, and only
 * peers that have it can end the view of a primary that ignores it.
 */
export class RequestRepeater {
  readonly #firstMs: number;
  readonly #peers: number;
  #waiting: { readonly digest: Digest; readonly backoff: Backoff; dueMs: number } | undefined;

  /** `firstMs`: delay before the first repetition of a small request. */
  constructor(firstMs: number, peers: number) {
    this.#peers = peers;
    this.#firstMs = firstMs;
  }

  get wakeAtMs(): number | undefined {
    return this.#waiting?.dueMs;
  }

  /** Returns the request if it is time to send it again. */
  poll(oldest: Request | undefined, nowMs: number): Request | undefined {
    if (oldest === undefined) this.#waiting = undefined;
    else if (this.#waiting?.digest !== oldest.digest) {
      const firstMs = this.#firstMs + Math.floor((this.#peers * oldest.wire.length) / bytesPerMs);
      const backoff = new Backoff({ firstMs, maxMs: Math.max(firstMs, delayMaxMs) });
      this.#waiting = { digest: oldest.digest, backoff, dueMs: nowMs + backoff.next() };
    }
    if (this.#waiting === undefined || nowMs < this.#waiting.dueMs) return undefined;
    this.#waiting.dueMs = nowMs + this.#waiting.backoff.next();
    return oldest;
  }
}
