import { type Author, assert } from "../base/index.ts";

/** How long a host waits for the remaining handshakes once it has those of a quorum, milliseconds. */
const graceMs = 1000;

/**
 * Decides when a starting host may sign. Its disk may be an older copy, and any peer may be the only one that has what
 * the host signed since. So it waits for the handshakes of all other writers. Once it has enough to form a quorum, it
 * waits only briefly for the rest, which may be down.
 */
export class StartupHandshakes {
  readonly #others: number;
  readonly #needed: number;
  /** Peers that have completed the handshake. Bound: the other writers. */
  readonly #peers = new Set<Author>();
  #deadlineMs = Number.POSITIVE_INFINITY;
  #isOver = false;

  /** `quorum`: number of writers, this one included, that are needed to order anything. */
  constructor(writers: number, quorum: number) {
    assert(quorum > 0 && quorum <= writers, "a quorum is a subset of the writers");
    this.#others = writers - 1;
    this.#needed = quorum - 1;
  }

  onHandshake(peer: Author): void {
    if (!this.#isOver) this.#peers.add(peer);
    assert(this.#peers.size <= this.#others, "only other writers send handshakes");
  }

  /** Whether the wait is over. `monotonicMs`: the time by a clock that never goes back. */
  isOver(monotonicMs: number): boolean {
    if (this.#isOver) return true;
    if (this.#peers.size >= this.#needed)
      this.#deadlineMs = Math.min(this.#deadlineMs, monotonicMs + graceMs);
    this.#isOver = this.#peers.size === this.#others || monotonicMs >= this.#deadlineMs;
    return this.#isOver;
  }

  /** When to call {@link isOver} again; infinity if only a handshake can end the wait. */
  get wakeAtMs(): number {
    return this.#isOver ? Number.POSITIVE_INFINITY : this.#deadlineMs;
  }
}
