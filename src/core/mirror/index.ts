export { type Conviction, offenceKey } from "./about-hosts.ts";
export { endsAt } from "./administration.ts";
export {
  type Appended,
  type AppendRecord,
  appendIdOf,
  appendOf,
  type ClientNumbers,
  numbersIn,
  numbersPerMs,
  placeIn,
  readAppend,
  signAppend,
  storedNumbers,
} from "./append.ts";
export {
  blobsOf,
  type Change,
  type ChangeList,
  changesDigest,
  decodeChanges,
  encodeChanges,
  encodingChanges,
} from "./changes.ts";
export { DirectoryStore } from "./directory.ts";
export {
  type DirectoryNode,
  directoriesIn,
  MissingNodeError,
  type NodeReader,
  nodeBytesMax,
  nodeDigest,
  readNode,
} from "./directory-node.ts";
export { decodeSeal, type Embargo, hasShare } from "./embargo-state.ts";
export {
  contentKeyOf,
  newEmbargo,
  newTime,
  openedUpdateIds,
  releasedMark,
} from "./embargo-terms.ts";
export { embargoRefusal, pendingShare, resharedIn, termsOf } from "./embargoes.ts";
export { EncodedChanges } from "./encoded-changes.ts";
export {
  chunksDigest,
  type Entry,
  fingerprint,
  type Leaf,
  type NamedEntry,
  sameLeaf,
} from "./entry.ts";
export type { Executing } from "./execute.ts";
export type {
  Executed,
  MirrorConfig,
  MirrorEvent,
  MirrorView,
  MissingChanges,
  OrderedBatch,
  OrderedMessage,
  Writes,
} from "./execution.ts";
export { readFetchRequest, signFetchRequest } from "./fetch-request.ts";
export { executing } from "./guard.ts";
export { Holding } from "./holding.ts";
export { liarAbout } from "./joint-evidence.ts";
export { JointHolder, signaturesFor, type Want } from "./joint-holder.ts";
export {
  decodeCustody,
  decodeSignedCheckpoint,
  decodeSigning,
} from "./joint-state.ts";
export {
  dealOwnedKey,
  encodeJointWord,
  isDkgMessage,
  isJointWordSigned,
  type JointSaying,
  readJointWord,
  type SignedJointWord,
  signersOf,
  signingKeysOf,
} from "./joint-word.ts";
export { decryptShare, holderAmong, type KeyShare } from "./key-dealer.ts";
export { senderFault } from "./key-sender.ts";
export { type Sharings, sessionsOf, sharingId, sharingsOf } from "./key-sessions.ts";
export { hashedPath, keySpaces, padded, stateKeys } from "./keys.ts";
export {
  decodeLeaf,
  decodeStateBody,
  encodeLeaf,
  encodeStateBody,
  type LogLeaf,
  type OutcomeCode,
  type StateBody,
  stateDigest,
} from "./leaves.ts";
export { withLeaf } from "./ledger.ts";
export {
  decide,
  encodeErased,
  encodeFreshKeys,
  encodeReady,
  encodeTimeUp,
  encodeTransferred,
  keysOf,
  onReady,
  readChange,
  type SignedChange,
  signChange,
  signProposed,
  withSignatures,
} from "./membership.ts";
export {
  exportCollisions,
  isPlainTreeName,
  isTreeName,
  nameFault,
  parsePath,
  parseTreePath,
  sealedTreeName,
  unsealedTreeName,
} from "./path.ts";
export {
  forbiddenPath,
  isTreePattern,
  mayApprove,
  mayRegister,
  mayWrite,
  missingApprovals,
  type Policy,
  policyDigest,
  quotaOf,
} from "./policy.ts";
export {
  type ConvictionRecord,
  type DueRecord,
  decodeConviction,
  decodeDue,
  decodeHeightRecord,
  decodeOutcome,
  type HeightRecord,
  type OutcomeRecord,
} from "./records.ts";
export { RegistryWait } from "./registry-wait.ts";
export {
  announceShareKeys,
  encodeShareKeys,
  isRegistryComplete,
  readShareKeys,
  recipientsIn,
} from "./share-keys.ts";
export type { ShareKeys } from "./share-keys-codec.ts";
export {
  encodeWord,
  isWordSigned,
  isWordTrue,
  readShareWord,
  type SignedWord,
  signDealt,
  signShown,
} from "./share-word.ts";
export {
  isCovered,
  isSignature,
  type KeyRule,
  logRule,
  madeBeside,
  noRule,
  readRule,
  rulesFor,
  rulesOn,
  type SignatureForm,
  type SigningRule,
  signatureForms,
  signingRules,
  unsignedNarinfo,
  writeRule,
} from "./signing-rules.ts";
export { messagesAtOnce } from "./signings.ts";
export type { SkipLeaf } from "./skips.ts";
export {
  decodeState,
  encodeState,
  genesisState,
  hourMs,
  hourOf,
  type MirrorState,
  type PendingUpdate,
  waitedMs,
} from "./state.ts";
export {
  cutSnapshot,
  decodeSnapshotRecord,
  encodeSnapshotList,
  isSlice,
  readPiece,
  readSnapshotList,
  replicatedSpaces,
  type SnapshotEntry,
  type SnapshotList,
  type SnapshotRecord,
  snapshotRef,
} from "./state-snapshot.ts";
export {
  applyChanges,
  type Descent,
  type Difference,
  descend,
  differences,
  leavesOf,
  lookup,
} from "./tree.ts";
export {
  type ChangesRef,
  encodeHeld,
  messageKinds,
  readApproval,
  readHeld,
  readPardon,
  readPolicy,
  readUpdate,
  type SignedUpdate,
  signApproval,
  signedSource,
  signPardon,
  signPolicy,
  signUpdate,
  type UpdateRecord,
  type UpdateSource,
  updateBody,
  updateOf,
} from "./update.ts";
