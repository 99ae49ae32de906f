import { assert, compareText, defined } from "../base/index.ts";
import { refKey } from "./block.ts";
import type { CommitRule } from "./commit-rule.ts";
import {
  authorCount,
  type GraphReader,
  leadersOf,
  type Slot,
  type SlotPosition,
  type Vertex,
} from "./graph.ts";

/** The decision on one leader slot. A violation proves that more than f writers are Byzantine. */
export type Decision<V extends Vertex = Vertex> =
  | {
      readonly kind: "commit";
      readonly slot: Slot;
      readonly block: V;
      readonly by: "direct" | "indirect";
    }
  | { readonly kind: "skip"; readonly slot: Slot; readonly by: "direct" | "indirect" }
  | { readonly kind: "undecided"; readonly slot: Slot }
  | { readonly kind: "violation"; readonly slot: Slot; readonly blocks: readonly V[] };

export interface RuleView<V extends Vertex = Vertex> {
  readonly graph: GraphReader<V>;
  readonly rule: CommitRule;
  readonly leadersPerRound: number;
}

/**
 * Returns the decisions on the slots after `cursor`, in slot order, up to the first undecided one (`dag.md` §8).
 * A pure function of the graph: a larger graph only extends the result.
 */
export function decideFrom<V extends Vertex>(
  view: RuleView<V>,
  cursor: SlotPosition,
): Decision<V>[] {
  assert(cursor.rank < view.leadersPerRound, "the cursor is a leader slot, or before the first");
  const decisions: Decision<V>[] = [];
  for (let round = highestDecidable(view); round >= cursor.round; round--) {
    const slots = leadersOf(round, view.rule.n, view.leadersPerRound);
    for (const slot of slots.toReversed()) {
      if (slot.round === cursor.round && slot.rank <= cursor.rank) continue;
      decisions.unshift(decideSlot(view, slot, decisions));
    }
  }
  const firstUndecided = decisions.findIndex((decision) => decision.kind === "undecided");
  return firstUndecided < 0 ? decisions : decisions.slice(0, firstUndecided);
}

/**
 * Returns the highest round with a slot that may be decided, because the round above it has enough blocks. Higher slots
 * are all undecided. Leaving them out changes nothing: a missing anchor decides as little as an undecided one.
 */
function highestDecidable<V extends Vertex>({ graph, rule }: RuleView<V>): number {
  let round = graph.highestRound - 1;
  while (round > 0 && graph.atRound(round + 1).length < leastQuorum(rule)) round--;
  return round;
}

/** Decides one slot, given the decisions of all later slots in slot order. */
function decideSlot<V extends Vertex>(
  view: RuleView<V>,
  slot: Slot,
  later: readonly Decision<V>[],
): Decision<V> {
  return (
    decideDirect(view, slot) ?? decideIndirect(view, slot, later) ?? { kind: "undecided", slot }
  );
}

/** Whether a block votes for another: that is its parent, one round below, and it does not abstain. */
function votesFor(voter: Vertex, block: Vertex): boolean {
  return voter.votes.has(block.key) && voter.abstains !== true;
}

function votersFor<V extends Vertex>(voters: readonly V[], block: Vertex): V[] {
  return voters.filter((voter) => votesFor(voter, block));
}

function nonVoteCount(voters: readonly Vertex[], block: Vertex): number {
  return authorCount(voters.filter((voter) => !votesFor(voter, block)));
}

/** Whether x, at r+2, certifies a block: among the parents of x are `quorum` of the `votes` for the block, at r+1. */
function certifies(x: Vertex, votes: readonly Vertex[], quorum: number): boolean {
  return authorCount(votes.filter((vote) => x.votes.has(vote.key))) >= quorum;
}

function decideDirect<V extends Vertex>(
  { graph, rule }: RuleView<V>,
  slot: Slot,
): Decision<V> | undefined {
  const voters = graph.atRound(slot.round + 1);
  const candidates = graph.atSlot(slot.round, slot.author);
  if (
    authorCount(voters) >= rule.skipQuorum &&
    candidates.every((block) => nonVoteCount(voters, block) >= rule.skipQuorum)
  ) {
    return { kind: "skip", slot, by: "direct" };
  }
  const committed = candidates.filter(
    (block) => isFastCommitted(voters, block, rule) || isSlowCommitted(graph, block, rule),
  );
  const [block] = committed;
  if (block === undefined) return undefined;
  if (committed.length > 1) return { kind: "violation", slot, blocks: committed };
  return { kind: "commit", slot, block, by: "direct" };
}

function isFastCommitted(
  voters: readonly Vertex[],
  block: Vertex,
  { fastQuorum }: CommitRule,
): boolean {
  return fastQuorum !== undefined && authorCount(votersFor(voters, block)) >= fastQuorum;
}

/** Returns the fewest votes, or blocks without a vote, that any direct decision needs. */
function leastQuorum({ skipQuorum, fastQuorum, certificateQuorum }: CommitRule): number {
  assert(skipQuorum > 0, "no slot is skipped without a quorum");
  return Math.min(skipQuorum, fastQuorum ?? skipQuorum, certificateQuorum ?? skipQuorum);
}

function isSlowCommitted(graph: GraphReader, block: Vertex, rule: CommitRule): boolean {
  const { certificateQuorum, commitQuorum } = rule;
  if (certificateQuorum === undefined || commitQuorum === undefined) return false;
  const upper = graph.atRound(block.ref.round + 2);
  if (upper.length < commitQuorum) return false;
  const votes = votersFor(graph.atRound(block.ref.round + 1), block);
  const certificates = upper.filter((x) => certifies(x, votes, certificateQuorum));
  return authorCount(certificates) >= commitQuorum;
}

/**
 * Decides a slot by its anchor: the first slot, at least `depth` rounds later, that is not skipped. Only the anchor's
 * causal history may be read, since all hosts have the same one.
 */
function decideIndirect<V extends Vertex>(
  view: RuleView<V>,
  slot: Slot,
  later: readonly Decision<V>[],
): Decision<V> | undefined {
  const anchor = later.find(
    ({ kind, slot: { round } }) => round >= slot.round + view.rule.depth && kind !== "skip",
  );
  if (anchor?.kind !== "commit") return undefined;
  assert(anchor.block.ref.round === anchor.slot.round, "an anchor's block is in its slot");
  const history = causalHistory(view.graph, anchor.block, slot.round + 1);
  const inHistory = (round: number): V[] =>
    view.graph.atRound(round).filter((x) => history.has(x.key));
  const block = chooseFromHistory(view, slot, inHistory);
  return block === undefined
    ? { kind: "skip", slot, by: "indirect" }
    : { kind: "commit", slot, block, by: "indirect" };
}

/**
 * Returns the block that the anchor's history commits, if any: one with a certificate, else one with a weak quorum of
 * votes. Of several, the smallest digest wins.
 */
function chooseFromHistory<V extends Vertex>(
  { graph, rule }: RuleView<V>,
  slot: Slot,
  inHistory: (round: number) => V[],
): V | undefined {
  const candidates = graph.atSlot(slot.round, slot.author);
  const { certificateQuorum, weakQuorum } = rule;
  assert((certificateQuorum ?? weakQuorum) !== undefined, "a rule can commit indirectly");
  if (certificateQuorum !== undefined) {
    const upper = inHistory(slot.round + 2);
    const certified = candidates.filter((block) => {
      const votes = votersFor(graph.atRound(slot.round + 1), block);
      return upper.some((x) => certifies(x, votes, certificateQuorum));
    });
    if (certified.length > 0) return smallestDigest(certified);
  }
  if (weakQuorum === undefined) return undefined;
  const voters = inHistory(slot.round + 1);
  const weak = candidates.filter((block) => authorCount(votersFor(voters, block)) >= weakQuorum);
  // A Byzantine leader can cause several candidates. None of them was committed directly (A3), so any choice is safe as
  // long as all hosts make the same one. An assertion that there is only one would be a remote crash.
  return weak.length > 0 ? smallestDigest(weak) : undefined;
}

function smallestDigest<V extends Vertex>(blocks: readonly V[]): V {
  const sorted = blocks.toSorted((a, b) => compareText(a.ref.digest, b.ref.digest));
  return defined(sorted[0], "a candidate");
}

/** Returns the keys of a block and of its ancestors down to `lowestRound`. */
function causalHistory(
  graph: GraphReader,
  block: Vertex,
  lowestRound: number,
): ReadonlySet<string> {
  assert(block.ref.round > lowestRound, "a history reaches below its block");
  const history = new Set([block.key]);
  const stack: Vertex[] = [block];
  for (let vertex = stack.pop(); vertex !== undefined; vertex = stack.pop()) {
    for (const parent of vertex.parents) {
      if (parent.round < lowestRound) continue;
      const known = graph.get(refKey(parent));
      if (known === undefined || history.has(known.key)) continue;
      history.add(known.key);
      stack.push(known);
    }
  }
  return history;
}
