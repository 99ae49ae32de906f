export {
  type Trust,
  type VerifiedHead,
  type VerifiedReceipt,
  verifyHead,
  verifyReceipt,
} from "../../../core/proof/index.ts";
export { ServerError } from "../../shared/http/index.ts";
export { type AuditReport, auditMirror } from "./audit/audit.ts";
export { askDurability, type DurabilityReport } from "./audit/durability.ts";
export { type HeldFile, holdersOf } from "./audit/holders.ts";
export { askSigned } from "./audit/served-receipt.ts";
export {
  changeEmbargo,
  type Embargoed,
  type ListedEmbargo,
  listEmbargoes,
  publishEmbargoed,
} from "./publish/embargo.ts";
export { LocalTreeError } from "./publish/local-error.ts";
export { type LocalLeaf, scanDirectory, scanFile } from "./publish/local-tree.ts";
export type { Witnessed } from "./publish/observed.ts";
export { askSums, overlapOf, type ReadLocal, statedOverlap } from "./publish/overlap.ts";
export {
  directoriesAbove,
  isLikeLocal,
  type Plan,
  planPublish,
  refuseMassDeletion,
} from "./publish/plan.ts";
export { certifiedPolicy, policyOf } from "./publish/policy-version.ts";
export { refuseSecret, refuseSecretFiles } from "./publish/private-keys.ts";
export {
  ApprovalNeededError,
  ConflictError,
  changePublisher,
  newestReceipt,
  type Published,
  publishChanges,
  RefusedError,
  receiptOf,
  resubmit,
} from "./publish/publish.ts";
export { ScanCache } from "./publish/scan-cache.ts";
export { shareRecipients } from "./publish/share-keys.ts";
export type { PublishProgress } from "./publish/upload.ts";
export { walkLocal } from "./publish/walk-local.ts";
export { answeringFirst, askAny, mostOf, refusalIn } from "./read/any-server.ts";
export { ChunkSums } from "./read/chunk-sums.ts";
export { type ChunkedFile, ContentClient } from "./read/content-client.ts";
export { ExportError, type ExportResult, exportTree, isUnfinished } from "./read/export-tree.ts";
export { AbsentError, MirrorClient } from "./read/mirror-client.ts";
export { type Lie, NoHonestServerError, quorumOf, ServerPool, wrong } from "./read/server-pool.ts";
export { type ClockReading, type HostClock, readClocks } from "./trust/clock-reading.ts";
export { EpochTrust, HopFile, verifyAcrossEpochs } from "./trust/epoch-trust.ts";
export { type FoundHop, hopsFrom } from "./trust/epochs.ts";
export { checkAge } from "./trust/head-age.ts";
export {
  ForkError,
  type HighWaterMark,
  MarkFile,
  type MarkStore,
  StaleError,
} from "./trust/high-water.ts";
export { checkReceipt } from "./trust/proven-lie.ts";
export { fetchSkips } from "./trust/skips.ts";
export { ClockFile, WritersClock } from "./trust/writers-clock.ts";
