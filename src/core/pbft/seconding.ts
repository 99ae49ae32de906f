/**
 * If more than f writers have lost their disks, the intact ones are no quorum, and no nonce could be ordered. A
 * recovering writer then seconds them: it signs only what every intact writer has signed. So a quorum with its vote is
 * backed by all intact writers, one of which is in every other quorum and remembers what it signed there.
 *
 * Such a vote can contradict one that the writer has forgotten. That takes more than f faults.
 */

import type { Author, Digest } from "../base/index.ts";
import {
  type Action,
  isProven,
  type Received,
  type RoundState,
  roundChangeWith,
} from "./agreement.ts";
import type { SignContext, VerifyContext } from "./config.ts";
import type { Certified } from "./proposal.ts";
import type { SignedBallot } from "./vote.ts";

/** The header for which all these writers have voted in a round, if there is one. */
export function unanimous(
  votes: readonly SignedBallot[],
  writers: readonly Author[],
  round: number,
): Digest | undefined {
  const digests = writers.map(
    (author) => votes.find((vote) => vote.author === author && vote.round === round)?.digest,
  );
  return digests.every((digest) => digest === digests[0]) ? digests[0] : undefined;
}

/** Whether all these writers have reached a round. */
export function haveEntered(
  writers: readonly Author[],
  round: number,
  { roundChanges }: Received,
): boolean {
  return writers.every((author) =>
    roundChanges.some(({ vote }) => vote.author === author && vote.round >= round),
  );
}

/** Follows the intact writers once all are in one later round, and names the highest header that any has prepared. */
export function secondRoundChange(
  state: RoundState,
  received: Received,
  intact: readonly Author[],
  context: SignContext & VerifyContext,
): Action | undefined {
  const changes = received.roundChanges.filter(({ vote }) => intact.includes(vote.author));
  const round = changes[0]?.vote.round ?? 0;
  const isDue =
    round > state.round &&
    changes.length === intact.length &&
    changes.every(({ vote }) => vote.round === round) &&
    changes.every((one) => received.check(one.vote.author, one, () => isProven(one, context)));
  if (!isDue) return undefined;
  const [highest = null] = [state.commit, ...changes]
    .flatMap((one): Certified | readonly [] => one?.prepared ?? [])
    .sort((a, b) => b.certificate.round - a.certificate.round);
  return roundChangeWith(highest, { height: state.last.index + 1, round }, context);
}
