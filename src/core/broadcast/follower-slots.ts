import { assert } from "../base/index.ts";

/** Time for which a follower keeps its slot after its last request, milliseconds. */
const holdMs = 30_000;

interface Slot {
  readonly origin: string;
  untilMs: number;
}

/**
 * The bounded follower slots of a host. A follower keeps its slot as long as it follows. If all are taken, a newcomer
 * from an origin with few followers replaces one from the most crowded origin. So many identities at one address cannot
 * lock others out.
 */
export class FollowerSlots {
  readonly #capacity: number;
  /** Bound: `[mirror] places`; a follower that stops loses its slot after 30 s. */
  readonly #slots = new Map<string, Slot>();

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  /** Number of occupied slots. */
  get taken(): number {
    return this.#slots.size;
  }

  /** Number of all slots. */
  get capacity(): number {
    return this.#capacity;
  }

  /** Renews the slot of follower `name`, or assigns it one. Returns false if none is available for its origin. */
  take(name: string, origin: string, nowMs: number): boolean {
    const slot = this.#slots.get(name);
    if (slot === undefined && !this.#freeSlot(origin, nowMs)) return false;
    this.#slots.set(name, { origin, untilMs: nowMs + holdMs });
    assert(this.#slots.size <= this.#capacity, "the occupied slots are within the capacity");
    return true;
  }

  /** Frees a slot for a newcomer if necessary and possible. Returns whether one is free. */
  #freeSlot(origin: string, nowMs: number): boolean {
    if (this.#slots.size < this.#capacity) return true;
    for (const [name, { untilMs }] of this.#slots) if (untilMs < nowMs) this.#slots.delete(name);
    if (this.#slots.size < this.#capacity) return true;
    const byOrigin = new Map<string, string[]>();
    for (const [name, { origin: followerOrigin }] of this.#slots)
      byOrigin.set(followerOrigin, [...(byOrigin.get(followerOrigin) ?? []), name]);
    const [mostCrowded = []] = [...byOrigin.values()].sort((a, b) => b.length - a.length);
    const sameOrigin = byOrigin.get(origin)?.length ?? 0;
    return mostCrowded.length > sameOrigin + 1 && this.#slots.delete(mostCrowded[0] ?? "");
  }
}
