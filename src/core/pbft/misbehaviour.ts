import { fail, ok, type Result, toHex } from "../base/index.ts";
import { encode, fields } from "../codec/index.ts";
import type { Finding, MisbehaviourKind } from "../consensus/index.ts";
import type { VerifyContext } from "./config.ts";
import {
  compareVotes,
  isVoteSigned,
  preparedRound,
  type Vote,
  voteShape,
  voteValue,
} from "./vote.ts";

/** Two votes at one height, of which an honest writer signs at most one. */
export interface ConflictingVotes {
  readonly kind: "conflicting-votes";
  readonly votes: readonly [Vote, Vote];
}

/** Sorts two votes in the order of signing, and otherwise by their encoding. */
function sorted([a, b]: ConflictingVotes["votes"]): ConflictingVotes["votes"] {
  const hex = (vote: Vote): string => toHex(encode(voteValue(vote)));
  const order = compareVotes(a, b);
  return order < 0 || (order === 0 && hex(a) < hex(b)) ? [a, b] : [b, a];
}

export const conflictingVotes: MisbehaviourKind<ConflictingVotes> = {
  kind: "conflicting-votes",
  code: 20,
  value: ({ votes }) => sorted(votes).map(voteValue),
  shape: (value, what) => {
    const [first, second] = fields(2)(value, what);
    return { kind: "conflicting-votes", votes: [voteShape(first, what), voteShape(second, what)] };
  },
};

/** Describes how two votes contradict each other, if they do. It does not verify them. */
export function conflictOf(a: Vote, b: Vote): string | undefined {
  if (a.author !== b.author || a.height !== b.height) return undefined;
  const [first, second] = compareVotes(a, b) <= 0 ? [a, b] : [b, a];
  if (first.phase === "round-change") return undefined;
  const { height, round, digest } = first;
  if (second.phase !== "round-change")
    return second.round === round && second.digest !== digest
      ? `voted for two batches in round ${round} of height ${height}`
      : undefined;
  const prepared = preparedRound(second);
  const isDenied = prepared < round || (prepared === round && second.prepared?.digest !== digest);
  return first.phase === "commit" && isDenied
    ? `denied its commit vote of round ${round} of height ${height}`
    : undefined;
}

/** Verifies a proof. Error code: NOT_PROVEN. */
export function judge({ votes }: ConflictingVotes, context: VerifyContext): Result<Finding> {
  const deed = conflictOf(...votes);
  if (deed === undefined) return fail("NOT_PROVEN", "the votes do not contradict each other");
  if (!votes.every((vote) => isVoteSigned(vote, context)))
    return fail("NOT_PROVEN", "a vote is not signed by its writer");
  const [{ author, height }] = votes;
  return ok({ author, offence: `conflicting-votes ${height}`, deed });
}
