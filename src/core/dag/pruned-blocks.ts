import { assert, limits } from "../base/index.ts";
import type { Ref } from "./block.ts";

/**
 * Remembers the blocks that the newest commits have pruned, for inventories; the log serves them. These commits may lack
 * a certificate, and then a peer can reach this host's horizon only by deciding them from the same blocks.
 */
export class PrunedBlocks {
  /** Oldest first. Bound: one entry for each of the commits that may lack a certificate, and one for a restart. */
  readonly #byCommit: (readonly Ref[])[] = [];

  /** Records what a commit has pruned, or what a restart finds below the horizon. */
  add(refs: readonly Ref[]): void {
    this.#byCommit.push(refs.toSorted((a, b) => a.round - b.round));
    if (this.#byCommit.length > limits.commitVotesMax + 1) this.#byCommit.shift();
    assert(this.#byCommit.length <= limits.commitVotesMax + 1, "few commits are remembered");
  }

  /** Infinite if there is no block. */
  get lowestRound(): number {
    return this.#byCommit.find(({ length }) => length > 0)?.[0]?.round ?? Number.POSITIVE_INFINITY;
  }

  /** Returns the blocks from a round on, the lowest rounds first. */
  from(round: number): Ref[] {
    return this.#byCommit.flat().filter((ref) => ref.round >= round);
  }
}
