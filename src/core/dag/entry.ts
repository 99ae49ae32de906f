import { assert } from "../base/index.ts";
import type { Submission } from "../consensus/index.ts";
import { isAbstention } from "./abstention.ts";
import { refKey, type VerifiedBlock } from "./block.ts";
import { type Vertex, votesOf } from "./graph.ts";

/** A block in the graph, with the state machine's bookkeeping. */
export interface Entry extends Vertex {
  readonly block: VerifiedBlock;
  readonly isEmpty: boolean;
  /** If this host authored the block: its submissions, one per segment. Empty once the block is ordered. */
  submissions: readonly Submission[];
  ordered: boolean;
  /** Whether its payload is not ordered yet and justifies another round. */
  isOpen: boolean;
}

export function createEntry(
  block: VerifiedBlock,
  submissions: readonly Submission[] = [],
  hasAbstentions = false,
): Entry {
  const { ref, header } = block;
  assert(header.parents[0]?.author === ref.author, "a block names its author's previous one first");
  assert(
    submissions.length === 0 || submissions.length === block.segments.length,
    "an own block holds one segment per submission",
  );
  const votes = votesOf(ref, header.parents);
  assert(votes.size > 0, "a valid block has parents in the round before");
  return {
    ref,
    key: refKey(ref),
    parents: header.parents,
    votes,
    abstains: hasAbstentions && isAbstention(header.tsMs),
    tsMs: header.tsMs,
    block,
    isEmpty: header.payload.segments === 0,
    submissions,
    ordered: false,
    isOpen: false,
  };
}
