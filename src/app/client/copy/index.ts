/**
 * Makes a local directory equal to a directory of a tree. Start with `update-copy.ts`.
 *
 * 1. Plan: compare both, and change nothing (`copy-plan.ts`).
 * 2. Remove obstacles: files that are taken down, or in the way (`obstacles.ts`).
 * 3. Write the content, in batches (`apply-plan.ts`).
 * 4. Write links and indices, which refer to that content (`write-rank.ts`).
 * 5. Delete the files that the tree lacks.
 */

export { compareLocal } from "./compare-local.ts";
export { isKnownCopy } from "./copy-index.ts";
export type { WithheldFile } from "./copy-plan.ts";
export { copyLeaves, type ExportResult, exportTree, refuseCollisions } from "./export-tree.ts";
export { pairDirectories } from "./pair-directories.ts";
export { type CopyOptions, type CopyResult, progressOf, updateCopy } from "./update-copy.ts";
export { contentRank, isIndexPath, writeRank } from "./write-rank.ts";
