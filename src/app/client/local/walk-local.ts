import { isUtf8 } from "node:buffer";
import { type Dirent, readdirSync } from "node:fs";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { toLocalTreeError } from "./local-error.ts";
import type { PathTest } from "./select/rsync-pattern.ts";

/** Contents of a directory, recursively. Paths are separated by `/`. */
export interface DirectoryListing {
  /** Everything except directories, whatever its kind. */
  readonly paths: string[];
  readonly emptyDirectories: string[];
  /** Names that are not UTF-8, decoded as well as possible. */
  readonly unreadable: string[];
}

/**
 * A scan uses synchronous calls, which cost less than the thread pool. It yields to the event loop at this interval.
 */
export const yieldIntervalMs = 100;

/** Walks a directory without following links. Throws system errors as converted by {@link toLocalTreeError}. */
export async function walkLocal(root: string): Promise<DirectoryListing> {
  const listing: DirectoryListing = { paths: [], emptyDirectories: [], unreadable: [] };
  const pending = [""];
  let yieldAtMs = 0;
  for (let prefix = pending.pop(); prefix !== undefined; prefix = pending.pop()) {
    if (performance.now() >= yieldAtMs) {
      await setImmediate();
      yieldAtMs = performance.now() + yieldIntervalMs;
    }
    const entries = readEntries(join(root, prefix));
    if (entries.length === 0 && prefix !== "") listing.emptyDirectories.push(prefix.slice(0, -1));
    for (const entry of entries) pending.push(...recordEntry(listing, prefix, entry));
  }
  return listing;
}

type Entry = Dirent<string | Buffer>;

/** Records an entry. Returns its path if it is a directory, for a later visit. */
function recordEntry(listing: DirectoryListing, prefix: string, entry: Entry): readonly string[] {
  const { name } = entry;
  const path = `${prefix}${name.toString()}`;
  if (typeof name !== "string" && !isUtf8(name)) listing.unreadable.push(path);
  else if (entry.isDirectory()) return [`${path}/`];
  else listing.paths.push(path);
  return [];
}

/** Reads names as bytes only if some may not be UTF-8. Once decoded, such a name would not match its file. */
export function readEntries(directory: string): readonly Entry[] {
  try {
    const entries = readdirSync(directory, { withFileTypes: true });
    if (!entries.some(({ name }) => name.includes("\uFFFD"))) return entries;
  } catch {
    // If the file system reports no entry types, Node calls lstat with the decoded name, which fails.
  }
  try {
    return readdirSync(directory, { withFileTypes: true, encoding: "buffer" });
  } catch (error) {
    throw toLocalTreeError(directory, error);
  }
}

/** Counts the files and links below a directory, without reading or keeping any. Throws as {@link walkLocal}. */
export async function countLocalFiles(
  root: string,
  excludes: PathTest = () => false,
): Promise<number> {
  let count = 0;
  let yieldAtMs = performance.now() + yieldIntervalMs;
  const pending = [""];
  for (let prefix = pending.pop(); prefix !== undefined; prefix = pending.pop()) {
    count += countEntries({ root, prefix }, pending, excludes);
    if (performance.now() < yieldAtMs) continue;
    await setImmediate();
    yieldAtMs = performance.now() + yieldIntervalMs;
  }
  return count;
}

/** Counts the files and links of one directory, and adds its subdirectories to `pending`. */
function countEntries(
  { root, prefix }: { readonly root: string; readonly prefix: string },
  pending: string[],
  excludes: PathTest,
): number {
  let count = 0;
  for (const entry of readEntries(join(root, prefix))) {
    if (typeof entry.name !== "string" && !isUtf8(entry.name)) continue;
    const path = prefix + entry.name.toString();
    if (excludes(path, entry.isDirectory())) continue;
    if (entry.isDirectory()) pending.push(`${path}/`);
    else if (entry.isFile() || entry.isSymbolicLink()) count++;
  }
  return count;
}

/** Returns the names in a directory, and apart from them those that are not UTF-8. Throws LocalTreeError. */
export function readNames(directory: string): {
  readonly names: readonly string[];
  readonly unreadable: readonly string[];
} {
  try {
    const names = readdirSync(directory);
    if (!names.some((name) => name.includes("\uFFFD"))) return { names, unreadable: [] };
    const raw = readdirSync(directory, "buffer");
    return {
      names: raw.filter((name) => isUtf8(name)).map(String),
      unreadable: raw.filter((name) => !isUtf8(name)).map(String),
    };
  } catch (error) {
    throw toLocalTreeError(directory.replace(/(?<=.)\/$/, ""), error);
  }
}
