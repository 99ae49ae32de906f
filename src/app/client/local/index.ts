/**
 * Reads local directories, and changes none. Start with `local-tree.ts`, which turns files into leaves.
 *
 * `select/` decides which paths count: filter rules of rsync, `.smaltiignore`, and links to follow. `spool.ts` keeps long
 * lists in temporary files.
 */

export { directoriesAbove } from "./directories-above.ts";
export { hashFile } from "./hash-file.ts";
export { HashPool } from "./hash-pool.ts";
export { fileChangedError, LocalTreeError, toLocalTreeError } from "./local-error.ts";
export { LocalPaths } from "./local-paths.ts";
export { additionsOf, rootOfLeaves } from "./local-root.ts";
export {
  filesByDigest,
  type LocalLeaf,
  resolveDirectory,
  resolveFile,
  type ScanOptions,
  scanDirectory,
  scanFile,
  scanPaths,
} from "./local-tree.ts";
export { defaultMaxDelete, filesNeededToDelete, refuseMassDeletion } from "./mass-deletion.ts";
export { readLeaf, scanConcurrency } from "./read-leaf.ts";
export { isWithin, realPath } from "./real-path.ts";
export { type Extent, ScratchFile } from "./scratch-file.ts";
export { isScratchName, scratchName } from "./scratch-name.ts";
export { checkedOptions } from "./select/filter-options.ts";
export { excludedBy, type FilterRule, refuseExcludedFile } from "./select/filter-rules.ts";
export { IgnoreFiles, ignoreFileName } from "./select/ignore-files.ts";
export type { CheckedFilter } from "./select/pattern-slips.ts";
export { checkedFilter, warnIfFutile, warnOnce } from "./select/pattern-slips.ts";
export type { PathTest } from "./select/rsync-pattern.ts";
export { compileRsyncPattern, forRsync } from "./select/rsync-pattern.ts";
export { isDefaultName, Selection } from "./select/selection.ts";
export { batchesOf, SortedSpool, Spool } from "./spool.ts";
export { LineReader, textLines } from "./text-lines.ts";
export { countLocalFiles, readEntries, readNames, yieldIntervalMs } from "./walk-local.ts";
