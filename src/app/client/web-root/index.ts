/**
 * Keeps the trees of a web root current as plain files, for `smalti export`. Start with `web-root.ts`.
 *
 * A private ledger (`ledger.ts`) says what each path should hold and what it does hold. An update records the changes
 * of a tree in it (`record-changes.ts`), and then works off the pending paths (`place-files.ts`), so a later run can
 * continue after a crash. `scan-files.ts` corrects the ledger from the disk.
 */

export { MetadataWriter } from "./proofs/metadata-writer.ts";
export { type UpdateTotals, WebRoot } from "./web-root.ts";
