/**
 * A host's data directory. Read `host-store.ts` first: `HostStore` writes the write-ahead log, the guard (last-signed
 * record) and the state in a crash-safe order, and recovers them at a restart. `Archive` reads heights and proofs from
 * the state, `keys.ts` lists the host's local keys, and `data-format.ts` migrates older directories.
 *
 * - `log/`: the index of the write-ahead log, and the batches and certificates that are served to followers.
 * - `epochs/`: which group and epoch the data belong to, epoch changes, splits, and state transfer by snapshot.
 * - `recovery/`: rebuilding a lost state, and rewinding the state after a refounding.
 */

export { Archive, type CertifiedHead, type PinnedTrees } from "./archive.ts";
export {
  dataFormat,
  downgradeData,
  migrateData,
  readDataFormat,
  removeState,
} from "./data-format.ts";
export { type CheckedSnapshots, checkSnapshots } from "./epochs/check-snapshots.ts";
export {
  type ContestedRefounding,
  decideContest,
  hasLaterCommit,
  isContestDecided,
  isRefoundingRefused,
  readContest,
  storeContest,
} from "./epochs/contested-refounding.ts";
export { readHops, storeHop } from "./epochs/epoch-end.ts";
export {
  type EpochPosition,
  type EpochPositionInputs,
  followerEpochFault,
  isEpochFinished,
  newestKnownNetwork,
  resolveEpochPosition,
} from "./epochs/epoch-position.ts";
export { trailDirectoryName } from "./epochs/epoch-trail.ts";
export { type Allotment, allotSpace } from "./epochs/fetched-snapshots.ts";
export { type GroupEpoch, isSameGroupEpoch, readGroupEpoch } from "./epochs/group-epoch.ts";
export { readSplits, storeSplit } from "./epochs/known-splits.ts";
export { SnapshotFiles } from "./epochs/snapshot-files.ts";
export { installSnapshot, scheduleInstall, unfinishedTransfer } from "./epochs/state-transfer.ts";
export {
  certifiedSnapshotRecord,
  createSnapshot,
  type EpochSnapshot,
  offerSnapshot,
  readOfferedSnapshot,
  readPieceList,
  readUnconfirmedSnapshot,
  removeOrphanedPieces,
} from "./epochs/stored-snapshots.ts";
export { HostStore, type LogRequest } from "./host-store.ts";
export type { KnownSkips } from "./known-skips.ts";
export { BatchArchive } from "./log/batch-archive.ts";
export { missingRegistersError, refuseMissingContent } from "./missing-log.ts";
export {
  localStorageBackend,
  openHostStore,
  reopenHostStore,
  type StorageBackend,
  toStorageError,
} from "./open-store.ts";
export { readChangeList } from "./read-change-list.ts";
export { hasMissedUpgrade } from "./recovery/missed-upgrade.ts";
export { rebuildState, writersToRecoverMin } from "./recovery/rebuild.ts";
export { rewind } from "./recovery/rewind.ts";
export { openExistingState } from "./stopped-data.ts";
export { lastDue, readMirrorState } from "./stored-state.ts";
