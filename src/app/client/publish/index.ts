/**
 * Plans an update, uploads it, and waits for its receipt. Start with `publish.ts` (`publishChanges`).
 *
 * `index-directory.ts` finds the changes in a directory, `staged-publish.ts` sends a large update in parts, and
 * `embargo.ts` an embargoed release.
 */

export { fetchChangeList } from "./change-list.ts";
export { compareIndex, compareTrees, type OrderedDifference } from "./compare-tries.ts";
export {
  asDirectory,
  compareDestination,
  findDestination,
  findFileDestination,
  joinTreePath,
} from "./destination.ts";
export {
  liftEmbargo,
  listEmbargoes,
  type PublishedEmbargo,
  publishEmbargoed,
  withdrawEmbargo,
} from "./embargo.ts";
export { foreignKeyIn } from "./foreign-keys.ts";
export { indexDirectory } from "./index-directory.ts";
export {
  compareListed,
  countListedFiles,
  type ListedPath,
  PathSet,
  scanListed,
} from "./listed-paths.ts";
export { LostContent, type Supplied } from "./lost-content.ts";
export { fetchProtocol } from "./network-protocol.ts";
export { type Overlay, overlayOf } from "./overlay.ts";
export { changeOf, type Plan, planPublish } from "./plan.ts";
export { certifiedPolicy } from "./policy-version.ts";
export {
  refuseAllSecrets,
  refuseForeignKey,
  refuseSecret,
  refuseSecretFiles,
} from "./private-keys.ts";
export { changePublisher, publishChanges, resubmit, type SignedContent } from "./publish.ts";
export { ApprovalNeededError, ConflictError, RefusedError } from "./publish-errors.ts";
export { publishFile } from "./publish-file.ts";
export {
  agreementThreshold,
  fetchLeafIndex,
  fetchNewestReceipt,
  fetchReceipt,
  type Published,
  requestStatus,
} from "./receipts.ts";
export { fetchRefusalCause } from "./refusal-cause.ts";
export { fetchRuleContext } from "./rule-context.ts";
export { ScanFiles } from "./scan-files.ts";
export { shareRecipients } from "./share-keys.ts";
export {
  contentOf,
  type PlannedChange,
  publishStream,
  type StreamOptions,
} from "./staged-publish.ts";
export { fetchStagingTerms } from "./staging-terms.ts";
export { submitWithFailover } from "./submit.ts";
export { submitNotice } from "./submit-notice.ts";
export type { PublishProgress } from "./upload-progress.ts";
export type { WitnessStatus } from "./witnesses.ts";
