import { type Author, assert, Round } from "../base/index.ts";
import { type Ref, refKey } from "./block.ts";

/** What the commit rule reads of a block: its slot, its parents, and which of them it votes for. */
export interface Vertex {
  readonly ref: Ref;
  readonly key: string;
  readonly parents: readonly Ref[];
  /** Keys of the parents one round below: a reference to such a parent is a vote for it. */
  readonly votes: ReadonlySet<string>;
  /** Whether it withholds these votes from leaders. It still certifies the votes of its parents. */
  readonly abstains?: boolean;
  readonly tsMs: number;
}

/** Returns the keys of the parents one round below `ref`. */
export function votesOf(ref: Ref, parents: readonly Ref[]): ReadonlySet<string> {
  const votes = new Set<string>();
  for (const parent of parents) if (parent.round === ref.round - 1) votes.add(refKey(parent));
  return votes;
}

/** The read side of the DAG: all that the commit rule may use. */
export interface GraphReader<V extends Vertex = Vertex> {
  readonly highestRound: Round;
  get(key: string): V | undefined;
  /** Blocks of a round, in order of arrival. */
  atRound(round: number): readonly V[];
  atSlot(round: number, author: Author): readonly V[];
}

/** Counts distinct authors, as every quorum does: twins count once. */
export function authorCount(vertices: readonly Vertex[]): number {
  if (vertices.length < 2) return vertices.length;
  const authors = new Set<Author>();
  for (const vertex of vertices) authors.add(vertex.ref.author);
  return authors.size;
}

/** The blocks above the horizon, each with all its ancestors there. */
export class Graph<V extends Vertex> implements GraphReader<V> {
  /**
   * Bound: blocks above the horizon (`gcRounds` below the last leader): one per author and round, and twins that other
   * blocks reference.
   */
  readonly #byKey = new Map<string, V>();
  /** The same blocks by round. Bound: as `#byKey`; they are removed as the horizon advances. */
  readonly #rounds = new Map<number, V[]>();
  #highest: Round = Round(0);
  #lowest = 1;

  get highestRound(): Round {
    return this.#highest;
  }

  get size(): number {
    return this.#byKey.size;
  }

  get(key: string): V | undefined {
    return this.#byKey.get(key);
  }

  atRound(round: number): readonly V[] {
    return this.#rounds.get(round) ?? [];
  }

  atSlot(round: number, author: Author): readonly V[] {
    return this.atRound(round).filter((vertex) => vertex.ref.author === author);
  }

  /** Returns the author's newest block below a round; of twins, the one that arrived first. */
  newestOf(author: Author, belowRound: number): V | undefined {
    for (let round = Math.min(belowRound - 1, this.#highest); round >= this.#lowest; round--) {
      const [first] = this.atSlot(round, author);
      if (first !== undefined) return first;
    }
    return undefined;
  }

  /** All blocks, the lowest rounds first. */
  *vertices(): Generator<V> {
    for (let round = this.#lowest; round <= this.#highest; round++) yield* this.atRound(round);
  }

  /**
   * Returns the blocks of the rounds strictly between two, the lowest rounds first. A Byzantine writer may choose the
   * two rounds, so the loop is bounded by the rounds that are in the graph (pitfall 37a).
   */
  between(above: number, below: number): V[] {
    assert(above < below, "the range is not reversed");
    const blocks: V[] = [];
    const last = Math.min(below - 1, this.#highest);
    for (let round = Math.max(above + 1, this.#lowest); round <= last; round++)
      blocks.push(...this.atRound(round));
    return blocks;
  }

  add(vertex: V): void {
    assert(!this.#byKey.has(vertex.key), "a block enters the graph once");
    assert(vertex.ref.round > 0, "genesis is not in the graph");
    this.#byKey.set(vertex.key, vertex);
    const { round } = vertex.ref;
    const sameRound = this.#rounds.get(round);
    if (sameRound === undefined) this.#rounds.set(round, [vertex]);
    else sameRound.push(vertex);
    if (round > this.#highest) this.#highest = round;
    if (round < this.#lowest) this.#lowest = round;
    this.#assertInvariants();
  }

  /** Removes the rounds up to `horizon` and returns their blocks. */
  prune(horizon: number): V[] {
    const pruned: V[] = [];
    if (horizon < this.#lowest) return pruned;
    const before = this.#byKey.size;
    const oldRounds = [...this.#rounds.keys()].filter((round) => round <= horizon);
    for (const round of oldRounds.sort((a, b) => a - b)) {
      for (const vertex of this.atRound(round)) {
        this.#byKey.delete(vertex.key);
        pruned.push(vertex);
      }
      this.#rounds.delete(round);
    }
    this.#lowest = horizon + 1;
    assert(this.#byKey.size === before - pruned.length, "pruned blocks leave both indexes");
    this.#assertInvariants();
    return pruned;
  }

  #assertInvariants(): void {
    assert(this.#rounds.size <= this.#byKey.size, "every round in the graph has blocks");
    assert(this.#rounds.size > 0 || this.#byKey.size === 0, "every block is in a round");
    assert(this.#byKey.size === 0 || this.#lowest <= this.#highest, "rounds are not reversed");
  }
}

/** A leader slot: `rank` is its position among the leaders of its round. */
export interface Slot {
  readonly round: number;
  readonly rank: number;
  readonly author: Author;
}

export interface SlotPosition {
  readonly round: number;
  readonly rank: number;
}

/** Whether no slot is between the two. */
export function isNextSlot(
  slot: SlotPosition,
  next: SlotPosition,
  leadersPerRound: number,
): boolean {
  if (next.round === slot.round) return next.rank === slot.rank + 1;
  return next.round === slot.round + 1 && next.rank === 0 && slot.rank === leadersPerRound - 1;
}

/** Returns the leaders of a round in order (`dag.md` §7): the first `count` of the committee, rotated by the round. */
export function leadersOf(round: number, n: number, count: number): readonly Slot[] {
  assert(count >= 1 && count <= n, "a round has between one leader and all writers");
  const slots: Slot[] = [];
  for (let rank = 0; rank < count; rank++)
    slots.push({ round, rank, author: ((round + rank) % n) as Author });
  return slots;
}
