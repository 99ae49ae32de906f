import { Backoff } from "../base/index.ts";

/** Least time between two hints that are followed, milliseconds. It doubles until the host advances. */
const gapMs = { firstMs: 250, maxMs: 60_000 };

/** Limits how often unverified signs of a lag start visits. */
export class Hints {
  readonly #gap = new Backoff(gapMs);
  #isPending = false;
  #nextMs = 0;

  /** When the pending hint may be followed. */
  get dueMs(): number {
    return this.#isPending ? this.#nextMs : Number.POSITIVE_INFINITY;
  }

  add(): void {
    this.#isPending = true;
  }

  /** Returns whether a hint is due, and then counts it as followed. */
  take(nowMs: number): boolean {
    if (nowMs < this.dueMs) return false;
    this.#isPending = false;
    this.#nextMs = nowMs + this.#gap.next();
    return true;
  }

  onAdvanced(nowMs: number): void {
    this.#gap.reset();
    this.#nextMs = Math.min(this.#nextMs, nowMs + gapMs.firstMs);
  }
}
