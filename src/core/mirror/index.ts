/**
 * The replicated state machine. `executing` applies an `OrderedBatch` to a `MirrorState`, and returns the new state, store
 * writes and events, identically on every host. Read `execute.ts` first. Beside it are the store keys, the leaves of the
 * transparency log, state snapshots, and the code that skips an execution unit that throws.
 *
 * - `tree/`: paths, directories (Merkle tries) and change lists.
 * - `update/`: signed updates, the policy, quotas and pending updates.
 * - `governance/`: administrators' changes, the next epoch, and convictions.
 * - `embargo/`: embargoed releases, with the resharing of their keys and their decryption.
 * - `threshold/`: threshold keys: distributed key generation (DKG), resharing, FROST signing and signing rules.
 */

export {
  type Appended,
  type AppendRecord,
  appendIdOf,
  appendOf,
  type ClientNumbers,
  decodeClientNumbers,
  encodeClientNumbers,
  findAppended,
  numbersPerMs,
  readAppend,
  signAppend,
  unsupportedAppend,
} from "./append.ts";
export { embargoRefusal, embargoTerms } from "./embargo/embargo-rules.ts";
export { decodeSeal, type Embargo, hasShare } from "./embargo/embargo-state.ts";
export {
  isReleased,
  neverMs,
  newEmbargo,
  readTerms,
  releasedMark,
  rescheduleTerms,
} from "./embargo/embargo-terms.ts";
export { readOpenedEmbargo } from "./embargo/embargoes.ts";
export { checkShareMessage, resharingsTo } from "./embargo/share-checks.ts";
export {
  encodeShareMessage,
  isShareMessageSigned,
  isShareProofValid,
  readShareMessage,
  signResharing,
  signReveal,
} from "./embargo/share-message.ts";
export { executing } from "./executing.ts";
export type {
  Executed,
  Executing,
  MirrorConfig,
  MirrorEvent,
  MirrorView,
  MissingChanges,
  OrderedBatch,
  OrderedMessage,
  Writes,
} from "./execution.ts";
export { endsAt } from "./governance/administration.ts";
export {
  type Conviction,
  isAboutShare,
  isAvoided,
  isPardonable,
  isProvenEnough,
  offenceKey,
  readConviction,
  type ShareFault,
  shareFaultCodes,
} from "./governance/convictions.ts";
export {
  decide,
  encodeErased,
  encodeFreshKeys,
  encodeReady,
  encodeTimeUp,
  encodeTransferred,
  nodeKeysOf,
  onReady,
  readChange,
  type SignedChange,
  signChange,
  signProposed,
  withSignatures,
} from "./governance/membership.ts";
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
  type ConvictionRecord,
  type DueRecord,
  decodeConviction,
  decodeDue,
  decodeHeightRecord,
  decodeOutcome,
  type HeightRecord,
  type OutcomeRecord,
} from "./records.ts";
export type { SkipLeaf } from "./skips.ts";
export {
  isAlwaysHeld,
  isLastChangeNeeded,
  selectedEntries,
  stampBytes,
} from "./snapshot-contents.ts";
export { divisibleSources } from "./staging/stage.ts";
export {
  decodeState,
  encodeState,
  genesisState,
  hourMs,
  hourOf,
  type MirrorState,
  type PendingUpdate,
  voteIdOf,
} from "./state.ts";
export {
  cutSnapshot,
  decodeSnapshotRecord,
  encodeSnapshotList,
  isSlice,
  PieceCutter,
  readPiece,
  readSnapshotList,
  replicatedSpaces,
  type SnapshotEntry,
  type SnapshotList,
  type SnapshotRecord,
  snapshotRef,
  stateSlices,
} from "./state-snapshot.ts";
export {
  isInForce,
  type Notice,
  noticeCovers,
  noticesAbout,
  noticesTree,
  readNotices,
} from "./takedown/notices.ts";
export {
  encodeTakedown,
  readTakedown,
  signTakedown,
  type Takedown,
  type TakedownRecord,
} from "./takedown/takedown-record.ts";
export { takedownHistoryFault, takedownSignersFault } from "./takedown/takedown-rules.ts";
export { decryptShare, findHolder, type KeyShare } from "./threshold/key-dealer.ts";
export { findFaultyMessage } from "./threshold/key-evidence.ts";
export { forwardingFault } from "./threshold/key-sender.ts";
export {
  type DkgSession,
  openSessions,
  readSharings,
  type Sharings,
  sharingId,
} from "./threshold/key-sessions.ts";
export {
  decodeSignedCheckpoint,
  decodeSigning,
  keyOffences,
} from "./threshold/key-state.ts";
export {
  dealImportedKey,
  encodeThresholdMessage,
  isThresholdMessageSigned,
  isV2Message,
  readThresholdMessage,
  type SignedThresholdMessage,
  signingKeysOf,
  type ThresholdMessageBody,
  thresholdKeyHolders,
} from "./threshold/messages.ts";
export { RegistryWait } from "./threshold/registry-wait.ts";
export {
  announcedRecipients,
  announceShareKeys,
  encodeShareKeys,
  isRegistryComplete,
  readShareKeys,
} from "./threshold/share-keys.ts";
export type { ShareKeys } from "./threshold/share-keys-codec.ts";
export { Shareholder, type SigningRequest, signaturesFor } from "./threshold/shareholder.ts";
export { updatesBeingSigned } from "./threshold/signature-gate.ts";
export { linkedPath, signatureLinks } from "./threshold/signature-links.ts";
export { isWaitingAt } from "./threshold/signature-wait.ts";
export {
  areExclusive,
  formatClash,
  isCovered,
  isSignature,
  isSignatureOf,
  type KeyRule,
  logRule,
  noRule,
  readRule,
  rulesForChanges,
  rulesForPath,
  type SignatureForm,
  type SigningRule,
  signatureFilePaths,
  signatureForms,
  signedFile,
  signingRules,
  unsignedNarinfo,
  writeRule,
} from "./threshold/signing-rules.ts";
export { messagesPerRequestMax } from "./threshold/signings.ts";
export { correctedMs, decodeTimeReset, timeResets } from "./time-resets.ts";
export {
  firstEntries,
  type ListingWindow,
  listingNames,
  listingWindow,
  streamLeaves,
} from "./tree/bounded-listing.ts";
export {
  blobsOf,
  type Change,
  type ChangeList,
  changesDigest,
  countChanges,
  decodeChanges,
  encodeChanges,
  encodingChanges,
  mayBeChanges,
  newDirectories,
  type StageLink,
  weighingChanges,
} from "./tree/changes.ts";
export { changesBetween } from "./tree/changes-between.ts";
export { DirectoryStore } from "./tree/directory.ts";
export {
  type DirectoryNode,
  directoriesIn,
  loadNode,
  MissingNodeError,
  type NodeReader,
  nibble,
  nodeBytesMax,
  nodeDigest,
  readNode,
} from "./tree/directory-node.ts";
export { EncodedChanges } from "./tree/encoded-changes.ts";
export {
  chunksDigest,
  type Entry,
  fingerprint,
  type Leaf,
  type NamedEntry,
  sameLeaf,
} from "./tree/entry.ts";
export { linkHopsMax, resolveLinkTarget } from "./tree/link-target.ts";
export type { PathSet } from "./tree/mirrored-set.ts";
export { MirroredSet } from "./tree/mirrored-set.ts";
export {
  exportCollisions,
  foldName,
  isPlainTreeName,
  isSealedTreeName,
  isStagingTreeName,
  isTreeName,
  nameFault,
  parsePath,
  parseTreePath,
  releasedTreeName,
  sealedTreeName,
  stagingTreeName,
} from "./tree/path.ts";
export { PathCursor } from "./tree/path-cursor.ts";
export { PathHistory } from "./tree/path-history.ts";
export {
  applyChanges,
  type Descent,
  type Difference,
  descend,
  differences,
  leavesOf,
  lookup,
} from "./tree/tree.ts";
export { type WalkItem, walkChanges } from "./tree/walk-changes.ts";
export { buildersDigest } from "./update/builders.ts";
export { listBytesMaxOf, quotaWeightOf } from "./update/commit-budget.ts";
export {
  type EarlyFetchRequest,
  readFetchRequest,
  signFetchRequest,
} from "./update/fetch-request.ts";
export {
  expiryText,
  forbiddenPath,
  isTreePattern,
  mayApprove,
  mayRegister,
  mayWrite,
  missingApprovals,
  type Policy,
  patternsDigest,
  policyDigest,
  quotaOf,
  writablePatterns,
} from "./update/policy.ts";
export { recordId } from "./update/signed.ts";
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
} from "./update/update.ts";
