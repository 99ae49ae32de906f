import { type Author, assert, limits } from "../base/index.ts";
import { type Ref, refKey, type VerifiedBlock } from "./block.ts";
import type { Entry } from "./entry.ts";
import type { Graph } from "./graph.ts";
import type { Ordering } from "./ordering.ts";
import type { SuspendedBlocks } from "./suspended-blocks.ts";

/** Queries on the blocks in memory, for peers and for this host. */
export class KnownBlocks {
  readonly #self: Author | undefined;
  readonly #graph: Graph<Entry>;
  readonly #suspended: SuspendedBlocks;
  readonly #ordering: Ordering;

  constructor(deps: {
    readonly self: Author | undefined;
    readonly graph: Graph<Entry>;
    readonly suspended: SuspendedBlocks;
    readonly ordering: Ordering;
  }) {
    this.#self = deps.self;
    this.#graph = deps.graph;
    this.#suspended = deps.suspended;
    this.#ordering = deps.ordering;
  }

  /** Returns the blocks of a round. */
  at(round: number): readonly VerifiedBlock[] {
    return this.#graph.atRound(round).map(({ block }) => block);
  }

  /** Returns the newest block of `author`. The handshake reports it to that writer, for crash recovery. */
  newestOf(author: Author): VerifiedBlock | undefined {
    return this.#graph.newestOf(author, Number.POSITIVE_INFINITY)?.block;
  }

  /**
   * Returns this host's blocks above `round`, oldest first, which a newly linked peer lacks. If one response cannot
   * hold them, only the newest are returned: the peer fetches their ancestors by reference.
   */
  ownAbove(round: number): VerifiedBlock[] {
    const own = [...this.#graph.vertices()]
      .filter(({ ref }) => ref.author === this.#self && ref.round > round)
      .map(({ block }) => block);
    let bytes = 0;
    const last = own.findLastIndex(({ wire }) => {
      bytes += wire.length;
      return bytes > limits.fetchBytesMax;
    });
    assert(own.length === 0 || last < own.length - 1, "the newest own block fits a response");
    return own.slice(last + 1);
  }

  /**
   * Returns the blocks from a round on, the lowest rounds first, as many as one message holds. A peer whose order
   * stalls may lack some of them.
   */
  inventory(fromRound: number): Ref[] {
    const { pruned, prunedRound } = this.#ordering;
    const inGraph = this.#graph
      .between(Math.max(fromRound, prunedRound) - 1, Number.POSITIVE_INFINITY)
      .map(({ ref }) => ref);
    return [...pruned.from(fromRound), ...inGraph].slice(0, limits.inventoryRefsMax);
  }

  /** Returns a twin: another block of the same slot. */
  twinOf({ round, author, digest }: Ref): VerifiedBlock | undefined {
    return this.#graph.atSlot(round, author).find(({ ref }) => ref.digest !== digest)?.block;
  }

  /**
   * Returns the earlier blocks of the author on which its new block should build and does not. A block that was not
   * admitted proves nothing. Only rounds in the graph are searched, whatever rounds the block names.
   */
  skippedBy({ ref, header }: VerifiedBlock): Ref[] {
    const key = refKey(ref);
    if (this.#graph.get(key) === undefined && !this.#suspended.has(key)) return [];
    assert(header.parents[0]?.author === ref.author, "the first parent is the author's own");
    return this.#graph
      .between(header.parents[0]?.round ?? 0, ref.round)
      .filter((entry) => entry.ref.author === ref.author)
      .map((entry) => entry.ref);
  }
}
