import { type Author, type Digest, limits } from "../base/index.ts";
import type { Fetch } from "./messages.ts";

/** A request that this host lacks. */
export interface Wanted {
  readonly digest: Digest;
  /** Whether a header names it. Otherwise its author only offers it. */
  readonly isNamed: boolean;
  /** The linked peers that may have it, the most likely first. */
  readonly sources: readonly Author[];
  /** The time that it gets to arrive by itself, milliseconds. */
  readonly delayMs: number;
}

interface Attempts {
  readonly sinceMs: number;
  lastMs: number;
  /** The sources that have had their turn. */
  readonly tried: Set<Author>;
  /** The ids of the fetches for it. Bound: those that are open. */
  ids: readonly number[];
}

/** How a fetch has ended. */
interface Outcome {
  /** Whether it has brought a request that this host lacked. */
  readonly isUseful: boolean;
  /** Whether the response was large enough to show the peer's speed. */
  readonly isLarge?: boolean;
}

/** A peer that is asked last may never be measured again, so a measurement lasts only this long, milliseconds. */
const measuredForMs = 60_000;

/** The times of a {@link Fetcher}, milliseconds. */
export interface FetchTimes {
  /** The pause between two fetches from a peer, if the first has brought nothing. */
  readonly pauseMs: number;
  /** The wait before a further source is asked, unless that source is known to be slower. */
  readonly hedgeMs: number;
  /** The longest such wait. */
  readonly hedgeMsMax: number;
}

/**
 * Chooses the peers from which to fetch requests. Each peer has one open fetch, which no timer ends, so a link never
 * carries two copies, however slow it is. Each request is open at f+1 peers at most.
 *
 * A peer's votes wait behind its response. So a peer that was slow is asked last, and only once the others have taken as
 * long as it did.
 */
export class Fetcher {
  readonly #f: number;
  readonly #times: FetchTimes;
  /** Bound: one per peer. */
  readonly #open = new Map<Author, Fetch & { readonly sinceMs: number }>();
  /** Bound: one per peer. */
  readonly #pausedUntilMs = new Map<Author, number>();
  /** Bound: one per peer: the time that its last large response took, and when that arrived. */
  readonly #measured = new Map<Author, { readonly tookMs: number; readonly atMs: number }>();
  /** Bound: the wanted requests of the last {@link poll}: those of one header, and one per peer. */
  #attempts = new Map<string, Attempts>();
  #lastId = 0;
  /** When to call {@link poll} again. */
  wakeAtMs: number = Number.POSITIVE_INFINITY;

  constructor(f: number, times: FetchTimes) {
    this.#f = f;
    this.#times = times;
  }

  openAt(peer: Author): Fetch | undefined {
    return this.#open.get(peer);
  }

  /** Ends a peer's fetch: its response has arrived or is lost, or its link has changed. */
  close(peer: Author, { isUseful, isLarge = false }: Outcome, nowMs: number): void {
    const fetch = this.#open.get(peer);
    if (fetch === undefined) return;
    this.#open.delete(peer);
    if (!isUseful) this.#pausedUntilMs.set(peer, nowMs + this.#times.pauseMs);
    if (isLarge) this.#measured.set(peer, { tookMs: nowMs - fetch.sinceMs, atMs: nowMs });
  }

  /** Opens the fetches that are due, and returns their peers. */
  poll(wanted: readonly Wanted[], nowMs: number): readonly Author[] {
    this.wakeAtMs = Number.POSITIVE_INFINITY;
    for (const [peer, { atMs }] of this.#measured)
      if (nowMs >= atMs + measuredForMs) this.#measured.delete(peer);
    const previous = this.#attempts;
    this.#attempts = new Map();
    const chosen = new Map<Author, Fetch>();
    for (const request of wanted) {
      // An author that sits on a fetch for its offer must not delay the fetch for a header.
      const key = `${request.isNamed} ${request.digest}`;
      const attempts = previous.get(key) ?? {
        sinceMs: nowMs,
        lastMs: nowMs,
        tried: new Set(),
        ids: [],
      };
      this.#attempts.set(key, attempts);
      const peer = this.#choose(request, attempts, nowMs);
      if (peer === undefined) continue;
      const { id, digests } = chosen.get(peer) ?? { id: ++this.#lastId, digests: [] };
      chosen.set(peer, {
        id,
        digests: [...digests, request.digest].slice(0, limits.committeeWritersMax),
      });
      attempts.ids = [...attempts.ids, id];
    }
    for (const [peer, fetch] of chosen) this.#open.set(peer, { ...fetch, sinceMs: nowMs });
    return [...chosen.keys()];
  }

  #choose(wanted: Wanted, attempts: Attempts, nowMs: number): Author | undefined {
    const openIds = [...this.#open.values()].map(({ id }) => id);
    attempts.ids = attempts.ids.filter((id) => openIds.includes(id));
    const free = wanted.sources.filter((peer) => !this.#open.has(peer));
    if (attempts.ids.length > this.#f || free.length === 0) return undefined;
    if (free.every((peer) => attempts.tried.has(peer))) attempts.tried.clear();
    const dueMs = (peer: Author): number =>
      Math.max(
        this.#pausedUntilMs.get(peer) ?? 0,
        attempts.ids.length === 0
          ? attempts.sinceMs + wanted.delayMs
          : attempts.lastMs + this.#hedgeMs(peer),
      );
    const untried = free
      .filter((peer) => !attempts.tried.has(peer))
      .sort((a, b) => this.#hedgeMs(a) - this.#hedgeMs(b));
    const peer = untried.find((one) => dueMs(one) <= nowMs);
    const nextMs =
      peer === undefined ? Math.min(...untried.map(dueMs)) : nowMs + this.#times.hedgeMs;
    this.wakeAtMs = Math.min(this.wakeAtMs, nextMs);
    if (peer === undefined) return undefined;
    attempts.tried.add(peer);
    attempts.lastMs = nowMs;
    return peer;
  }

  /** The time that another source gets before this peer is asked too. */
  #hedgeMs(peer: Author): number {
    const { hedgeMs, hedgeMsMax } = this.#times;
    return Math.min(hedgeMsMax, Math.max(hedgeMs, this.#measured.get(peer)?.tookMs ?? 0));
  }
}
