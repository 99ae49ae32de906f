import { stat } from "node:fs/promises";
import { hasCode } from "../../../core/base/index.ts";
import { fileChangedError, hashFile, type LocalLeaf, type LocalTreeError } from "../local/index.ts";

/**
 * Returns an error for the first file that changed since the directory was scanned. Called only after an upload has
 * failed: the writer may have rejected content that did not match its digest, and is then not to blame.
 */
export async function findChanged(files: Iterable<LocalLeaf>): Promise<LocalTreeError | undefined> {
  for (const { leaf, file } of files) {
    if (leaf.kind !== "file") continue;
    const stats = await stat(file).catch(() => undefined);
    if (stats?.isFile() !== true || stats.size !== leaf.size) return fileChangedError(file);
    // A file unmodified since this process started is the one that was scanned.
    const isUnmodified = Math.max(stats.mtimeMs, stats.ctimeMs) < performance.timeOrigin;
    if (!isUnmodified && (await hashFile(file)).digest !== leaf.digest)
      return fileChangedError(file);
  }
  return undefined;
}

/** Whether an upload failed in a way that a changed file would explain. */
export function suggestsChange(error: unknown): boolean {
  return hasCode(error, "BLOB_CORRUPT", "LOCAL_CHANGED", "ENOENT");
}
