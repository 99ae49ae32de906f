/**
 * Makes a local directory equal to a directory of a tree.
 *
 * 1. Plan: compare both, and change nothing (`copy-plan.ts`).
 * 2. Remove obstacles: files that are taken down, or in the way (`obstacles.ts`).
 * 3. Write the content, in batches (`apply-plan.ts`).
 * 4. Write links and indices, which refer to that content (`write-rank.ts`).
 * 5. Delete the files that the tree lacks.
 */

export { applyPlan } from "./apply-plan.ts";
export { compareLocal } from "./compare-local.ts";
export { CopyIndex } from "./copy-index.ts";
export {
  type CopyGoal,
  CopyPlan,
  planCopyChanges,
  planWholeCopy,
  type WithheldFile,
} from "./copy-plan.ts";
export { CopyRecord, type CopyState } from "./copy-record.ts";
export { ExportError } from "./export-target.ts";
export { type ExportResult, exportTree } from "./export-tree.ts";
export { findObstacles } from "./obstacles.ts";
export { pairDirectories } from "./pair-directories.ts";
export { contentRank, isIndexPath, writeRank } from "./write-rank.ts";
