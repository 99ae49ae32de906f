/** An event that an author created after it had seen its parents, such as a signed block. */
export interface CausalEvent {
  readonly key: string;
  readonly author: number;
  /** A Lamport clock: increases with each event of an author, and is above those of its parents. */
  readonly round: number;
  readonly parents: readonly string[];
}

/** For each author, the round of its last event in the causal past. */
export type VectorClock = ReadonlyMap<number, number>;

/**
 * Derives vector clocks from signed references, so no message needs to carry one. Parents must come before their
 * children; missing ones are ignored.
 */
export function vectorClocks(events: Iterable<CausalEvent>): ReadonlyMap<string, VectorClock> {
  const clocks = new Map<string, VectorClock>();
  for (const { key, author, round, parents } of events) {
    const clock = new Map<number, number>();
    for (const parent of parents)
      for (const [otherAuthor, otherRound] of clocks.get(parent) ?? [])
        clock.set(otherAuthor, Math.max(clock.get(otherAuthor) ?? 0, otherRound));
    clocks.set(key, clock.set(author, round));
  }
  return clocks;
}

/** Whether the event with clock `a` happened before the one with clock `b`, so that it may have caused it. */
export function happenedBefore(a: VectorClock, b: VectorClock): boolean {
  let isLess = [...b.keys()].some((author) => !a.has(author));
  for (const [author, round] of a) {
    const other = b.get(author) ?? 0;
    if (round > other) return false;
    isLess ||= round < other;
  }
  return isLess;
}

/**
 * Returns a causal chain from the first event to the last, in which each one references the one before. Empty if the
 * first is not in the causal past of the last.
 */
export function chainBetween(
  events: ReadonlyMap<string, CausalEvent>,
  clocks: ReadonlyMap<string, VectorClock>,
  [first, last]: readonly [string, string],
): readonly CausalEvent[] {
  const start = clocks.get(first);
  const chain: CausalEvent[] = [];
  for (let event = events.get(last); event !== undefined && start !== undefined;) {
    chain.unshift(event);
    if (event.key === first) return chain;
    const next = event.parents.includes(first)
      ? first
      : event.parents.find((parent) => happenedBefore(start, clocks.get(parent) ?? new Map()));
    event = next === undefined ? undefined : events.get(next);
  }
  return [];
}
