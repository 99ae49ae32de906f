import { type Author, type Digest, limits } from "../base/index.ts";
import type { Fetch } from "./messages.ts";

/** A request that this host lacks. */
export interface Wanted {
  readonly digest: Digest;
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
}

/**
 * Chooses the peers from which to fetch requests. Each peer has one open fetch, which no timer ends, so a link never
 * carries two copies, however slow it is. Each request is open at f+1 peers at most.
 */
export class Fetcher {
  readonly #f: number;
  /** The pause between two fetches from a peer, if the first has brought nothing, milliseconds. */
  readonly #pauseMs: number;
  /** Bound: one per peer. */
  readonly #open = new Map<Author, Fetch>();
  /** Bound: one per peer. */
  readonly #pausedUntilMs = new Map<Author, number>();
  /** Bound: the wanted requests of the last {@link poll}: those of one header, and one per peer. */
  #attempts = new Map<Digest, Attempts>();
  #lastId = 0;
  /** When to call {@link poll} again. */
  wakeAtMs: number = Number.POSITIVE_INFINITY;

  constructor(f: number, pauseMs: number) {
    this.#f = f;
    this.#pauseMs = pauseMs;
  }

  openAt(peer: Author): Fetch | undefined {
    return this.#open.get(peer);
  }

  /** Ends a peer's fetch: its response has arrived or is lost, or its link has changed. */
  close(peer: Author, { isUseful }: { readonly isUseful: boolean }, nowMs: number): void {
    if (this.#open.delete(peer) && !isUseful) this.#pausedUntilMs.set(peer, nowMs + this.#pauseMs);
  }

  /** Opens the fetches that are due, and returns their peers. A further source is asked after `hedgeMs`. */
  poll(wanted: readonly Wanted[], hedgeMs: number, nowMs: number): readonly Author[] {
    this.wakeAtMs = Number.POSITIVE_INFINITY;
    const previous = this.#attempts;
    this.#attempts = new Map();
    const chosen = new Map<Author, Digest[]>();
    for (const request of wanted) {
      const { digest } = request;
      if (this.#attempts.has(digest)) continue;
      const attempts = previous.get(digest) ?? { sinceMs: nowMs, lastMs: nowMs, tried: new Set() };
      this.#attempts.set(digest, attempts);
      const peer = this.#choose(request, attempts, hedgeMs, nowMs);
      if (peer !== undefined) chosen.set(peer, [...(chosen.get(peer) ?? []), digest]);
    }
    for (const [peer, digests] of chosen)
      this.#open.set(peer, {
        id: ++this.#lastId,
        digests: digests.slice(0, limits.committeeWritersMax),
      });
    return [...chosen.keys()];
  }

  #choose(wanted: Wanted, attempts: Attempts, hedgeMs: number, nowMs: number): Author | undefined {
    const open = [...this.#open.values()].filter(({ digests }) => digests.includes(wanted.digest));
    const free = wanted.sources.filter((peer) => !this.#open.has(peer));
    if (open.length > this.#f || free.length === 0) return undefined;
    if (free.every((peer) => attempts.tried.has(peer))) attempts.tried.clear();
    const untried = free.filter((peer) => !attempts.tried.has(peer));
    const readyMs = (peer: Author): number => this.#pausedUntilMs.get(peer) ?? 0;
    const dueMs = Math.max(
      open.length === 0 ? attempts.sinceMs + wanted.delayMs : attempts.lastMs + hedgeMs,
      Math.min(...untried.map(readyMs)),
    );
    const peer = nowMs < dueMs ? undefined : untried.find((one) => readyMs(one) <= nowMs);
    this.wakeAtMs = Math.min(this.wakeAtMs, peer === undefined ? dueMs : nowMs + hedgeMs);
    if (peer === undefined) return undefined;
    attempts.tried.add(peer);
    attempts.lastMs = nowMs;
    return peer;
  }
}
