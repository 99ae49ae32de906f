import { assert, defined, MonotonicClock, type Prng } from "../base/index.ts";
import type { Ask, Broadcast, BroadcastOptions, Told } from "./contract.ts";
import { isAhead, noProgress, type Progress } from "./progress.ts";

/** Time that announced news may take to arrive from another source before they are requested, milliseconds. */
const graftMs = 300;
/** Time for which a source is avoided after a useless answer, milliseconds. */
const avoidMs = { nothing: 1000, silent: 1000, full: 60_000, false: 60_000 };
/** Time until full anchors are asked for a place again, milliseconds. It doubles every time. */
const anchorsFullMs = { first: 600_000, longest: 86_400_000 };
/** Age of the newest lease at which this host asks the writers directly, milliseconds. */
const staleMs = 150_000;
/** Time between two such requests, milliseconds. It doubles while the lease stays stale. */
const anchorEveryMs = { first: 5000, longest: 60_000 };
/** Pending announcements, each by another source. */
const announcedMax = 16;

interface Asked extends Ask {
  readonly sinceMs: number;
  /** Whether it was asked because the newest lease was stale. */
  readonly wasStale: boolean;
}

interface Announced {
  readonly progress: Progress;
  readonly dueMs: number;
}

/**
 * Follows several sources. One of them sends news at once. The others only announce news, and are asked for them if
 * they do not arrive in time. The source that delivers news first becomes the sending one. So news spread along a
 * self-healing tree, and nothing is sent twice (Plumtree: Leitão, Pereira and Rodrigues 2007). Long-polling replaces
 * the pushed messages of the paper.
 */
export class Following implements Broadcast {
  readonly #anchors: readonly string[];
  readonly #neighbours: () => readonly string[];
  readonly #isTrusted: (source: string) => boolean;
  readonly #onMisled: () => void;
  readonly #random: Prng;
  readonly #atOnce: number;
  /** For all times below but {@link #sinceMs}: the clock may be put right. */
  readonly #time = new MonotonicClock();
  /** Source → its request in flight. Bound: as `#asking` of `news-asker.ts`. */
  readonly #asked = new Map<string, Asked>();
  /** Bound: recently asked sources; removed after a minute at most. */
  readonly #avoidUntilMs = new Map<string, number>();
  /** Bound: `announcedMax` (16), each from another source; removed when the news arrived or was requested. */
  readonly #announced = new Map<string, Announced>();
  /**
   * Sources that accepted this host as a follower. The one that delivered news last comes first. Bound: *f* + 1
   * sources; one that delivers news first replaces another.
   */
  #followed: readonly string[] = [];
  #progress = noProgress;
  /** When this host began to look for news, milliseconds. */
  #sinceMs: number | undefined;
  readonly #anchorsFull = { untilMs: 0, waitMs: anchorsFullMs.first };
  readonly #anchorAsk = { dueMs: 0, waitMs: anchorEveryMs.first };

  constructor(options: BroadcastOptions) {
    this.#anchors = options.anchors;
    this.#neighbours = options.neighbours ?? (() => []);
    this.#isTrusted = options.isTrusted ?? (() => true);
    this.#onMisled = options.onMisled ?? (() => undefined);
    this.#random = options.random;
    this.#atOnce = options.atOnce;
  }

  get followed(): readonly string[] {
    return this.#followed;
  }

  #assertInvariants(): void {
    assert(this.#followed.length <= this.#atOnce, "few sources are followed at a time");
    assert(new Set(this.#followed).size === this.#followed.length, "a source is followed once");
    assert(this.#announced.size <= announcedMax, "pending announcements are bounded");
    assert(this.#waiting <= 2 * this.#atOnce, "few requests wait for news");
    assert(
      [...this.#announced.values()].every(({ progress }) => isAhead(progress, this.#progress)),
      "pending announcements are news",
    );
    assert(
      this.#anchorsFull.waitMs <= anchorsFullMs.longest,
      "full anchors are asked again in time",
    );
    assert(
      this.#anchorAsk.waitMs <= anchorEveryMs.longest,
      "anchors are asked while the lease is stale",
    );
  }

  /** Whether the newest lease is so old that the followed sources may be withholding news. */
  isStale(nowMs: number): boolean {
    this.#sinceMs = Math.min(this.#sinceMs ?? nowMs, nowMs);
    return nowMs > Math.max(this.#progress.leaseS * 1000, this.#sinceMs) + staleMs;
  }

  advanced(progress: Progress): void {
    this.#progress = progress;
    for (const [source, announced] of this.#announced)
      if (!isAhead(announced.progress, progress)) this.#announced.delete(source);
    this.#assertInvariants();
  }

  /**
   * Takes a claim about the progress of a source, which anybody can make. For followed sources only their own word
   * counts, since a pending announcement keeps a source from being asked.
   */
  heard(source: string, progress: Progress, nowMs: number): void {
    if (!this.#followed.includes(source) && !this.#asked.has(source))
      this.#announce(source, progress, this.#time.read(nowMs));
  }

  #announce(source: string, progress: Progress, paceMs: number): void {
    const isKnown = this.#announced.has(source) || this.#announced.size >= announcedMax;
    if (isKnown || !isAhead(progress, this.#progress)) return;
    this.#announced.set(source, { progress, dueMs: paceMs + graftMs });
  }

  due(nowMs: number): readonly Ask[] {
    const paceMs = this.#time.read(nowMs);
    const asks = [...this.#grafts(paceMs), ...this.#askAnchor(paceMs, this.isStale(nowMs))];
    for (;;) {
      const source = this.#choose(paceMs);
      // The source of the last news is asked for the next at once, even while others hold a request open.
      const isNeeded = source === this.#followed[0] && this.#waiting < 2 * this.#atOnce;
      if (source === undefined || !(isNeeded || this.#waiting < this.#atOnce)) break;
      const hasEager = [...this.#asked.values()].some(({ how }) => how === "eager");
      const isEager = source === this.#followed[0] || !hasEager;
      asks.push(this.#ask({ source, how: isEager ? "eager" : "lazy" }, paceMs));
    }
    this.#assertInvariants();
    return asks;
  }

  wakeMs(nowMs: number): number {
    const paceMs = this.#time.read(nowMs);
    const times = [...this.#announced.values()].map(({ dueMs }) => dueMs);
    if (this.#waiting < this.#atOnce) times.push(...this.#avoidUntilMs.values());
    if (this.isStale(nowMs)) times.push(this.#anchorAsk.dueMs);
    return this.#time.toCaller(Math.min(paceMs + 60_000, ...times.filter((ms) => ms > paceMs)));
  }

  told({ source, how }: Ask, told: Told, nowMs: number): void {
    const { sinceMs, wasStale } = defined(this.#asked.get(source), "the request of a result");
    this.#asked.delete(source);
    const paceMs = this.#time.read(nowMs);
    if (typeof told === "object") {
      this.#follow(source, "last");
      return this.#announce(source, told.ahead, paceMs);
    }
    if (told === "news") {
      this.#follow(source, "first");
      return wasStale ? this.#onMisled() : undefined;
    }
    if (told === "full" && this.#anchors.includes(source)) this.#leaveAnchors(paceMs);
    const hasWaited = paceMs >= sinceMs + avoidMs.nothing / 2;
    if (told === "nothing" && hasWaited && how !== "now") return this.#follow(source, "last");
    this.#avoid(source, paceMs + avoidMs[told]);
  }

  #follow(source: string, place: "first" | "last"): void {
    const isKnown = this.#followed.includes(source);
    if (place === "last" && (isKnown || this.#followed.length >= this.#atOnce)) return;
    const others = this.#followed.filter((one) => one !== source);
    const followed = place === "first" ? [source, ...others] : [...others, source];
    this.#followed = followed.slice(0, this.#atOnce);
    this.#assertInvariants();
  }

  /** Leaves all anchors alone after one of them was full. So many readers cause them few requests. */
  #leaveAnchors(paceMs: number): void {
    const full = this.#anchorsFull;
    full.untilMs = paceMs + full.waitMs * (0.5 + this.#random.next() / 2 ** 32);
    full.waitMs = Math.min(2 * full.waitMs, anchorsFullMs.longest);
  }

  #avoid(source: string, untilMs: number): void {
    this.#followed = this.#followed.filter((one) => one !== source);
    this.#avoidUntilMs.set(source, untilMs);
  }

  /** Number of requests that wait for news. */
  get #waiting(): number {
    return [...this.#asked.values()].filter(({ how }) => how !== "now").length;
  }

  #ask(ask: Ask, paceMs: number, wasStale = false): Ask {
    assert(!this.#asked.has(ask.source), "a source has one request at a time");
    this.#asked.set(ask.source, { ...ask, sinceMs: paceMs, wasStale });
    return ask;
  }

  /** Requests announced news that did not arrive in time. */
  #grafts(paceMs: number): readonly Ask[] {
    const late = [...this.#announced].filter(
      ([source, { dueMs }]) => dueMs <= paceMs && !this.#asked.has(source),
    );
    return late.map(([source]) => {
      this.#announced.delete(source);
      return this.#ask({ source, how: "now" }, paceMs);
    });
  }

  /** Asks an anchor directly while the lease is stale, since all followed sources may be liars. */
  #askAnchor(paceMs: number, isStale: boolean): readonly Ask[] {
    const ask = this.#anchorAsk;
    if (!isStale) ask.waitMs = anchorEveryMs.first;
    if (!isStale || ask.dueMs > paceMs) return [];
    ask.dueMs = paceMs + ask.waitMs * (0.5 + this.#random.next() / 2 ** 32);
    ask.waitMs = Math.min(2 * ask.waitMs, anchorEveryMs.longest);
    const free = this.#anchors.filter(
      (source) => !this.#asked.has(source) && this.#isTrusted(source),
    );
    const source = free[this.#random.below(free.length)];
    return source === undefined ? [] : [this.#ask({ source, how: "now" }, paceMs, true)];
  }

  /** Chooses the next source to ask: a followed one, else an anchor, else a neighbour. */
  #choose(paceMs: number): string | undefined {
    for (const [source, untilMs] of this.#avoidUntilMs)
      if (untilMs <= paceMs) this.#avoidUntilMs.delete(source);
    const isFree = (source: string): boolean =>
      !this.#asked.has(source) &&
      !this.#announced.has(source) &&
      !this.#avoidUntilMs.has(source) &&
      this.#isTrusted(source);
    const followed = this.#followed.find(isFree);
    if (followed !== undefined) return followed;
    const neighbours = this.#neighbours().filter(
      (one) => isFree(one) && !this.#anchors.includes(one),
    );
    const isTurnedAway = paceMs < this.#anchorsFull.untilMs && neighbours.length > 0;
    const anchors = isTurnedAway ? [] : this.#anchors.filter(isFree);
    const others = anchors.length > 0 ? anchors : neighbours;
    return others[this.#random.below(others.length)];
  }
}
