import { type Author, assert, limits, type Prng } from "../base/index.ts";

/** A missing item, by name. Items with a lower `rank` are requested first. */
export interface Wanted {
  readonly key: string;
  readonly rank: number;
  /** The peer that named it, and so must have it. */
  readonly hint: Author | undefined;
  /** Returns the time until it is first requested, milliseconds. */
  readonly graceMs?: () => number;
}

/** Items to request from a peer now. */
export interface FetchRequest {
  readonly peer: Author;
  readonly keys: readonly string[];
}

interface Attempt {
  /** Peers asked in the present round. */
  readonly asked: Set<Author>;
  nextAtMs: number;
  attempts: number;
}

const begun = (graceMs: number, nowMs: number): Attempt => ({
  asked: new Set(),
  nextAtMs: graceMs === 0 ? 0 : nowMs + graceMs,
  attempts: 0,
});

/** Time until another peer is asked for the same item, milliseconds. It doubles once all were asked. */
export interface RetryMs {
  readonly first: number;
  readonly longest: number;
}

/**
 * Chooses the peer to ask for each missing record (`dag.md` §10): first the one that named it, then random others, one
 * at a time. The most urgent records come first.
 */
export class Fetcher {
  readonly #random: Prng;
  /** Bound: the missing blocks (256 per cause); those found or given up are removed at the next check. */
  readonly #attempts = new Map<string, Attempt>();

  readonly #retryMs: RetryMs;

  constructor(random: Prng, retryMs: RetryMs) {
    this.#retryMs = retryMs;
    this.#random = random;
  }

  /** Returns the requests that are due. `wanted` lists all missing items: others are forgotten. */
  requests(
    wanted: readonly Wanted[],
    reachable: ReadonlySet<Author>,
    nowMs: number,
  ): readonly FetchRequest[] {
    this.#forgetArrived(wanted);
    const { first, longest } = this.#retryMs;
    const byPeer = new Map<Author, string[]>();
    for (const item of wanted.toSorted((a, b) => a.rank - b.rank)) {
      const attempt = this.#attempts.get(item.key) ?? begun(item.graceMs?.() ?? 0, nowMs);
      this.#attempts.set(item.key, attempt);
      if (attempt.nextAtMs > nowMs) continue;
      const peer = this.#choose(item, attempt, reachable);
      if (peer === undefined) continue;
      assert(reachable.has(peer) && !attempt.asked.has(peer), "reachable peers take turns");
      const keys = byPeer.get(peer) ?? [];
      if (keys.length >= limits.fetchRefsMax) continue;
      byPeer.set(peer, [...keys, item.key]);
      attempt.asked.add(peer);
      // All peers are asked once in quick succession. What none of them has is then requested ever more rarely.
      const rounds = Math.floor(attempt.attempts++ / Math.max(1, reachable.size));
      attempt.nextAtMs = nowMs + Math.min(first * 2 ** rounds, longest);
    }
    assert(this.#attempts.size === wanted.length, "exactly the missing items have attempts");
    return [...byPeer].map(([peer, keys]) => ({ peer, keys }));
  }

  /** When the next request is due, milliseconds; `undefined` if nothing is missing. */
  get nextAtMs(): number | undefined {
    let next: number | undefined;
    for (const { nextAtMs } of this.#attempts.values()) next = Math.min(next ?? nextAtMs, nextAtMs);
    return next;
  }

  #forgetArrived(wanted: readonly Wanted[]): void {
    const keys = new Set(wanted.map((item) => item.key));
    for (const key of this.#attempts.keys()) if (!keys.has(key)) this.#attempts.delete(key);
  }

  #choose(item: Wanted, attempt: Attempt, reachable: ReadonlySet<Author>): Author | undefined {
    if (item.hint !== undefined && reachable.has(item.hint) && !attempt.asked.has(item.hint))
      return item.hint;
    let others = [...reachable].filter((peer) => !attempt.asked.has(peer));
    if (others.length === 0) {
      attempt.asked.clear();
      others = [...reachable];
    }
    return others[this.#random.below(others.length)];
  }
}
