/**
 * Committees and their reconfiguration (`docs/spec/epochs.md`).
 *
 * Start with `genesis.ts`: `Network` is a validated network in one epoch, built from a `Genesis` and an
 * `EpochConfiguration` of `Member`s. Administrators sign a `CommitteeChange` (`changes.ts`), `approve.ts` counts their
 * signatures, and `membership.ts` computes the next epoch from the approved changes. `upgrade.ts` covers protocol
 * versions, and `independence.ts` finds members that may fail together.
 */

export { approve, changeApprovers, missingSignatures } from "./approve.ts";
export { consensusVerifier, signatureBinding } from "./bound-signatures.ts";
export {
  budgetFault,
  type ChangeRecord,
  type CommitteeChange,
  changeRecordShape,
  changeRecordValue,
  changeText,
  endsEpoch,
  isImmediate,
} from "./changes.ts";
export {
  configurationDigest,
  decodeConfiguration,
  type EpochConfiguration,
  encodeConfiguration,
  isFaultIntolerant,
  resizeCommittee,
} from "./configuration.ts";
export {
  buildNetwork,
  epochOf,
  firstEpochOf,
  type Genesis,
  lineageOf,
  type Network,
  type NetworkParent,
  networkOf,
  refoundingsOf,
  successorOf,
  supportsEmbargoes,
  supportsThresholdKeys,
  withAddresses,
} from "./genesis.ts";
export { independenceFaults } from "./independence.ts";
export { isKeyLost, keepsTooFewHolders } from "./lost-key.ts";
export {
  addressFault,
  isJoinRequestSigned,
  type JoinRequest,
  joinRequestShape,
  joinRequestValue,
  type LabelName,
  type Labels,
  labelNames,
  labelsShape,
  labelsValue,
  type Member,
  signJoinRequest,
} from "./member.ts";
export {
  areKeysUnused,
  type ChangeContext,
  emptyMembership,
  type FreshKeys,
  isEnding,
  joinerOf,
  type Membership,
  nextEpoch,
  nextStartMs,
  type Proposal,
  plan,
  type SnapshotRef,
  withdrawalFault,
} from "./membership.ts";
export { membershipShape, membershipValue } from "./membership-codec.ts";
export { withoutProtocolEntry, withProtocolEntry } from "./protocol-entry.ts";
export {
  type ProtocolSupport,
  releaseShape,
  signSupport,
  supportersOf,
  type Upgrade,
} from "./upgrade.ts";
