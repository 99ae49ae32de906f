import { Allowance, type Author, assert, defined } from "../base/index.ts";
import { Stall } from "../consensus/index.ts";

/** Time without a batch until a peer is asked for its inventory, and between two such questions, milliseconds. */
const stalledMs = 1000;
/** How often each peer may have an inventory of this host. */
const answers = { everyMs: 500, atOnce: 2 };
assert(answers.everyMs <= stalledMs, "a stalled host asks no more often than peers answer");

/**
 * Anti-entropy among writers (`dag.md` §10). A host fetches the records that others name. But a cheater can show one honest
 * host alone a record that decides something, and that nothing else names. The other hosts never learn of it and stall. A
 * stalled host therefore asks its peers in turn for their inventories, so that whatever one honest host has reaches all.
 */
export class AntiEntropy {
  readonly #stall = new Stall();
  readonly #answers = new Allowance<Author>(answers);
  #askedMs = Number.NEGATIVE_INFINITY;
  #asked: Author | undefined;
  /** Peers that owe an answer. Bound: the writers; an answer or a lost link removes one. */
  readonly #owed = new Set<Author>();

  /** Returns the peer to ask now, if any. Called after every input. */
  next(
    state: {
      readonly lastCommit: number;
      readonly isWanted: boolean;
      readonly reachable: ReadonlySet<Author>;
    },
    atMs: number,
  ): Author | undefined {
    this.#stall.see(state, atMs);
    if (this.#dueMs(atMs) > atMs) return undefined;
    // Also if no peer is reachable, else this host would wake without a pause.
    this.#askedMs = atMs;
    assert(this.#dueMs(atMs) > atMs, "the next question is due later");
    if (state.reachable.size === 0) return undefined;
    const peers = [...state.reachable].sort((a, b) => a - b);
    const last = this.#asked ?? -1;
    this.#asked = peers.find((peer) => peer > last) ?? defined(peers[0], "a reachable peer");
    this.#owed.add(this.#asked);
    return this.#asked;
  }

  #dueMs(atMs: number): number {
    const { sinceMs } = this.#stall;
    if (sinceMs === undefined) return Number.POSITIVE_INFINITY;
    return Math.max(sinceMs, Math.min(this.#askedMs, atMs)) + stalledMs;
  }

  /** When to call {@link next} again; infinite while nothing waits to be ordered. */
  wakeAtMs(atMs: number): number {
    return this.#dueMs(atMs);
  }

  /** Whether `peer` owed an answer. It is settled now. */
  answered(peer: Author): boolean {
    return this.#owed.delete(peer);
  }

  forget(peer: Author): void {
    this.#owed.delete(peer);
  }

  /** Whether `peer` may have another inventory now. If so, it counts as sent. */
  mayTell(peer: Author, atMs: number): boolean {
    return this.#answers.take(peer, atMs);
  }
}
