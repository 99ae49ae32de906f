import { assert } from "../base/index.ts";

/** Time for which a follower keeps its place after its last request, milliseconds. */
const keptMs = 30_000;

interface Place {
  readonly origin: string;
  untilMs: number;
}

/**
 * The bounded places for followers of a host. A follower keeps its place as long as it follows. If all are taken, a
 * newcomer from an origin with few followers replaces one from the most crowded origin. So many names from one address
 * cannot keep others away.
 */
export class Places {
  readonly #most: number;
  /** Bound: `[mirror] places`; a follower that stops loses its place after 30 s. */
  readonly #taken = new Map<string, Place>();

  constructor(most: number) {
    this.#most = most;
  }

  /** Number of taken places. */
  get taken(): number {
    return this.#taken.size;
  }

  /** Number of all places. */
  get capacity(): number {
    return this.#most;
  }

  /** Renews the place of follower `name`, or gives it one. Returns false if there is none for its origin. */
  take(name: string, origin: string, nowMs: number): boolean {
    const place = this.#taken.get(name);
    if (place === undefined && !this.#hasRoom(origin, nowMs)) return false;
    this.#taken.set(name, { origin, untilMs: nowMs + keptMs });
    assert(this.#taken.size <= this.#most, "no more places are taken than there are");
    return true;
  }

  /** Whether a newcomer can have a place. Frees one if it can. */
  #hasRoom(origin: string, nowMs: number): boolean {
    if (this.#taken.size < this.#most) return true;
    for (const [name, { untilMs }] of this.#taken) if (untilMs < nowMs) this.#taken.delete(name);
    if (this.#taken.size < this.#most) return true;
    const byOrigin = new Map<string, string[]>();
    for (const [name, { origin: from }] of this.#taken)
      byOrigin.set(from, [...(byOrigin.get(from) ?? []), name]);
    const [crowd = []] = [...byOrigin.values()].sort((a, b) => b.length - a.length);
    const own = byOrigin.get(origin)?.length ?? 0;
    return crowd.length > own + 1 && this.#taken.delete(crowd[0] ?? "");
  }
}
