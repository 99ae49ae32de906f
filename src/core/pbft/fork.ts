import type { Author } from "../base/index.ts";
import { read } from "../codec/index.ts";
import type { VerifyContext } from "./config.ts";
import { type ConflictingVotes, conflictOf, judge } from "./misbehaviour.ts";
import type { Certified } from "./proposal.ts";
import { actionShape, readDecidedRecord, types } from "./records.ts";
import type { QuorumCertificate, Vote } from "./vote.ts";

/** A record of a write-ahead log, of any algorithm and epoch. */
export interface RawRecord {
  readonly type: number;
  readonly bytes: Uint8Array;
}

/** Returns the batch that a record decides, without verifying it. */
export function decisionIn({ type, bytes }: RawRecord): Certified | undefined {
  const record = type === types.decided ? readDecidedRecord(bytes) : undefined;
  return record?.ok ? record.value.decided : undefined;
}

function votesOf(certificate: QuorumCertificate | null | undefined): readonly Vote[] {
  if (!certificate) return [];
  const { signatures, ...ballot } = certificate;
  return signatures.map((signature) => ({ ...ballot, ...signature }));
}

/** Returns all votes in a record, without verifying them: a writer's own, and those that justified it. */
export function votesIn(record: RawRecord): readonly Vote[] {
  if (record.type !== types.action) return votesOf(decisionIn(record)?.certificate);
  const action = read(record.bytes, actionShape, "record");
  if (!action.ok) return [];
  if (action.value.type !== "prepare")
    return [action.value.vote, ...votesOf(action.value.prepared?.certificate)];
  const { vote, roundChanges, certificate } = action.value.proposal;
  return [action.value.vote, vote, ...roundChanges, ...votesOf(certificate)];
}

/**
 * Returns one proof against each writer of which two of these votes contradict each other.
 *
 * Let two headers be decided at one height, the first in round r. In the first round from r on in which a quorum prepared
 * another header, f+1 writers either voted for both, or denied their COMMIT of round r in the round changes of the
 * proposal. Every honest writer that prepared that proposal has logged it.
 */
export function conflictsAmong(
  votes: readonly Vote[],
  context: VerifyContext,
): ReadonlyMap<Author, ConflictingVotes> {
  const proofs = new Map<Author, ConflictingVotes>();
  for (const [i, first] of votes.entries())
    for (const second of votes.slice(i + 1)) {
      if (proofs.has(first.author) || conflictOf(first, second) === undefined) continue;
      const proof = { kind: "conflicting-votes", votes: [first, second] } as const;
      if (judge(proof, context).ok) proofs.set(first.author, proof);
    }
  return proofs;
}
