export {
  type Trust,
  type VerifiedHead,
  type VerifiedReceipt,
  verifyHead,
  verifyReceipt,
} from "../../core/proof/index.ts";
export { ServerError } from "../http/index.ts";
export { answeringFirst, askAny, mostOf, refusalIn } from "./any-server.ts";
export { Appender } from "./appender.ts";
export { type AuditReport, auditMirror } from "./audit.ts";
export {
  appendMessages,
  type LoggedMessage,
  tailMessages,
  tailOfAny,
} from "./broadcast-client.ts";
export { ChunkSums } from "./chunk-sums.ts";
export { type ClockReading, type HostClock, readClocks } from "./clock-reading.ts";
export { type ChunkedFile, ContentClient } from "./content-client.ts";
export { askDurability, type DurabilityReport } from "./durability.ts";
export {
  changeEmbargo,
  type Embargoed,
  type ListedEmbargo,
  listEmbargoes,
  publishEmbargoed,
} from "./embargo.ts";
export { EpochTrust, HopFile, verifyAcrossEpochs } from "./epoch-trust.ts";
export { type FoundHop, hopsFrom } from "./epochs.ts";
export { ExportError, type ExportResult, exportTree, isUnfinished } from "./export-tree.ts";
export { checkAge } from "./head-age.ts";
export {
  ForkError,
  type HighWaterMark,
  MarkFile,
  type MarkStore,
  StaleError,
} from "./high-water.ts";
export { type HeldFile, holdersOf } from "./holders.ts";
export { LocalTreeError } from "./local-error.ts";
export { type LocalLeaf, scanDirectory, scanFile } from "./local-tree.ts";
export { AbsentError, MirrorClient } from "./mirror-client.ts";
export type { Witnessed } from "./observed.ts";
export { askSums, overlapOf, type ReadLocal, statedOverlap } from "./overlap.ts";
export {
  directoriesAbove,
  isLikeLocal,
  type Plan,
  planPublish,
  refuseMassDeletion,
} from "./plan.ts";
export { certifiedPolicy, policyOf } from "./policy-version.ts";
export { refuseSecret, refuseSecretFiles } from "./private-keys.ts";
export { checkReceipt } from "./proven-lie.ts";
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
} from "./publish.ts";
export { ScanCache } from "./scan-cache.ts";
export { askSigned } from "./served-receipt.ts";
export { type Lie, NoHonestServerError, ServerPool, wrong } from "./server-pool.ts";
export { shareRecipients } from "./share-keys.ts";
export { fetchSkips } from "./skips.ts";
export { twoAtOnce } from "./two-at-once.ts";
export type { PublishProgress } from "./upload.ts";
export { walkLocal } from "./walk-local.ts";
export { ClockFile, WritersClock } from "./writers-clock.ts";
