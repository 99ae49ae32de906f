import { type Author, assert, defined, KeyedRateLimiter } from "../base/index.ts";
import { StallTimer } from "../consensus/index.ts";

/** Time without a batch until this host requests a peer's inventory, and between two such requests, milliseconds. */
const stalledMs = 1000;
/** Rate limit on the inventories that this host sends to each peer. */
const responseRate = { everyMs: 500, burst: 2 };
assert(responseRate.everyMs <= stalledMs, "requests stay within the peers' rate limit");

/**
 * Anti-entropy among writers (`dag.md` §10). A host fetches the records that others reference. But a Byzantine writer
 * can send a decisive record that nothing else references to a single honest host. The other hosts never learn of it,
 * and stall. A stalled host therefore requests its peers' inventories round-robin, so that whatever one honest host has
 * reaches all.
 */
export class AntiEntropy {
  readonly #stall = new StallTimer();
  readonly #responseLimiter = new KeyedRateLimiter<Author>(responseRate);
  #lastRequestMs = Number.NEGATIVE_INFINITY;
  #lastPeer: Author | undefined;
  /** Peer → its outstanding requests. Bound: one counter per writer. */
  readonly #outstanding = new Map<Author, number>();

  /** Returns the peer to send a request to now, if any. Called after every input. */
  next(
    state: {
      readonly lastCommit: number;
      readonly isWanted: boolean;
      readonly reachable: ReadonlySet<Author>;
    },
    atMs: number,
  ): Author | undefined {
    this.#stall.observe(state, atMs);
    if (this.#dueMs(atMs) > atMs) return undefined;
    // Also set if no peer is reachable; otherwise this host would wake up in a busy loop.
    this.#lastRequestMs = atMs;
    assert(this.#dueMs(atMs) > atMs, "the next request is due later");
    if (state.reachable.size === 0) return undefined;
    const peers = [...state.reachable].sort((a, b) => a - b);
    const last = this.#lastPeer ?? -1;
    this.#lastPeer = peers.find((peer) => peer > last) ?? defined(peers[0], "a reachable peer");
    this.#outstanding.set(this.#lastPeer, (this.#outstanding.get(this.#lastPeer) ?? 0) + 1);
    return this.#lastPeer;
  }

  #dueMs(atMs: number): number {
    const { sinceMs } = this.#stall;
    if (sinceMs === undefined) return Number.POSITIVE_INFINITY;
    return Math.max(sinceMs, Math.min(this.#lastRequestMs, atMs)) + stalledMs;
  }

  /** When to call {@link next} again; infinite while nothing waits to be ordered. */
  wakeAtMs(atMs: number): number {
    return this.#dueMs(atMs);
  }

  /** Records a response. Returns whether a request to `peer` was outstanding. */
  onResponse(peer: Author): boolean {
    const outstanding = this.#outstanding.get(peer) ?? 0;
    this.#outstanding.set(peer, Math.max(0, outstanding - 1));
    return outstanding > 0;
  }

  forget(peer: Author): void {
    this.#outstanding.delete(peer);
  }

  /** Whether the rate limit allows sending `peer` another inventory now. If so, it counts as sent. */
  mayRespond(peer: Author, atMs: number): boolean {
    return this.#responseLimiter.take(peer, atMs);
  }
}
