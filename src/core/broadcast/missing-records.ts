import { type Author, assert, limits, type Prng } from "../base/index.ts";
import { Fetcher, type RetryMs } from "./fetcher.ts";

/** Least time until the next look at missing records, milliseconds. */
const leastWaitMs = 20;

/** Answers that a peer may owe at a time. It need not answer older questions any more. */
const owedMax = 64;

/**
 * Requests the records that a consensus algorithm lacks: first from the peer that named them, then from others. An
 * algorithm names them in its own way (`Name`).
 */
export class MissingRecords<Name> {
  readonly #fetcher: Fetcher;
  readonly #keyOf: (name: Name) => string;
  readonly #graceMs: (name: Name) => number;
  /**
   * Missing record → the last peer that named it. Bound: the missing records; all others are removed in the same step.
   */
  readonly #namedBy = new Map<string, Author>();
  /** Peer → answers that it owes to requests made to it alone. Bound: one number per writer, up to `owedMax` (64). */
  readonly #owed = new Map<Author, number>();
  /** Questions that were broadcast. Each peer may answer each of them once. */
  #askedOfAll = 0;
  /** Peer → how many of these it has answered, or may not answer any more. Bound: one number per writer. */
  readonly #answeredOfAll = new Map<Author, number>();
  #isNews = false;

  /** `keyOf` returns a text that no other name has, `graceMs` the time until a missing record is requested. */
  constructor(
    random: Prng,
    keyOf: (name: Name) => string,
    {
      graceMs = () => 0,
      retryMs = { first: 400, longest: 30_000 },
    }: { readonly graceMs?: (name: Name) => number; readonly retryMs?: RetryMs } = {},
  ) {
    this.#fetcher = new Fetcher(random, retryMs);
    this.#keyOf = keyOf;
    this.#graceMs = graceMs;
  }

  /** Number of records for which it is known which peer named them. */
  get size(): number {
    return this.#namedBy.size;
  }

  /** Whether {@link requests} has anything to do: other records may be missing, or a retry is due. */
  isDue(nowMs: number): boolean {
    return this.#isNews || (this.#fetcher.nextAtMs ?? Number.POSITIVE_INFINITY) <= nowMs;
  }

  /** Makes {@link requests} due, since records may be missing that no peer named. */
  lookAgain(): void {
    this.#isNews = true;
  }

  /** Notes that `by` named missing records. */
  named(names: readonly Name[], by: Author): void {
    this.#isNews = true;
    for (const name of names) this.#namedBy.set(this.#keyOf(name), by);
  }

  /** Returns the requests that are due for `missing`: all missing records, the most urgent ones first. */
  requests(
    missing: readonly Name[],
    reachable: ReadonlySet<Author>,
    nowMs: number,
  ): readonly { readonly peer: Author; readonly names: readonly Name[] }[] {
    this.#isNews = false;
    if (missing.length === 0) {
      this.#namedBy.clear();
      this.#fetcher.requests([], reachable, nowMs);
      return [];
    }
    const names = new Map(missing.map((name) => [this.#keyOf(name), name]));
    for (const key of this.#namedBy.keys()) if (!names.has(key)) this.#namedBy.delete(key);
    assert(this.#namedBy.size <= names.size, "only missing records have a source");
    const wanted = [...names].map(([key, name], rank) => ({
      ...{ key, rank, hint: this.#namedBy.get(key) },
      graceMs: () => this.#graceMs(name),
    }));
    const requests = this.#fetcher.requests(wanted, reachable, nowMs);
    assert(
      requests.every(({ keys }) => keys.length <= limits.fetchRefsMax),
      "a request fits a message",
    );
    assert(requests.length <= reachable.size, "a peer gets one request at a time");
    for (const { peer } of requests)
      this.#owed.set(peer, Math.min((this.#owed.get(peer) ?? 0) + 1, owedMax));
    return requests.map(({ peer, keys }) => ({
      peer,
      names: keys.flatMap((key) => names.get(key) ?? []),
    }));
  }

  /** Notes that a question was broadcast to all peers. */
  askedAll(): void {
    this.#askedOfAll++;
  }

  /** Forgets what a peer owes, because its link is gone. */
  forget(peer: Author): void {
    this.#owed.delete(peer);
    this.#answeredOfAll.set(peer, this.#askedOfAll);
  }

  /** Whether `peer` owes an answer. If so, one is settled. */
  takeOwed(peer: Author): boolean {
    const owed = this.#owed.get(peer) ?? 0;
    assert(owed <= owedMax, "the answers that a peer owes are bounded");
    if (owed > 0) this.#owed.set(peer, owed - 1);
    if (owed > 0) return true;
    const answered = Math.max(this.#answeredOfAll.get(peer) ?? 0, this.#askedOfAll - owedMax);
    assert(answered <= this.#askedOfAll, "no peer answers more than was asked");
    if (answered >= this.#askedOfAll) return false;
    this.#answeredOfAll.set(peer, answered + 1);
    return true;
  }

  /** When to call {@link requests} again; `undefined` if nothing is missing. */
  wakeAtMs(nowMs: number): number | undefined {
    const at = this.#fetcher.nextAtMs;
    return at === undefined ? undefined : Math.max(at, nowMs + leastWaitMs);
  }
}
