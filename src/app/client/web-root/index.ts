/**
 * Keeps the trees of a web root current as plain files, for `smalti export`. Start with `export-web-root.ts`, and then
 * `exporter.ts`, which has the steps of an update.
 *
 * The web root records what belongs to the export (`ownership.ts`). A private ledger (`ledger.ts`) caches what each path
 * should hold and what it does hold. An update records the changes of a tree in it (`record-changes.ts`), and then works
 * off the pending paths (`place-files.ts`), so a later run can continue after a crash. `scan-files.ts` corrects the
 * ledger from the disk. `proofs/` writes the metadata of a static mirror.
 */

export type { WebRootExportOptions, WebRootLinkOptions, WebRootUpdate } from "./export-options.ts";
export {
  besidePendingTakedown,
  checkWebRoot,
  exportWebRoot,
  linkedSource,
} from "./export-web-root.ts";
