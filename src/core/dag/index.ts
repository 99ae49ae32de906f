/**
 * The consensus algorithm `dag`: an uncertified DAG of blocks whose references count as votes, after Mysticeti
 * (specified in `dag.md`). `protocol.ts` is the entry point, and `participant.ts` is one writer's instance.
 *
 * Read `machine.ts` first. It drives `block.ts` (validity), `admission.ts`, `suspended-blocks.ts` (missing parents),
 * `graph.ts`, `decide.ts`, `linearize.ts`, `ordering.ts`, `proposer.ts`, `pacing.ts` and `commit-votes.ts`.
 * `commit-rule.ts` has the quorums and the inequalities A1–A8. Communication is in `messages.ts`, `handshake.ts`,
 * `intake.ts` (verifies all input), `peer-requests.ts`, `commit-range.ts` (state transfer) and `crash-recovery.ts`.
 * `records.ts`, `certificate.ts` and `misbehaviour.ts` define what is stored or shown to others.
 */

export { blockTime, isAbstention } from "./abstention.ts";
export {
  type Block,
  blockFromWire,
  blockSigningBytes,
  type CommitVote,
  type DagConfig,
  encodeHeader,
  genesisRef,
  type Header,
  headerDigest,
  type Ref,
  refKey,
  type SignedHeader,
  type VerifiedBlock,
  verifyBlock,
  verifySignedHeader,
  wireOf,
} from "./block.ts";
export { readCertificate } from "./certificate.ts";
export {
  type Commit,
  commitDigest,
  encodeCommit,
} from "./commit.ts";
export { type CommitHeaders, commitHeadersShape } from "./commit-headers.ts";
export type { CommitRange } from "./commit-range.ts";
export {
  type CommitRule,
  commitRule,
  mayStall,
  type RuleName,
  splitGroupRule,
} from "./commit-rule.ts";
export {
  type DagParameters,
  type DagSetting,
  dagForVerifiers,
  dagGenesisSettings,
  dagSettingOf,
  parseDagParameters,
} from "./configure.ts";
export { type Decision, decideFrom } from "./decide.ts";
export type { DagEffect, DagInput } from "./effects.ts";
export { Graph, leadersOf, type Vertex, votesOf } from "./graph.ts";
export { dagForJudges } from "./judge-only.ts";
export { DagMachine } from "./machine.ts";
export {
  type DagMessage,
  decodeDagMessage,
  encodeDagMessage,
  isDagMessage,
} from "./messages.ts";
export type { DagMisbehaviour } from "./misbehaviour.ts";
export type { DagRecovery } from "./options.ts";
export { dag, dagConfigOf } from "./protocol.ts";
export { blockOf, nameOf } from "./records.ts";
