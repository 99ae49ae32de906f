import { type Author, assert, limits } from "../base/index.ts";

/** Number of rounds for which the clock remembers when they had their quorum. */
const completeKept = 256;
assert(completeKept > limits.gcRounds, "lateness is known for the rounds above the horizon");

/** The round clock: a round begins when a parent quorum of distinct authors has blocks in the one before. */
export class RoundClock {
  readonly #quorum: number;
  #round = 1;
  /** Bound: the current round and those above it in the graph; a complete round removes those up to it. */
  #authors = new Map<number, Set<Author>>();
  #advancedAtMs = 0;
  /** Round → when it had its quorum. Bound: `completeKept` (256) rounds; a jump leaves at most 256 old entries. */
  readonly #completeAtMs = new Map<number, number>();

  constructor(quorum: number) {
    assert(quorum >= 1, "a quorum has members");
    this.#quorum = quorum;
  }

  /** The round to propose in. */
  get round(): number {
    return this.#round;
  }

  get advancedAtMs(): number {
    return this.#advancedAtMs;
  }

  observe(round: number, author: Author, nowMs: number): void {
    if (round < this.#round) return;
    const authors = this.#authors.get(round) ?? new Set<Author>();
    authors.add(author);
    this.#authors.set(round, authors);
    if (authors.size < this.#quorum) return;
    assert(authors.size === this.#quorum, "a round begins with the last author of a quorum");
    this.#round = round + 1;
    this.#advancedAtMs = nowMs;
    this.#completeAtMs.set(round, nowMs);
    this.#completeAtMs.delete(round - completeKept);
    for (const past of this.#authors.keys()) if (past <= round) this.#authors.delete(past);
  }

  /**
   * Milliseconds since a round had its quorum; 0 if it has none yet, or if it is more than {@link completeKept} rounds
   * old.
   */
  lateness(round: number, nowMs: number): number {
    return Math.max(0, nowMs - (this.#completeAtMs.get(round) ?? nowMs));
  }

  /** Whether a writer has a block in the current round or a later one. Every writer joins a round that has begun. */
  get isBegun(): boolean {
    return this.#authors.size > 0;
  }
}

/**
 * For how many rounds a leader is not awaited after it caused a leader timeout. On full links, a lost packet can make any
 * leader miss one, so the backoff starts lower there.
 */
const backoffRounds = { minOnFullLinks: 8, min: 256, max: 8192 };

/**
 * Exponential backoff for leaders that skip rounds. Without it, an otherwise punctual writer that skips a round now and
 * then would cost every writer a full leader timeout each time. Every further miss doubles the number of rounds for
 * which the author is not awaited. That number halves for every such span in which the author is awaited and delivers.
 */
class LeaderBackoff {
  /** Bound: one per writer. */
  readonly #penalties = new Map<Author, { readonly rounds: number; readonly endRound: number }>();

  missed(author: Author, round: number, roundsMin: number): void {
    const last = this.#penalties.get(author);
    if (last !== undefined && round < last.endRound) return;
    // A short backoff must not wear off quickly, or a writer could miss rounds at that rate forever.
    const span = Math.max(last?.rounds ?? 0, backoffRounds.min);
    const halvings = last === undefined ? 0 : Math.floor((round - last.endRound) / span);
    const rounds = last === undefined ? 0 : (2 * last.rounds) / 2 ** halvings;
    const duration = Math.max(roundsMin, Math.min(Math.round(rounds), backoffRounds.max));
    this.#penalties.set(author, { rounds: duration, endRound: round + duration });
  }

  /** Authors that are not awaited in `round`, those with the longest backoff first. */
  at(round: number): Author[] {
    const penalties = [...this.#penalties].filter(([, { endRound }]) => round < endRound);
    return penalties.sort(([, a], [, b]) => b.rounds - a.rounds).map(([author]) => author);
  }
}

/** Weight of the newest block in the moving average of a writer's lateness. */
const newestWeight = 1 / 8;
/** Cap on the lateness of one block, milliseconds. */
const latenessMaxMs = 1000;
/** A writer is too late to wait for beyond this multiple of the others' lateness, plus a few milliseconds. */
const latenessFactor = 4;
const latenessSlackMs = 40;

/**
 * Chooses the leaders that this host does not wait for. In order of preference: those proven to be Byzantine, the
 * unreachable ones (the longest absent first), those that skipped a round in which they were awaited, those that this
 * host considers dead or suspects, and those whose blocks arrive much later after their round's quorum than the
 * others'. It leaves out at most `ignoredMax` writers, unless more are proven to be Byzantine. That bound keeps
 * liveness: once the network is stable, all correct hosts await some common leader. If `ignoredMax` writers are
 * convicted, all others are awaited.
 */
export class LeaderWaitPolicy {
  readonly #ignoredMax: number;
  /** Index, by ascending lateness, of the slowest writer that can never count as too late. */
  readonly #baselineIndex: number;
  /** Unreachable authors, the longest absent first. Bound: the writers; one that returns is removed. */
  #absent: Author[] = [];
  /** Writers that this host believes to have failed, the likeliest first. Bound: the writers. */
  #suspected: readonly Author[] = [];
  /** Moving average of each writer's lateness. Bound: one per writer. */
  readonly #lateMs = new Map<Author, number>();
  readonly #backoff = new LeaderBackoff();
  /** Bound: the writers. */
  #convicted: ReadonlySet<Author> = new Set();
  /** Bound: the writers; computed for each round. */
  #ignored: ReadonlySet<Author> | undefined;
  /** The round for which {@link #ignored} was computed. */
  #ignoredIn = 0;

  /** `n` counts this host; `ignoredMax` bounds the writers that are left out. */
  constructor(n: number, ignoredMax: number) {
    assert(ignoredMax >= 0 && ignoredMax < n, "some writer is always awaited");
    this.#ignoredMax = ignoredMax;
    this.#baselineIndex = n - 2 - ignoredMax;
  }

  update(reachable: ReadonlySet<Author>, others: readonly Author[]): void {
    this.#ignored = undefined;
    this.#absent = this.#absent.filter((author) => !reachable.has(author));
    for (const author of others) {
      if (!reachable.has(author) && !this.#absent.includes(author)) this.#absent.push(author);
    }
    for (const author of others) if (!this.#lateMs.has(author)) this.#lateMs.set(author, 0);
    assert(this.#absent.length <= others.length, "every other writer is absent once at most");
    assert(this.#lateMs.size === others.length, "the lateness of every other writer is known");
  }

  convict(authors: ReadonlySet<Author>): void {
    this.#ignored = undefined;
    this.#convicted = authors;
  }

  /** Sets the writers that this host believes to have failed, the likeliest first. */
  suspect(authors: readonly Author[]): void {
    this.#ignored = undefined;
    this.#suspected = authors;
  }

  /** Records that a block of `author` arrived `lateMs` after its round had a quorum. */
  onBlock(author: Author, lateMs: number): void {
    assert(lateMs >= 0, "no block is late by a negative time");
    const before = this.#lateMs.get(author);
    if (before === undefined) return;
    this.#ignored = undefined;
    const after = before + newestWeight * (Math.min(lateMs, latenessMaxMs) - before);
    assert(after >= 0 && after <= latenessMaxMs, "an average is in the range of its values");
    this.#lateMs.set(author, after);
  }

  /** Records that an awaited leader had no block in `round` when the leader timeout expired. */
  missed(
    author: Author,
    round: number,
    { areLinksFull = false }: { readonly areLinksFull?: boolean } = {},
  ): void {
    this.#ignored = undefined;
    this.#backoff.missed(
      author,
      round,
      areLinksFull ? backoffRounds.minOnFullLinks : backoffRounds.min,
    );
  }

  /** The other writers that are reachable and not convicted. */
  get present(): readonly Author[] {
    return [...this.#lateMs.keys()].filter(
      (author) => !this.#absent.includes(author) && !this.#convicted.has(author),
    );
  }

  isAwaited(author: Author, round: number): boolean {
    if (this.#ignored === undefined || this.#ignoredIn !== round) {
      const groups = [this.#absent, this.#backoff.at(round), this.#suspected, this.#late()];
      const others = [...new Set(groups.flat())].filter((other) => !this.#convicted.has(other));
      const remaining = Math.max(0, this.#ignoredMax - this.#convicted.size);
      this.#ignored = new Set([...this.#convicted, ...others.slice(0, remaining)]);
      this.#ignoredIn = round;
      assert(
        this.#ignored.size <= Math.max(this.#ignoredMax, this.#convicted.size),
        "only convicted writers exceed the bound",
      );
    }
    return !this.#ignored.has(author);
  }

  /** Writers whose blocks arrive too late, the latest first. */
  #late(): Author[] {
    const byLateness = [...this.#lateMs].sort(([, a], [, b]) => a - b);
    const limitMs = latenessFactor * (byLateness[this.#baselineIndex]?.[1] ?? 0) + latenessSlackMs;
    const late = byLateness.filter(
      ([author, ms]) => ms > limitMs && !this.#absent.includes(author),
    );
    assert(late.length <= this.#ignoredMax, "few writers count as late");
    return late.map(([author]) => author).reverse();
  }
}

/** Rounds in a row that a host joins at once although it needs none of them. */
const joinsMax = 16;
/** Joins earned when payload is ordered, since it may take a few more rounds to settle. */
const joinsPerCommit = 4;
/** Time that earns one join, milliseconds. It bounds how fast one Byzantine writer can drive an idle network. */
const joinEveryMs = 1000;

/**
 * Limits how often a host joins rounds that others began and it does not need. It joins at once while it has credit, so
 * that no writer has to wait for it as a leader. Once the credit is used up, it joins one round every {@link
 * joinEveryMs}.
 */
export class JoinBudget {
  #credit = joinsMax;
  #filledAtMs = 0;

  earn(): void {
    this.#credit = Math.min(joinsMax, this.#credit + joinsPerCommit);
  }

  /** Takes one join, or returns when the next one is available. */
  take(nowMs: number): { readonly ok: true } | { readonly ok: false; readonly atMs: number } {
    const earned = Math.floor((nowMs - this.#filledAtMs) / joinEveryMs);
    if (earned > 0) {
      this.#credit = Math.min(joinsMax, this.#credit + earned);
      this.#filledAtMs = nowMs;
    }
    assert(this.#credit >= 0 && this.#credit <= joinsMax, "the join budget is within its bounds");
    if (this.#credit < 1) return { ok: false, atMs: this.#filledAtMs + joinEveryMs };
    this.#credit--;
    return { ok: true };
  }
}
