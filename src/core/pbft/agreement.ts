/**
 * The rules of agreement on one height [IBFT, Algorithms 2 to 4], with the justifications of [QBFT], whose predicates
 * the comments name. They depart from it in one way: a proposal is also its leader's PREPARE.
 *
 * Each rule returns an action that the writer may take. Safety depends on these rules alone, however rarely and in
 * whatever order the caller applies them, provided that an action is durable before its vote leaves the host.
 */

import { type Author, assert } from "../base/index.ts";
import type { SignContext, VerifyContext } from "./config.ts";
import { type Header, isValidSuccessor, leaderOf } from "./header.ts";
import { type Certified, isBallotFor, type Proposal, type ProvenRoundChange } from "./proposal.ts";
import {
  type Ballot,
  isCertificateSigned,
  isQuorum,
  isVoteSigned,
  type Position,
  preparedRound,
  type QuorumCertificate,
  type RoundChange,
  type SignedBallot,
  signVote,
} from "./vote.ts";

/** A vote that a writer signs, with what allowed it. */
export type Action =
  | ({ readonly type: "round-change" } & ProvenRoundChange)
  | { readonly type: "prepare"; readonly vote: SignedBallot; readonly proposal: Proposal }
  | { readonly type: "commit"; readonly vote: SignedBallot; readonly prepared: Certified };

type ActionOf<T extends Action["type"]> = Extract<Action, { readonly type: T }>;

/** A writer's state at the height after `last`. It follows from the writer's actions at that height. */
export interface RoundState {
  readonly last: Header;
  readonly round: number;
  /** Its actions in this round. */
  readonly roundChange?: ActionOf<"round-change">;
  readonly prepare?: ActionOf<"prepare">;
  /** Its last COMMIT of any round, whose header is the prepared value. */
  readonly commit?: ActionOf<"commit">;
}

/** The messages of one height that a writer has, its own included: at most one of each kind for each writer. */
export interface Received {
  readonly proposals: readonly Proposal[];
  readonly prepares: readonly SignedBallot[];
  readonly commits: readonly SignedBallot[];
  readonly roundChanges: readonly ProvenRoundChange[];
  /** Returns the result of `verify`, which it may remember. An invalid message is a fault of its sender. */
  check(sender: Author, message: object, verify: () => boolean): boolean;
}

/** What allows a leader to propose. If a header is prepared, the leader must propose that one. */
export interface Justification {
  readonly roundChanges: readonly RoundChange[];
  readonly prepared: Certified | null;
}

/** The state before a writer's first action at the height after `last`. */
export const initialState = (last: Header): RoundState => ({ last, round: 0 });

const heightOf = ({ last }: RoundState): number => last.index + 1;

/** Returns the state after an action. A restart replays the logged actions with it. */
export function applyAction(state: RoundState, action: Action): RoundState {
  const { last, round, commit } = state;
  assert(action.vote.height === heightOf(state), "an action belongs to the current height");
  if (action.type === "round-change") {
    assert(action.vote.round > round, "rounds only grow");
    return { last, round: action.vote.round, roundChange: action, ...(commit && { commit }) };
  }
  assert(action.vote.round === round, "a writer votes only in its current round");
  if (action.type === "commit") return { ...state, commit: action };
  assert(state.prepare === undefined, "a writer accepts one proposal in a round");
  return { ...state, prepare: action };
}

// ── round changes ──

/** `UponRoundTimeout`, and the second case of `UponRoundChange`: leaves all earlier rounds. */
export function changeRound(state: RoundState, round: number, context: SignContext): Action {
  return roundChangeWith(
    state.commit?.prepared ?? null,
    { height: heightOf(state), round },
    context,
  );
}

/** Signs a ROUND-CHANGE that names `prepared`. */
export function roundChangeWith(
  prepared: Certified | null,
  position: Position,
  context: SignContext,
): ActionOf<"round-change"> {
  const named = prepared && { round: prepared.certificate.round, digest: prepared.header.digest };
  const content = { phase: "round-change", ...position, prepared: named } as const;
  return { type: "round-change", vote: signVote(content, context), prepared };
}

/** The highest round that at least `writers` writers say they have entered. With f+1, it is `UponRoundChange`'s. */
export function roundEnteredBy(writers: number, { roundChanges }: Received): number {
  return roundChanges.map(({ vote }) => vote.round).sort((a, b) => b - a)[writers - 1] ?? 0;
}

// ── proposals ──

/** `isReceivedProposalJustification`: what allows this round's leader to propose, once it has arrived. */
export function justify(
  { round }: RoundState,
  received: Received,
  context: VerifyContext,
): Justification | undefined {
  if (round === 0) return { roundChanges: [], prepared: null };
  const { quorum } = context.config;
  const candidates = received.roundChanges.filter(({ vote }) => vote.round === round);
  if (candidates.length < quorum) return undefined;
  const signed = candidates
    .filter(({ vote }) => received.check(vote.author, vote, () => isVoteSigned(vote, context)))
    .sort((a, b) => preparedRound(b.vote) - preparedRound(a.vote));
  // A claim without proof must not keep the leader from using the other round changes.
  const highest = signed.findIndex((change) =>
    received.check(change.vote.author, change, () => isProven(change, context)),
  );
  const chosen = highest < 0 ? [] : signed.slice(highest, highest + quorum);
  if (chosen.length < quorum) return undefined;
  return { roundChanges: chosen.map(({ vote }) => vote), prepared: chosen[0]?.prepared ?? null };
}

/** Whether a quorum has prepared exactly what a round change names. */
export function isProven({ vote, prepared }: ProvenRoundChange, context: VerifyContext): boolean {
  if (vote.prepared === null || prepared === null) return vote.prepared === prepared;
  const { header, certificate } = prepared;
  return (
    vote.height === header.index &&
    vote.prepared.round === certificate.round &&
    vote.prepared.digest === header.digest &&
    isBallotFor(certificate, "prepare", header) &&
    isCertificateSigned(certificate, context)
  );
}

/** `UponBlockTimeout`, and the first case of `UponRoundChange`: the leader proposes. */
export function propose(
  state: RoundState,
  header: Header,
  { roundChanges, prepared }: Justification,
  context: SignContext,
): Action {
  assert(leaderOf(state.last, state.round) === context.self, "only the leader proposes");
  assert(header === (prepared?.header ?? header), "the leader proposes the prepared header");
  const vote = signVote(ballotFor("prepare", state, header), context);
  const certificate = prepared?.certificate ?? null;
  return { type: "prepare", vote, proposal: { vote, header, roundChanges, certificate } };
}

/** `isValidProposal`: the proposal of this round's leader, if it is justified and this writer has accepted none. */
export function validProposal(
  state: RoundState,
  received: Received,
  context: VerifyContext,
): Proposal | undefined {
  if (state.prepare !== undefined) return undefined;
  const leader = leaderOf(state.last, state.round);
  const proposal = received.proposals.find(
    ({ vote }) => vote.author === leader && vote.round === state.round,
  );
  if (proposal === undefined) return undefined;
  const { vote } = proposal;
  const isValid =
    received.check(leader, vote, () => isVoteSigned(vote, context)) &&
    received.check(leader, proposal, () => isJustified(proposal, state.last, context));
  return isValid ? proposal : undefined;
}

/** `isProposalJustification`. */
function isJustified(proposal: Proposal, last: Header, context: VerifyContext): boolean {
  const { vote, header, roundChanges, certificate } = proposal;
  if (header.index !== last.index + 1 || !isBallotFor(vote, "prepare", header)) return false;
  if (!hasRoundBegun(proposal, context)) return false;
  const highest = Math.max(-1, ...roundChanges.map(preparedRound));
  if (highest < 0)
    return (
      certificate === null &&
      header.round === vote.round &&
      isValidSuccessor(header, last, context.config)
    );
  const change = roundChanges.find(
    ({ prepared }) => prepared?.round === highest && prepared.digest === header.digest,
  );
  if (change === undefined || certificate === null) return false;
  return isProven({ vote: change, prepared: { header, certificate } }, context);
}

/** Whether a quorum has entered the proposal's round (`validRoundChange`). Round 0 needs no entry. */
function hasRoundBegun({ vote, roundChanges }: Proposal, context: VerifyContext): boolean {
  if (vote.round === 0) return roundChanges.length === 0;
  return (
    isQuorum(roundChanges, context.config) &&
    roundChanges.every(({ height, round }) => height === vote.height && round === vote.round) &&
    roundChanges.every((change) => isVoteSigned(change, context))
  );
}

// ── votes ──

/** `UponProposal`: sends PREPARE for the result of {@link validProposal}. */
export function prepare(state: RoundState, proposal: Proposal, context: SignContext): Action {
  const vote = signVote(ballotFor("prepare", state, proposal.header), context);
  return { type: "prepare", vote, proposal };
}

/** `UponPrepare`: sends COMMIT once a quorum has sent PREPARE for the proposal that this writer accepted in this round. */
export function commit(
  state: RoundState,
  received: Received,
  context: SignContext & VerifyContext,
): Action | undefined {
  if (state.prepare === undefined || state.commit?.vote.round === state.round) return undefined;
  const { header } = state.prepare.proposal;
  const certificate = certify(ballotFor("prepare", state, header), received, context);
  if (certificate === undefined) return undefined;
  const vote = signVote(ballotFor("commit", state, header), context);
  return { type: "commit", vote, prepared: { header, certificate } };
}

/** `UponCommit`, for any one round as in [IBFT, Algorithm 2]: the COMMITs of a quorum for a header that is known here. */
export function decide(
  state: RoundState,
  received: Received,
  context: VerifyContext,
): Certified | undefined {
  const { commits, proposals } = received;
  // A quorum of equal votes cannot begin any later in the list.
  const firsts = commits.slice(0, Math.max(0, commits.length - context.config.quorum + 1));
  const known = [state.prepare?.proposal, state.commit?.prepared, ...proposals];
  for (const vote of firsts) {
    const header = known.find((one) => one && isBallotFor(vote, "commit", one.header))?.header;
    const certificate = header && certify(vote, received, context);
    if (header !== undefined && certificate !== undefined) return { header, certificate };
  }
  return undefined;
}

function ballotFor(phase: Ballot["phase"], state: RoundState, { digest }: Header): Ballot {
  return { phase, height: heightOf(state), round: state.round, digest };
}

/** Collects a quorum of equal votes. It verifies none before there are enough, and no more than it needs. */
function certify(
  { phase, height, round, digest }: Ballot,
  received: Received,
  context: VerifyContext,
): QuorumCertificate | undefined {
  const { quorum } = context.config;
  const votes = (phase === "prepare" ? received.prepares : received.commits).filter(
    (vote) => vote.round === round && vote.digest === digest,
  );
  if (votes.length < quorum) return undefined;
  const signatures: SignedBallot[] = [];
  for (const vote of votes) {
    if (received.check(vote.author, vote, () => isVoteSigned(vote, context))) signatures.push(vote);
    if (signatures.length === quorum) return { phase, height, round, digest, signatures };
  }
  return undefined;
}
