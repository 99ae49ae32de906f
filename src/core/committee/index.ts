export { approve, decidersOf, missingSignatures } from "./approve.ts";
export {
  type ChangeRecord,
  type CommitteeChange,
  changeRecordShape,
  changeRecordValue,
  changeText,
  isAtOnce,
} from "./changes.ts";
export {
  configurationDigest,
  decodeConfiguration,
  type EpochConfiguration,
  encodeConfiguration,
  isFractionBudget,
  resized,
} from "./configuration.ts";
export {
  buildNetwork,
  epochOf,
  firstEpochOf,
  type Genesis,
  knowsEmbargoes,
  knowsJointKeys,
  lineageOf,
  type Network,
  type NetworkParent,
  networkOf,
  refoundingsOf,
  successorOf,
} from "./genesis.ts";
export { independenceFaults } from "./independence.ts";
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
  areFresh,
  emptyMembership,
  type FreshKeys,
  isEnding,
  joinerOf,
  type Membership,
  nextEpoch,
  type Present,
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
