import { assert, Backoff, defined, MonotonicClock, type Prng } from "../base/index.ts";
import type { Broadcast, BroadcastOptions, SourceRequest, SourceResult } from "./contract.ts";
import { isAhead, noProgress, type Progress } from "./progress.ts";

/** Time that announced commits may take to arrive from another source before they are requested, milliseconds. */
const graftMs = 300;
/** Time for which a source is avoided after a useless response, milliseconds. */
const avoidMs = { empty: 1000, silent: 1000, full: 60_000, invalid: 60_000 };
/** Time until the bootstrap peers are tried again after one had no free follower slot, milliseconds. It doubles every time. */
const bootstrapFullBackoff = { firstMs: 600_000, maxMs: 86_400_000 };
/** Limit on pending announcements, each from a different source. */
const announcedMax = 16;

interface OpenRequest extends SourceRequest {
  readonly sinceMs: number;
}

interface Announcement {
  readonly progress: Progress;
  readonly dueMs: number;
}

/**
 * Follows several sources. One of them sends new commits at once. The others only announce them, and get a request if
 * the commits do not arrive in time. The source that delivers first becomes the sender. So commits spread along a
 * self-healing tree, and nothing is sent twice (Plumtree: Leitão, Pereira and Rodrigues 2007). Long-polling replaces
 * the pushed messages of the paper.
 */
export class PlumtreeBroadcast implements Broadcast {
  readonly #bootstrapPeers: readonly string[];
  readonly #neighbours: () => readonly string[];
  readonly #isTrusted: (source: string) => boolean;
  readonly #random: Prng;
  readonly #followedMax: number;
  readonly #time = new MonotonicClock();
  /**
   * Source → its request in flight. Bound: one per source: 2 × `followedMax` long polls, and `followedMax` requests for
   * announced commits.
   */
  readonly #inFlight = new Map<string, OpenRequest>();
  /** Bound: the sources that were contacted recently; each is removed after a minute at most. */
  readonly #avoidUntilMs = new Map<string, number>();
  /** Bound: `announcedMax` (16) sources; an entry is removed once its commits arrive or are requested. */
  readonly #announcements = new Map<string, Announcement>();
  /**
   * Sources that accepted this host as a follower. The one that delivered commits last comes first. Bound: *f* + 1
   * sources; one that delivers first replaces another.
   */
  #followed: readonly string[] = [];
  #progress = noProgress;
  readonly #bootstrapFull = { untilMs: 0, backoff: new Backoff(bootstrapFullBackoff) };

  constructor(options: BroadcastOptions) {
    this.#bootstrapPeers = options.bootstrapPeers;
    this.#neighbours = options.neighbours ?? (() => []);
    this.#isTrusted = options.isTrusted ?? (() => true);
    this.#random = options.random;
    this.#followedMax = options.followedMax;
  }

  get followed(): readonly string[] {
    return this.#followed;
  }

  #assertInvariants(): void {
    assert(this.#followed.length <= this.#followedMax, "few sources are followed at a time");
    assert(new Set(this.#followed).size === this.#followed.length, "a source is followed once");
    assert(this.#announcements.size <= announcedMax, "pending announcements are bounded");
    assert(this.#longPolls <= 2 * this.#followedMax, "long polls are bounded");
    assert(this.#inFlight.size <= 3 * this.#followedMax, "grafts are bounded");
    assert(
      [...this.#announcements.values()].every(({ progress }) => isAhead(progress, this.#progress)),
      "pending announcements are ahead of this host",
    );
  }

  onProgress(progress: Progress): void {
    this.#progress = progress;
    for (const [source, announcement] of this.#announcements)
      if (!isAhead(announcement.progress, progress)) this.#announcements.delete(source);
    this.#assertInvariants();
  }

  /** Readers that follow only one another, as after an outage of the writers, leave that cycle this way. */
  onDelivered(source: string): void {
    this.#follow(source, "first");
  }

  #onAnnounced(source: string, progress: Progress, monotonicMs: number): void {
    // Without a pending announcement, the source would be polled again at once.
    if (this.#announcements.size >= announcedMax)
      return this.#avoid(source, monotonicMs + avoidMs.empty);
    this.#follow(source, "last");
    if (isAhead(progress, this.#progress))
      this.#announcements.set(source, { progress, dueMs: monotonicMs + graftMs });
  }

  due(nowMs: number, isBusy: (source: string) => boolean = () => false): readonly SourceRequest[] {
    const monotonicMs = this.#time.read(nowMs);
    const requests = [...this.#grafts(monotonicMs, isBusy)];
    for (;;) {
      const source = this.#choose(monotonicMs, isBusy);
      // The source that delivered last gets the next request at once, even while others hold a request open.
      const isNeeded = source === this.#followed[0] && this.#longPolls < 2 * this.#followedMax;
      if (source === undefined || !(isNeeded || this.#longPolls < this.#followedMax)) break;
      const hasEager = [...this.#inFlight.values()].some(({ mode }) => mode === "eager");
      const isEager = source === this.#followed[0] || !hasEager;
      requests.push(this.#startRequest({ source, mode: isEager ? "eager" : "lazy" }, monotonicMs));
    }
    this.#assertInvariants();
    return requests;
  }

  wakeMs(nowMs: number): number {
    const monotonicMs = this.#time.read(nowMs);
    const times = [...this.#announcements.values()].map(({ dueMs }) => dueMs);
    if (this.#longPolls < this.#followedMax) times.push(...this.#avoidUntilMs.values());
    return this.#time.toCaller(
      Math.min(monotonicMs + 60_000, ...times.filter((ms) => ms > monotonicMs)),
    );
  }

  onResult({ source, mode }: SourceRequest, result: SourceResult, nowMs: number): void {
    const { sinceMs } = defined(this.#inFlight.get(source), "the request of a result");
    this.#inFlight.delete(source);
    const monotonicMs = this.#time.read(nowMs);
    if (typeof result === "object") return this.#onAnnounced(source, result.ahead, monotonicMs);
    if (result === "delivered") return this.#follow(source, "first");
    if (result === "full" && this.#bootstrapPeers.includes(source))
      this.#backOffBootstrapPeers(monotonicMs);
    // A source that responds at once without new commits is paused. Otherwise it would keep this host busy.
    const hasWaited = monotonicMs >= sinceMs + avoidMs.empty / 2;
    if (result === "empty" && hasWaited && mode !== "now") return this.#follow(source, "last");
    this.#avoid(source, monotonicMs + avoidMs[result]);
  }

  #follow(source: string, position: "first" | "last"): void {
    const isKnown = this.#followed.includes(source);
    if (position === "last" && (isKnown || this.#followed.length >= this.#followedMax)) return;
    const others = this.#followed.filter((other) => other !== source);
    const followed = position === "first" ? [source, ...others] : [...others, source];
    this.#followed = followed.slice(0, this.#followedMax);
    this.#assertInvariants();
  }

  /** Backs off from all bootstrap peers after one of them was full, so that many readers cause them few requests. */
  #backOffBootstrapPeers(monotonicMs: number): void {
    const full = this.#bootstrapFull;
    full.untilMs = monotonicMs + full.backoff.next() * (0.5 + this.#random.next() / 2 ** 32);
  }

  #avoid(source: string, untilMs: number): void {
    this.#followed = this.#followed.filter((other) => other !== source);
    this.#avoidUntilMs.set(source, untilMs);
  }

  /** Number of open long-poll requests. */
  get #longPolls(): number {
    return [...this.#inFlight.values()].filter(({ mode }) => mode !== "now").length;
  }

  #startRequest(request: SourceRequest, monotonicMs: number): SourceRequest {
    assert(!this.#inFlight.has(request.source), "a source has one request at a time");
    this.#inFlight.set(request.source, { ...request, sinceMs: monotonicMs });
    return request;
  }

  /** Requests announced commits that did not arrive in time (a graft, in Plumtree). */
  #grafts(monotonicMs: number, isBusy: (source: string) => boolean): readonly SourceRequest[] {
    const overdue = [...this.#announcements].filter(
      ([source, { dueMs }]) =>
        dueMs <= monotonicMs && !this.#inFlight.has(source) && !isBusy(source),
    );
    const free = this.#followedMax - (this.#inFlight.size - this.#longPolls);
    return overdue.slice(0, free).map(([source]) => {
      this.#announcements.delete(source);
      return this.#startRequest({ source, mode: "now" }, monotonicMs);
    });
  }

  /** Chooses the next source to contact: a followed one, else a bootstrap peer, else a neighbour. */
  #choose(monotonicMs: number, isBusy: (source: string) => boolean): string | undefined {
    for (const [source, untilMs] of this.#avoidUntilMs)
      if (untilMs <= monotonicMs) this.#avoidUntilMs.delete(source);
    const isAvailable = (source: string): boolean =>
      !this.#inFlight.has(source) &&
      !isBusy(source) &&
      !this.#announcements.has(source) &&
      !this.#avoidUntilMs.has(source) &&
      this.#isTrusted(source);
    const followed = this.#followed.find(isAvailable);
    if (followed !== undefined) return followed;
    const neighbours = this.#neighbours().filter(
      (other) => isAvailable(other) && !this.#bootstrapPeers.includes(other),
    );
    const isBackingOff = monotonicMs < this.#bootstrapFull.untilMs && neighbours.length > 0;
    const bootstrapPeers = isBackingOff ? [] : this.#bootstrapPeers.filter(isAvailable);
    const candidates = bootstrapPeers.length > 0 ? bootstrapPeers : neighbours;
    return candidates[this.#random.below(candidates.length)];
  }
}
