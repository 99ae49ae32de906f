export { Archive, type CertifiedHead, type HeadProof, type PinnedTrees } from "./archive.ts";
export { BatchArchive } from "./batch-archive.ts";
export {
  type Contest,
  contestIn,
  decideContest,
  isDecided,
  isRefused,
  keepContest,
} from "./contested.ts";
export { dataFormat, formatOf, migrateData, removeState } from "./data-format.ts";
export { hopsIn, keepHop } from "./epoch-end.ts";
export { trailName } from "./epoch-trail.ts";
export { HostStore, type Question } from "./host-store.ts";
export { keepSplit, splitsIn } from "./kept-splits.ts";
export type { KnownSkips } from "./known-skips.ts";
export { hasMissedUpgrade } from "./missed-upgrade.ts";
export { diskWith, type HostStoreParts, openHostStore, reopenHostStore } from "./open-store.ts";
export { rebuildState } from "./rebuild.ts";
export { rewind } from "./rewind.ts";
export type { SnapshotFiles } from "./snapshot-files.ts";
export { isPassed, newestKnown, type Stage, type StageOf, stageFault, stageOf } from "./stage.ts";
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
} from "./state-transfer.ts";
export { isAt, type StoredStage, stageIn } from "./stored-stage.ts";
export { stateIn } from "./stored-state.ts";
