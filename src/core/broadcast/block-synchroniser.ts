import { type Author, assert, limits, type Prng } from "../base/index.ts";
import { Fetcher, type RetryMs } from "./fetcher.ts";
import { RangeWait } from "./range-wait.ts";
import { RequestWindows } from "./request-windows.ts";

/** Minimum time until the next check for missing records, milliseconds. */
const minWaitMs = 20;

/**
 * The block synchroniser: requests the records that a consensus algorithm lacks, first from the peer that referenced
 * them, then from others. `Name` is the algorithm's identifier for a record.
 */
export class BlockSynchroniser<Name> {
  readonly #fetcher: Fetcher;
  readonly #keyOf: (name: Name) => string;
  readonly #graceMs: (name: Name) => number;
  /**
   * Missing record → the last peer that referenced it. Bound: the missing records; {@link requests} removes all others.
   */
  readonly #referrers = new Map<string, Author>();
  /** Peer → its outstanding direct requests, all of them: a cap would blame honest responses. Bound: one counter per writer. */
  readonly #outstanding = new Map<Author, number>();
  /** Number of requests that were broadcast. Each peer may respond to each of them once. */
  #broadcastRequests = 0;
  /** Peer → how many broadcast requests it has responded to, or that a lost link has voided. Bound: one counter per writer. */
  readonly #broadcastResponses = new Map<Author, number>();
  readonly windows: RequestWindows;
  readonly rangeWait: RangeWait;
  #isDirty = false;

  /**
   * `keyOf` returns a unique key for a name, and `graceMs` the time until a missing record is requested. With a
   * `windowSize`, every response must reach {@link settleRequest}, and every lost link {@link forget}. `f` writers may
   * be Byzantine.
   */
  constructor(
    random: Prng,
    keyOf: (name: Name) => string,
    {
      f = 0,
      graceMs = () => 0,
      retryMs = { first: 400, longest: 30_000 },
      windowSize = Infinity,
    }: {
      readonly f?: number;
      readonly graceMs?: (name: Name) => number;
      readonly retryMs?: RetryMs;
      readonly windowSize?: number;
    } = {},
  ) {
    this.rangeWait = new RangeWait(f);
    this.windows = new RequestWindows({ size: windowSize, timeoutMs: 2000 });
    this.#fetcher = new Fetcher(random, retryMs, (peer) => this.windows.stateOf(peer));
    this.#keyOf = keyOf;
    this.#graceMs = graceMs;
  }

  /** Number of missing records whose referrer is known. */
  get size(): number {
    return this.#referrers.size;
  }

  /** Whether {@link requests} has anything to do: other records may be missing, or a retry is due. */
  isDue(nowMs: number): boolean {
    return this.#isDirty || (this.#fetcher.nextAtMs ?? Number.POSITIVE_INFINITY) <= nowMs;
  }

  /** Makes {@link requests} due, since records may be missing that no peer referenced. */
  scheduleCheck(): void {
    this.#isDirty = true;
  }

  /** Records that `peer` referenced missing records. */
  onReferenced(names: readonly Name[], peer: Author): void {
    this.#isDirty = true;
    for (const name of names) this.#referrers.set(this.#keyOf(name), peer);
  }

  /** Returns the requests that are due for `missing`: all missing records, the most urgent ones first. */
  requests(
    missing: readonly Name[],
    reachable: ReadonlySet<Author>,
    nowMs: number,
    claimantsOf: (name: Name) => Iterable<Author> = () => [],
  ): readonly { readonly peer: Author; readonly names: readonly Name[] }[] {
    this.#isDirty = false;
    this.windows.advance(nowMs);
    if (missing.length === 0) {
      this.#referrers.clear();
      this.#fetcher.requests([], reachable, nowMs);
      return [];
    }
    const names = new Map(missing.map((name) => [this.#keyOf(name), name]));
    for (const key of this.#referrers.keys()) if (!names.has(key)) this.#referrers.delete(key);
    assert(this.#referrers.size <= names.size, "only missing records have a source");
    this.#isDirty = this.rangeWait.isWaiting;
    if (this.#isDirty) return [];
    const items = [...names].map(([key, name], rank) => ({
      key,
      rank,
      hint: this.#referrers.get(key),
      claimants: () => claimantsOf(name),
      graceMs: () => this.#graceMs(name),
    }));
    const requests = this.#fetcher.requests(items, reachable, nowMs);
    assert(
      requests.every(({ keys }) => keys.length <= limits.fetchRefsMax),
      "a request fits a message",
    );
    assert(requests.length <= reachable.size, "a peer gets one request at a time");
    for (const { peer } of requests) {
      this.#outstanding.set(peer, (this.#outstanding.get(peer) ?? 0) + 1);
      this.windows.onRequest(peer);
    }
    return requests.map(({ peer, keys }) => ({
      peer,
      names: keys.flatMap((key) => names.get(key) ?? []),
    }));
  }

  /** Records that a request was broadcast to all peers. */
  onBroadcastRequest(): void {
    this.#broadcastRequests++;
  }

  /** Forgets the outstanding requests to a peer, because its link is down. */
  forget(peer: Author): void {
    this.#outstanding.delete(peer);
    this.windows.forget(peer);
    this.#broadcastResponses.set(peer, this.#broadcastRequests);
  }

  /** Records a response. Returns whether a request to `peer` was outstanding. */
  settleRequest(peer: Author): boolean {
    this.windows.onResponse(peer);
    const outstanding = this.#outstanding.get(peer) ?? 0;
    if (outstanding > 0) this.#outstanding.set(peer, outstanding - 1);
    if (outstanding > 0) return true;
    const responses = this.#broadcastResponses.get(peer) ?? 0;
    assert(responses <= this.#broadcastRequests, "no peer has more responses than requests");
    if (responses >= this.#broadcastRequests) return false;
    this.#broadcastResponses.set(peer, responses + 1);
    return true;
  }

  /** When to call {@link requests} again; `undefined` if nothing is missing, or ranges are awaited. */
  wakeAtMs(nowMs: number): number | undefined {
    if (this.rangeWait.isWaiting) return undefined;
    const dueMs = this.#fetcher.nextAtMs;
    return dueMs === undefined ? undefined : Math.max(dueMs, nowMs + minWaitMs);
  }
}
