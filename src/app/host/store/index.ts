/**
 * A host's data directory. Read `host-store.ts` first: `HostStore` writes the write-ahead log, the guard (last-signed
 * record) and the state in a crash-safe order, and recovers them at a restart. `Archive` reads heights and proofs from
 * the state, `keys.ts` lists the host's local keys, and `data-format.ts` migrates older directories.
 *
 * - `log/`: the index of the write-ahead log, and the batches and certificates that are served to followers.
 * - `epochs/`: which group and epoch the data belong to, epoch changes, splits, and state transfer by snapshot.
 * - `recovery/`: rebuilding a lost state, and rewinding the state after a refounding.
 */

export { Archive, type CertifiedHead, type HeadProof, type PinnedTrees } from "./archive.ts";
export { dataFormat, formatOf, migrateData, removeState } from "./data-format.ts";
export {
  type Contest,
  contestIn,
  decideContest,
  isDecided,
  isRefused,
  keepContest,
} from "./epochs/contested.ts";
export { hopsIn, keepHop } from "./epochs/epoch-end.ts";
export { trailName } from "./epochs/epoch-trail.ts";
export { keepSplit, splitsIn } from "./epochs/kept-splits.ts";
export type { SnapshotFiles } from "./epochs/snapshot-files.ts";
export {
  isPassed,
  newestKnown,
  type Stage,
  type StageOf,
  stageFault,
  stageOf,
} from "./epochs/stage.ts";
export {
  certifiedName,
  installSnapshot,
  keepSnapshot,
  listOf,
  madeSnapshot,
  makeSnapshot,
  type NamedSnapshot,
  removeStrays,
  scheduleInstall,
  snapshotHere,
  unfinishedTransfer,
} from "./epochs/state-transfer.ts";
export { isAt, type StoredStage, stageIn } from "./epochs/stored-stage.ts";
export { HostStore, type Question } from "./host-store.ts";
export type { KnownSkips } from "./known-skips.ts";
export { BatchArchive } from "./log/batch-archive.ts";
export { diskWith, type HostStoreParts, openHostStore, reopenHostStore } from "./open-store.ts";
export { hasMissedUpgrade } from "./recovery/missed-upgrade.ts";
export { rebuildState } from "./recovery/rebuild.ts";
export { rewind } from "./recovery/rewind.ts";
export { stateIn } from "./stored-state.ts";
