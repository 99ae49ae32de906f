import { type Author, assert, defined, limits, type Prng } from "../base/index.ts";

/** How soon an algorithm wants missing batches. */
interface Pace {
  /** Time after which even a small lag leads to a request, milliseconds. */
  readonly timeoutMs: number;
  /** Time that a peer has to answer before another one is asked, milliseconds. */
  readonly answerMs: number;
  /** Whether an honest peer may claim batches that it cannot send yet. Then no request counts as useless. */
  readonly isForgiving: boolean;
}

const usualPace: Pace = { timeoutMs: 500, answerMs: 3000, isForgiving: false };
/** Lag, in batches, up to which live messages are expected to close the gap. */
const patientBatches = 30;
assert(patientBatches < limits.commitLagMax, "a host requests batches before it drops messages");
/** Useless requests in a row after which a peer's claim to be ahead is ignored. */
const strikesMax = 3;
/**
 * An answer that takes longer than this, milliseconds, and brings only a few batches is useless if the lag is large.
 */
const promptMs = 1000;
/** Least time until the next wake-up, milliseconds. */
const leastWaitMs = 50;

interface Asked {
  readonly peer: Author;
  readonly after: number;
  readonly untilMs: number;
  /** Whether this host was far behind when it asked. */
  readonly isFar: boolean;
}

/**
 * Decides when a writer that lags requests certified batches, and from which peer (`dag.md` §11). A batch that f+1 writers
 * endorse exists. A single peer that claims to be ahead in its hello is believed until a few requests to it were useless. These
 * strikes outlive its links, so a liar costs {@link strikesMax} requests in the life of this process, however often it
 * reconnects. With a forgiving pace there are no strikes: every request goes to a random peer that claims to be ahead.
 */
export class StateTransfer {
  readonly #random: Prng;
  /** Peer → index of its last batch, as it claims. Bound: one per writer; a lost link removes it. */
  readonly #hints = new Map<Author, number>();
  /** Peer → useless requests since its last useful answer. Bound: one per writer; a useful answer removes it. */
  readonly #strikes = new Map<Author, number>();
  #laggingSinceMs: number | undefined;
  #asked: Asked | undefined;
  /**
   * Peer → answers that it owes. Late ones count too, since a slow peer is not at fault. Bound: one per writer; answers
   * and lost links remove it.
   */
  readonly #owed = new Map<Author, number>();

  readonly #pace: Pace;

  constructor(random: Prng, pace: Pace = usualPace) {
    this.#pace = pace;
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

  /** Whether a peer that is believed claims to be more than {@link patientBatches} batches ahead. */
  isFarBehind(lastIndex: number): boolean {
    return this.#ahead(lastIndex + patientBatches).length > 0;
  }

  forget(peer: Author): void {
    this.#hints.delete(peer);
    this.#owed.delete(peer);
    if (this.#asked?.peer === peer) this.#strike();
  }

  /** Whether `peer` owes an answer. If so, one is settled. */
  takeOwed(peer: Author): boolean {
    const owed = this.#owed.get(peer) ?? 0;
    if (owed <= 1) this.#owed.delete(peer);
    else this.#owed.set(peer, owed - 1);
    return owed > 0;
  }

  /** Judges an answer that `peer` owed, now that this host is at `lastIndex`. One without progress is a strike. */
  answered(peer: Author, lastIndex: number, nowMs?: number): void {
    const asked = this.#asked;
    if (asked?.peer !== peer) return;
    assert(lastIndex >= asked.after, "the order never becomes shorter");
    const isSlow = nowMs !== undefined && nowMs > asked.untilMs - this.#pace.answerMs + promptMs;
    const isDrip = isSlow && asked.isFar && lastIndex <= asked.after + patientBatches;
    if (lastIndex <= asked.after || isDrip) return this.#strike();
    this.#asked = undefined;
    this.#strikes.delete(peer);
  }

  /** Ends the request in flight as useless. */
  #strike(): void {
    const { peer } = defined(this.#asked, "the request in flight");
    this.#asked = undefined;
    if (!this.#pace.isForgiving) this.#strikes.set(peer, this.#strikesOf(peer) + 1);
  }

  /** Returns the peer to ask now, if any. */
  next(
    state: {
      readonly lastIndex: number;
      readonly endorsedIndex: number;
      readonly reachable: ReadonlySet<Author>;
    },
    nowMs: number,
  ): Author | undefined {
    if (this.#asked !== undefined && nowMs >= this.#asked.untilMs) this.#strike();
    assert(
      this.#asked === undefined || this.#owed.has(this.#asked.peer),
      "the request in flight is owed an answer",
    );
    const { lastIndex, endorsedIndex, reachable } = state;
    const claiming = this.#ahead(lastIndex);
    if (endorsedIndex <= lastIndex && claiming.length === 0) {
      this.#laggingSinceMs = undefined;
      return undefined;
    }
    this.#laggingSinceMs ??= nowMs;
    if (this.#asked !== undefined) return undefined;
    const isFar = endorsedIndex > lastIndex + patientBatches || this.isFarBehind(lastIndex);
    const isUrgent = isFar || nowMs >= this.#laggingSinceMs + this.#pace.timeoutMs;
    // If only some peers claim to be ahead, nobody else can have more.
    const able = endorsedIndex > lastIndex ? [...reachable] : claiming;
    const peer = this.#choose(able.filter((one) => reachable.has(one)));
    if (!isUrgent || peer === undefined) return undefined;
    this.#asked = { peer, after: lastIndex, untilMs: nowMs + this.#pace.answerMs, isFar };
    this.#owed.set(peer, (this.#owed.get(peer) ?? 0) + 1);
    return peer;
  }

  /** Picks one of the peers with the fewest strikes at random. */
  #choose(peers: readonly Author[]): Author | undefined {
    const least = Math.min(...peers.map((peer) => this.#strikesOf(peer)));
    const best = peers.filter((peer) => this.#strikesOf(peer) === least);
    assert(best.length > 0 || peers.length === 0, "one of the peers has the fewest strikes");
    return best[this.#random.below(Math.max(1, best.length))];
  }

  /** When to call {@link next} again; `undefined` while this host does not lag. */
  wakeAtMs(nowMs: number): number | undefined {
    if (this.#laggingSinceMs === undefined) return undefined;
    // Never in the past: with nobody to ask, the loop would spin.
    return Math.max(
      nowMs + leastWaitMs,
      this.#asked?.untilMs ?? this.#laggingSinceMs + this.#pace.timeoutMs,
    );
  }
}
