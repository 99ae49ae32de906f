/**
 * Decides which content a host keeps, and keeps it complete. Read `content-manager.ts` (`ContentManager`) first.
 *
 * - Policy: `retention.ts` selects the retained heights, `mirrored-trees.ts` the trees, and `retainer.ts` applies both.
 * - Repair: `backfill.ts`, `retained-content.ts` and `content-repair.ts` fetch missing content, and the last also
 *   adopts trees with too few copies. `scrubber.ts` finds damaged blobs.
 * - Garbage collection: `garbage-collector.ts` removes the blobs that no retained height references. `live-set.ts`
 *   marks the others, `upload-leases.ts` protects running uploads, and `collection-schedule.ts` decides when it runs.
 * - History: `prune-history.ts` removes directories and path history, and `past-directories.ts` fetches directories.
 * - All of them find files with `height-walker.ts`, which compares one height with another.
 */

export { backfillChangeLists } from "./backfill.ts";
export { certificateCopier } from "./certificate-copier.ts";
export { ContentManager } from "./content-manager.ts";
export { ContentRepair } from "./content-repair.ts";
export { GarbageCollector } from "./garbage-collector.ts";
export { isHeightWhole } from "./kept-heights.ts";
export { LiveSet, type LiveSetDeps } from "./live-set.ts";
export { type LoggedUpdate, unorderedUpdates } from "./logged-updates.ts";
export { MirroredTrees } from "./mirrored-trees.ts";
export { Resupply } from "./resupply.ts";
export { type RetentionHost, retentionRoutes } from "./retention-routes.ts";
export { Scrubber } from "./scrubber.ts";
export { isHeightKept, type KeptHeights, readKeptHeights } from "./skipped-heights.ts";
export { UploadLeases } from "./upload-leases.ts";
