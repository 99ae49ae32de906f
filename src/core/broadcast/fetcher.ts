import { type Author, assert, limits, type Prng } from "../base/index.ts";
import type { RequestWindows } from "./request-windows.ts";

/** A missing item, by name. Items with a lower `rank` are requested first. */
export interface MissingItem {
  readonly key: string;
  readonly rank: number;
  /** The peer that referenced it, and so must have it. */
  readonly hint: Author | undefined;
  /** Returns all peers that claim to have it. */
  readonly claimants?: () => Iterable<Author>;
  /** Returns the time until it is first requested, milliseconds. */
  readonly graceMs?: () => number;
}

/** Items to request from a peer now. */
export interface FetchRequest {
  readonly peer: Author;
  readonly keys: readonly string[];
}

interface Attempt {
  /** Peers that were tried in the current pass. */
  readonly tried: Set<Author>;
  /** Peers whose claim has ended a backoff. */
  readonly believed: Set<Author>;
  nextAtMs: number;
  attempts: number;
}

const newAttempt = (graceMs: number, nowMs: number): Attempt => ({
  tried: new Set(),
  believed: new Set(),
  nextAtMs: graceMs === 0 ? 0 : nowMs + graceMs,
  attempts: 0,
});

/** Time until the same item is requested from another peer, milliseconds. It doubles once all peers were tried. */
export interface RetryMs {
  readonly first: number;
  readonly longest: number;
}

/**
 * The block synchroniser's choice of peers (`dag.md` §10). It requests each missing record first from the peer that
 * referenced it, then from random others, one at a time. The most urgent records come first.
 */
export class Fetcher {
  readonly #random: Prng;
  /**
   * Bound: the missing records (512 per charged writer). Those that arrived or were given up are removed on the next
   * call.
   */
  readonly #attempts = new Map<string, Attempt>();

  readonly #retryMs: RetryMs;
  readonly #windowOf: RequestWindows["stateOf"];

  constructor(random: Prng, retryMs: RetryMs, windowOf: RequestWindows["stateOf"] = () => "open") {
    this.#windowOf = windowOf;
    this.#retryMs = retryMs;
    this.#random = random;
  }

  /** Returns the requests that are due. `missing` lists all missing items; any others are forgotten. */
  requests(
    missing: readonly MissingItem[],
    reachable: ReadonlySet<Author>,
    nowMs: number,
  ): readonly FetchRequest[] {
    this.#forgetArrived(missing);
    const { first, longest } = this.#retryMs;
    const byPeer = new Map<Author, string[]>();
    for (const item of missing.toSorted((a, b) => a.rank - b.rank)) {
      const attempt = this.#attempts.get(item.key) ?? newAttempt(item.graceMs?.() ?? 0, nowMs);
      this.#attempts.set(item.key, attempt);
      const hint = this.#endBackoff(item, attempt, reachable) ?? item.hint;
      if (attempt.nextAtMs > nowMs) continue;
      const peer = this.#choose(hint, attempt, reachable);
      if (peer === undefined) continue;
      assert(
        reachable.has(peer) && !attempt.tried.has(peer),
        "each reachable peer is tried once per pass",
      );
      const keys = byPeer.get(peer) ?? [];
      if (keys.length >= limits.fetchRefsMax) continue;
      byPeer.set(peer, [...keys, item.key]);
      attempt.tried.add(peer);
      // Every peer is tried once in quick succession. An item that none of them has is then retried with backoff.
      const passes = Math.floor(attempt.attempts++ / Math.max(1, reachable.size));
      attempt.nextAtMs = nowMs + Math.min(first * 2 ** passes, longest);
    }
    assert(this.#attempts.size === missing.length, "exactly the missing items have attempts");
    return [...byPeer].map(([peer, keys]) => ({ peer, keys }));
  }

  /** When the next request is due, milliseconds; `undefined` if nothing is missing. */
  get nextAtMs(): number | undefined {
    let next: number | undefined;
    for (const { nextAtMs } of this.#attempts.values()) next = Math.min(next ?? nextAtMs, nextAtMs);
    return next;
  }

  /**
   * Starts again, once for each claimant, and returns it. A faulty peer can name an item long before it releases it, and
   * that backoff must not apply once an honest peer has the item.
   */
  #endBackoff(
    item: MissingItem,
    attempt: Attempt,
    reachable: ReadonlySet<Author>,
  ): Author | undefined {
    if (attempt.attempts <= reachable.size) return undefined;
    const claimant = [...(item.claimants?.() ?? [])].find(
      (peer) => reachable.has(peer) && !attempt.believed.has(peer),
    );
    if (claimant === undefined) return undefined;
    attempt.believed.add(claimant);
    attempt.tried.clear();
    [attempt.attempts, attempt.nextAtMs] = [0, 0];
    return claimant;
  }

  #forgetArrived(missing: readonly MissingItem[]): void {
    const keys = new Set(missing.map((item) => item.key));
    for (const key of this.#attempts.keys()) if (!keys.has(key)) this.#attempts.delete(key);
  }

  /** A pass waits for a full window, so that requests for invented items cannot keep an item from its only holder. */
  #choose(
    hint: Author | undefined,
    { tried }: Attempt,
    reachable: ReadonlySet<Author>,
  ): Author | undefined {
    const isCandidate = (peer: Author): boolean =>
      !tried.has(peer) && this.#windowOf(peer) === "open";
    if (hint !== undefined && reachable.has(hint) && isCandidate(hint)) return hint;
    const peers = [...reachable];
    if (peers.every((peer) => tried.has(peer) || this.#windowOf(peer) === "overdue")) tried.clear();
    const others = peers.filter(isCandidate);
    return others[this.#random.below(others.length)];
  }
}
