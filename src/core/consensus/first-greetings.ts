import { type Author, assert } from "../base/index.ts";

/** How long a host waits for the last greetings once it has those of a quorum, milliseconds. */
const lateMs = 1000;

/**
 * Tells a host that starts when it may sign. Its disk may be an older copy, and any peer may be the only one that has what
 * the host signed since. So it waits until all others have greeted it. For those that are down it waits a moment, once it
 * has met as many as it needs to order anything.
 */
export class FirstGreetings {
  readonly #others: number;
  readonly #needed: number;
  /** Bound: one for each other writer. */
  readonly #met = new Set<Author>();
  #endMs = Number.POSITIVE_INFINITY;
  #isOver = false;

  /** `quorum`: number of writers, this one included, that order something together. */
  constructor(writers: number, quorum: number) {
    assert(quorum > 0 && quorum <= writers, "a quorum is a part of the writers");
    this.#others = writers - 1;
    this.#needed = quorum - 1;
  }

  hear(peer: Author): void {
    if (!this.#isOver) this.#met.add(peer);
    assert(this.#met.size <= this.#others, "only other writers greet");
  }

  /** Whether the host need not wait any longer. `paceMs`: the time by a clock that never goes back. */
  isOver(paceMs: number): boolean {
    if (this.#isOver) return true;
    if (this.#met.size >= this.#needed) this.#endMs = Math.min(this.#endMs, paceMs + lateMs);
    this.#isOver = this.#met.size === this.#others || paceMs >= this.#endMs;
    return this.#isOver;
  }

  /** When to look again; infinity if only a greeting can end the wait. */
  get wakeAtMs(): number {
    return this.#isOver ? Number.POSITIVE_INFINITY : this.#endMs;
  }
}
