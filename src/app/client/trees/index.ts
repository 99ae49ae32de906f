/**
 * The client for trees. It trusts no server, and verifies every response against the genesis. Start with
 * `read/mirror-client.ts` (`MirrorClient`) and `publish/publish.ts` (`publishChanges`).
 *
 * - `read/`: fetches and exports content, and ranks servers by their behaviour (`ServerPool`).
 * - `publish/`: scans a directory, plans and uploads an update, and waits for its receipt; also embargoed releases.
 * - `select/`: decides which paths count: filter rules of rsync, `.smaltiignore`, and links to follow.
 * - `static/`: writes the metadata of a static mirror (`MetadataWriter`), and reads from such mirrors.
 * - `trust/`: follows epochs (`EpochTrust`), detects rollbacks and stale states, checks clocks and evidence.
 * - `audit/`: samples a mirror's files, and collects the writers' durability reports.
 */

export {
  type Trust,
  type VerifiedHead,
  type VerifiedReceipt,
  verifyHead,
  verifyReceipt,
} from "../../../core/proof/index.ts";
export { ServerError } from "../../shared/http/index.ts";
export { type AuditReport, auditMirror } from "./audit/audit.ts";
export { type FileAvailability, sampleAvailability } from "./audit/availability.ts";
export { type DurabilityReport, fetchDurabilityReport } from "./audit/durability.ts";
export { requestSigned } from "./audit/served-receipt.ts";
export { writeDurably } from "./durable-file.ts";
export type { LogWitnessOptions } from "./log-witness/witnessed-heads.ts";
export { compareIndex, compareTrees, type OrderedDifference } from "./publish/compare-tries.ts";
export {
  asDirectory,
  compareDestination,
  findDestination,
  findFileDestination,
  joinTreePath,
} from "./publish/destination.ts";
export {
  liftEmbargo,
  listEmbargoes,
  type PublishedEmbargo,
  publishEmbargoed,
  withdrawEmbargo,
} from "./publish/embargo.ts";
export { fetchCuts, findCopies, totalLength } from "./publish/find-copies.ts";
export { indexDirectory } from "./publish/index-directory.ts";
export {
  compareListed,
  countListedFiles,
  type ListedPath,
  PathSet,
  scanListed,
} from "./publish/listed-paths.ts";
export { LocalTreeError } from "./publish/local-error.ts";
export {
  filesByDigest,
  type LocalLeaf,
  resolveDirectory,
  resolveFile,
  scanDirectory,
  scanFile,
} from "./publish/local-tree.ts";
export { LostContent, type Supplied } from "./publish/lost-content.ts";
export { fetchProtocol } from "./publish/network-protocol.ts";
export { claimedOverlap, findOverlap, mayShareMore, type ReadLocal } from "./publish/overlap.ts";
export { type Overlay, overlayOf } from "./publish/overlay.ts";
export {
  changeOf,
  directoriesAbove,
  filesNeededToDelete,
  type Plan,
  planPublish,
  refuseMassDeletion,
} from "./publish/plan.ts";
export { certifiedPolicy } from "./publish/policy-version.ts";
export { refuseForeignKey, refuseSecret, refuseSecretFiles } from "./publish/private-keys.ts";
export {
  changePublisher,
  publishChanges,
  resubmit,
  type SignedContent,
} from "./publish/publish.ts";
export { ApprovalNeededError, ConflictError, RefusedError } from "./publish/publish-errors.ts";
export { publishFile } from "./publish/publish-file.ts";
export {
  agreementThreshold,
  fetchLeafIndex,
  fetchNewestReceipt,
  fetchReceipt,
  type Published,
  requestStatus,
} from "./publish/receipts.ts";
export { fetchRefusalCause } from "./publish/refusal-cause.ts";
export { findRenamedBases, renamedBases } from "./publish/renamed-bases.ts";
export { fetchRuleContext } from "./publish/rule-context.ts";
export { ScanFiles } from "./publish/scan-files.ts";
export { ScratchFile } from "./publish/scratch-file.ts";
export { shareRecipients } from "./publish/share-keys.ts";
export { batchesOf, Spool } from "./publish/spool.ts";
export {
  contentOf,
  type PlannedChange,
  publishStream,
  type StreamOptions,
} from "./publish/staged-publish.ts";
export { fetchStagingTerms } from "./publish/staging-terms.ts";
export { submitWithFailover } from "./publish/submit.ts";
export type { PublishProgress } from "./publish/upload-progress.ts";
export { countLocalFiles } from "./publish/walk-local.ts";
export type { WitnessStatus } from "./publish/witnesses.ts";
export {
  agreedRefusal,
  findRefusal,
  requestAny,
  requestQuorum,
  sortByResponsiveness,
} from "./read/any-server.ts";
export { applyPlan } from "./read/apply-plan.ts";
export { compareLocal } from "./read/compare-local.ts";
export { ContentClient, locateContent, streamChunksOf } from "./read/content-client.ts";
export { CopyIndex } from "./read/copy-index.ts";
export type { WithheldFile } from "./read/copy-plan.ts";
export { type CopyGoal, type CopyPlan, planCopyChanges, planWholeCopy } from "./read/copy-plan.ts";
export { CopyRecord, type CopyState } from "./read/copy-record.ts";
export { ExportError } from "./read/export-target.ts";
export { type ExportResult, exportTree } from "./read/export-tree.ts";
export type { ChunkedFile } from "./read/fetch-chunks.ts";
export { isLocalIoError } from "./read/local-io.ts";
export { AbsentError, MirrorClient } from "./read/mirror-client.ts";
export { findObstacles } from "./read/obstacles.ts";
export { pairDirectories } from "./read/pair-directories.ts";
export {
  invalidResponse,
  type Lie,
  NoHonestServerError,
  quorumOf,
  ServerPool,
} from "./read/server-pool.ts";
export { countLeaves, fetchDescents, streamDifferences } from "./read/tree-queries.ts";
export { contentRank, isIndexPath, writeRank } from "./read/write-rank.ts";
export { excludedBy, type FilterRule } from "./select/filter-rules.ts";
export type { PathTest } from "./select/rsync-pattern.ts";
export { Selection } from "./select/selection.ts";
export { MetadataWriter } from "./static/metadata-writer.ts";
export { getMetadata } from "./static/plain-http.ts";
export { NoticeBoard } from "./takedown/notice-board.ts";
export { submitNotice } from "./takedown/submit-notice.ts";
export { type ClockReading, type HostClock, readClocks } from "./trust/clock-reading.ts";
export { EpochTrust, HopFile, verifyAcrossEpochs } from "./trust/epoch-trust.ts";
export { fetchHops, type VerifiedHop } from "./trust/epochs.ts";
export { checkReceipt } from "./trust/evidence.ts";
export { checkAge } from "./trust/head-age.ts";
export {
  ForkError,
  type HighWaterMark,
  MarkFile,
  type MarkStore,
  StaleError,
} from "./trust/high-water.ts";
export { advanceByAll, fetchNewestBase, type ProvenBase, proveBase } from "./trust/newest-base.ts";
export { fetchSkips } from "./trust/skips.ts";
export { ClockFile, WritersClock } from "./trust/writers-clock.ts";
