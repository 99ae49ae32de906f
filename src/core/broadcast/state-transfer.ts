import { type Author, assert, defined, limits, type Prng } from "../base/index.ts";
import { RequestWindows } from "./request-windows.ts";

/** How soon an algorithm requests missing batches. */
interface CatchUpPolicy {
  /** Time after which even a small lag leads to a request, milliseconds. */
  readonly timeoutMs: number;
  /** Least time that a peer has to respond before another one is tried, milliseconds. */
  readonly responseTimeoutMs: number;
  /** Whether an honest peer may claim batches that it cannot send yet. Then no request counts as useless. */
  readonly isForgiving: boolean;
  /** Most unanswered requests to a peer. An algorithm that sets it must pass every response to `settleRequest`. */
  readonly windowSize?: number;
}

const defaultPolicy: CatchUpPolicy = {
  timeoutMs: 500,
  responseTimeoutMs: 3000,
  isForgiving: false,
  windowSize: 1,
};
/** Lag, in batches, up to which live messages are expected to close the gap. */
const smallLagBatches = 30;
assert(smallLagBatches < limits.commitLagMax, "a host requests batches before it drops messages");
/** Useless requests in a row after which a peer's claim to be ahead is ignored. */
const strikesMax = 3;
/** For how many timeouts other peers are preferred after a useless request. A faulty peer can cause such requests to honest ones. */
const avoidedTimeouts = 3;
/** If the lag is large, a response that takes longer than this, milliseconds, and has few batches counts as useless. */
const slowResponseMs = 1000;
/** Minimum time until the next wake-up, milliseconds. */
const minWaitMs = 50;

interface OpenRequest {
  readonly peer: Author;
  readonly after: number;
  readonly sentMs: number;
  readonly untilMs: number;
  /** Whether this host was far behind when it sent the request. */
  readonly isFar: boolean;
  /** Whether the peer claimed to have more. */
  readonly isClaimed: boolean;
}

/**
 * Catch-up: decides when a lagging writer requests certified batches, and from which peer (`dag.md` §11). A batch that
 * f+1 writers endorse exists. A single peer that claims to be ahead in its hello is believed until a few requests to it
 * were useless. These strikes outlive its links, so a Byzantine peer costs {@link strikesMax} requests in the life of
 * this process, however often it reconnects. With `isForgiving` there are no strikes: every request goes to a random
 * peer that claims to be ahead.
 */
export class StateTransfer {
  readonly #random: Prng;
  /** Peer → index of its last batch, as it claims. Bound: one per writer; a lost link removes it. */
  readonly #hints = new Map<Author, number>();
  /** Peer → useless requests for what it claimed. Bound: one per writer; a useful response removes it. */
  readonly #strikes = new Map<Author, number>();
  /** Peer → until when others are preferred. Bound: one per writer. */
  readonly #avoidedUntilMs = new Map<Author, number>();
  #laggingSinceMs: number | undefined;
  #inFlight: OpenRequest | undefined;
  /**
   * Peer → its outstanding requests. Timed-out ones count too, since a slow peer is not at fault. Bound: one per
   * writer; responses and lost links remove it.
   */
  readonly #outstanding = new Map<Author, number>();

  readonly #windows: RequestWindows;
  readonly #policy: CatchUpPolicy;
  readonly #f: number;

  /** The response timeout grows if more than `f` peers are slow. */
  constructor(random: Prng, policy: CatchUpPolicy = defaultPolicy, f: number = Infinity) {
    this.#f = f;
    this.#policy = policy;
    this.#windows = new RequestWindows({
      size: policy.windowSize ?? Infinity,
      timeoutMs: policy.responseTimeoutMs,
    });
    this.#random = random;
  }

  /** Notes the index of the last batch that a peer claims to have. */
  hint(peer: Author, lastIndex: number): void {
    this.#hints.set(peer, lastIndex);
  }

  /** Peers that claim to be beyond `lastIndex` and are believed. */
  #ahead(lastIndex: number): Author[] {
    const peers: Author[] = [];
    for (const [peer, hint] of this.#hints)
      if (hint > lastIndex && this.#strikesOf(peer) < strikesMax) peers.push(peer);
    return peers;
  }

  #strikesOf(peer: Author): number {
    return this.#strikes.get(peer) ?? 0;
  }

  /** Whether a peer that is believed claims to be more than {@link smallLagBatches} batches ahead. */
  isFarBehind(lastIndex: number): boolean {
    return this.#ahead(lastIndex + smallLagBatches).length > 0;
  }

  /** The number of peers that have reported their progress, and are not that far ahead. */
  peersNear(lastIndex: number): number {
    return [...this.#hints.values()].filter((hint) => hint <= lastIndex + smallLagBatches).length;
  }

  forget(peer: Author): void {
    this.#hints.delete(peer);
    this.#windows.forget(peer);
    this.#outstanding.delete(peer);
    if (this.#inFlight?.peer === peer) this.#strike();
  }

  /** Records a response. Returns whether a request to `peer` was outstanding. */
  settleRequest(peer: Author): boolean {
    const outstanding = this.#outstanding.get(peer) ?? 0;
    if (outstanding <= 1) this.#outstanding.delete(peer);
    else this.#outstanding.set(peer, outstanding - 1);
    this.#windows.onResponse(peer);
    return outstanding > 0;
  }

  /** Evaluates a response from `peer`, now that this host is at `lastIndex`. One without progress is a strike. */
  onResponse(peer: Author, lastIndex: number, nowMs?: number): void {
    const request = this.#inFlight;
    if (request?.peer !== peer) return;
    assert(lastIndex >= request.after, "the order never becomes shorter");
    const isSlow = nowMs !== undefined && nowMs > request.sentMs + slowResponseMs;
    const isTrickle = isSlow && request.isFar && lastIndex <= request.after + smallLagBatches;
    if (lastIndex <= request.after || isTrickle) return this.#strike();
    this.#inFlight = undefined;
    this.#strikes.delete(peer);
    this.#avoidedUntilMs.delete(peer);
  }

  /** Ends the request in flight as useless. */
  #strike(): void {
    const { peer, isClaimed, sentMs, untilMs } = defined(this.#inFlight, "the request in flight");
    this.#inFlight = undefined;
    if (this.#policy.isForgiving) return;
    this.#avoidedUntilMs.set(peer, untilMs + avoidedTimeouts * (untilMs - sentMs));
    if (isClaimed) this.#strikes.set(peer, this.#strikesOf(peer) + 1);
  }

  /** Returns the peer to send a request to now, if any. */
  next(
    state: {
      readonly lastIndex: number;
      readonly endorsedIndex: number;
      readonly reachable: ReadonlySet<Author>;
    },
    nowMs: number,
  ): Author | undefined {
    this.#windows.advance(nowMs);
    if (this.#inFlight !== undefined && nowMs >= this.#inFlight.untilMs) this.#strike();
    assert(
      this.#inFlight === undefined || this.#outstanding.has(this.#inFlight.peer),
      "the request in flight is outstanding",
    );
    const { lastIndex, endorsedIndex, reachable } = state;
    const claimants = this.#ahead(lastIndex);
    if (endorsedIndex <= lastIndex && claimants.length === 0) {
      this.#laggingSinceMs = undefined;
      return undefined;
    }
    this.#laggingSinceMs ??= nowMs;
    if (this.#inFlight !== undefined) return undefined;
    const isFar = endorsedIndex > lastIndex + smallLagBatches || this.isFarBehind(lastIndex);
    const isUrgent = isFar || nowMs >= this.#laggingSinceMs + this.#policy.timeoutMs;
    // Without an endorsed batch ahead, only the peers that claim to be ahead can have more.
    const candidates = endorsedIndex > lastIndex ? [...reachable] : claimants;
    const peer = this.#choose(
      candidates.filter(
        (candidate) => reachable.has(candidate) && this.#windows.stateOf(candidate) === "open",
      ),
      nowMs,
    );
    if (!isUrgent || peer === undefined) return undefined;
    this.#inFlight = {
      peer,
      after: lastIndex,
      sentMs: nowMs,
      untilMs: nowMs + this.#responseTimeoutMs(isFar),
      isFar,
      isClaimed: claimants.includes(peer),
    };
    this.#outstanding.set(peer, (this.#outstanding.get(peer) ?? 0) + 1);
    this.#windows.onRequest(peer);
    return peer;
  }

  /** On a slow line, a second request for many batches would only delay the first. */
  #responseTimeoutMs(isFar: boolean): number {
    return isFar ? this.#windows.sharedTimeoutMs(this.#f) : this.#policy.responseTimeoutMs;
  }

  /** Picks a random peer that is not avoided, or else the one that failed longest ago. */
  #choose(peers: readonly Author[], nowMs: number): Author | undefined {
    const freeAtMs = (peer: Author): number => Math.max(nowMs, this.#avoidedUntilMs.get(peer) ?? 0);
    const earliestMs = Math.min(...peers.map(freeAtMs));
    const best = peers.filter((peer) => freeAtMs(peer) === earliestMs);
    assert(best.length > 0 || peers.length === 0, "one of the peers is free first");
    return best[this.#random.below(Math.max(1, best.length))];
  }

  /** When to call {@link next} again; `undefined` while this host does not lag. */
  wakeAtMs(nowMs: number): number | undefined {
    if (this.#laggingSinceMs === undefined) return undefined;
    // Never in the past: with no peer to contact, the loop would spin.
    return Math.max(
      nowMs + minWaitMs,
      this.#inFlight?.untilMs ?? this.#laggingSinceMs + this.#policy.timeoutMs,
    );
  }
}
