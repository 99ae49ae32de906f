// Keeps the records of a tree and its files in step. Equal files are hard links, and share the latest of their times:
// with the earliest, a path that returns to older content would look unmodified.

import { createHash } from "node:crypto";
import { createReadStream, readFileSync, readlinkSync, type Stats } from "node:fs";
import { type Digest, limits } from "../../../core/base/index.ts";
import { writeRank } from "../copy/index.ts";
import { contentKey, type PathRecord, type Stored, type TreeLedger } from "./ledger.ts";
import type { TreeDirectory } from "./tree-directory.ts";

/** One tree of a web root. */
export interface ExportedTree {
  readonly name: string;
  readonly ledger: TreeLedger;
  readonly directory: TreeDirectory;
}

/** Returns the record of a file or link with a known content key. */
export function storedOf({ ino, size, mtimeMs }: Stats, content: string): Stored {
  return { content, inode: ino, size, mtimeMs, timeS: 0 };
}

/** Reads a file or link, and returns its content key. */
export async function readContentKey(
  file: string,
  stat: Stats,
  executable: boolean,
): Promise<string> {
  if (stat.isSymbolicLink()) return contentKey({ kind: "link", target: readlinkSync(file) });
  if (!stat.isFile()) return "special";
  const hash = createHash("sha256");
  const highWaterMark = limits.blobChunkBytes;
  if (stat.size <= highWaterMark) hash.update(readFileSync(file));
  else for await (const piece of createReadStream(file, { highWaterMark })) hash.update(piece);
  const digest = hash.digest("hex") as Digest;
  return contentKey({ kind: "file", digest, size: stat.size, executable });
}

/** Whether a file still looks as recorded. The ctime says nothing, because each new hard link changes it. */
export function isIntact(
  { ledger, directory }: ExportedTree,
  { path, stored }: PathRecord,
): boolean {
  const stat = stored && directory.stat(path);
  if (!stored || stat?.ino !== stored.inode || stat.size !== stored.size) return false;
  const executable = stored.content.endsWith("-x");
  if (stat.isFile() && directory.isExecutable(stat, executable) !== executable) return false;
  return (
    stat.mtimeMs === stored.mtimeMs || stat.mtimeMs / 1000 === ledger.sharedTime(stored.content)
  );
}

/** Returns the location of an intact file with this content key. */
export function findCopy(tree: ExportedTree, content: string): string | undefined {
  const copy = tree.ledger.latestCopy(content, (record) => isIntact(tree, record));
  return copy && tree.directory.pathOf(copy.path);
}

/** Saves a record. If the path no longer counts for the time of its hard links, they get that of the others. */
export function saveRecord(tree: ExportedTree, record: PathRecord): void {
  const { ledger } = tree;
  const before = ledger.get(record.path)?.stored;
  ledger.put(record);
  if (before === undefined) return;
  const { content } = before;
  const sharedS = ledger.sharedTime(content);
  if (sharedS === undefined) return;
  const latest = ledger.latestCopy(content);
  if (latest?.stored === undefined) return ledger.setSharedTime(content, undefined);
  const { timeS } = latest.stored;
  if (timeS === 0 || timeS === sharedS || !isIntact(tree, latest)) return;
  tree.directory.setTime(latest.path, timeS);
  ledger.setSharedTime(content, timeS);
}

/** Saves a record as pending if the tree has its path. Otherwise it is leaving, unless it has left. */
export function schedule(
  tree: ExportedTree,
  record: Pick<PathRecord, "path"> & Partial<PathRecord>,
): void {
  const { path, wanted, stored, status, order = 0 } = record;
  if (wanted !== undefined) {
    const rank = writeRank(path, wanted.leaf, { isReplacement: stored !== undefined });
    saveRecord(tree, { ...record, status: "pending", order: rank });
  } else
    saveRecord(tree, {
      path,
      stored: stored && { ...stored, timeS: 0 },
      status: status === "deleted" ? status : "leaving",
      order,
    });
}

/** Removes the file of a record now. Returns whether it existed. */
export function removeStored(tree: ExportedTree, record: PathRecord): boolean {
  const existed = tree.directory.remove(record.path);
  schedule(tree, { ...record, stored: undefined });
  return existed;
}
