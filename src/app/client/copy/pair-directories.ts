import { isUtf8 } from "node:buffer";
import { accessSync, constants } from "node:fs";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { compareText } from "../../../core/base/index.ts";
import { isScratchName, type PathTest, readEntries, yieldIntervalMs } from "../local/index.ts";
import type { Listing } from "./listing.ts";

/** A directory that a tree has, or a local directory, or both. */
export interface DirectoryPair {
  /** Its path with a final slash; empty for the top one. */
  readonly prefix: string;
  readonly listing: Listing | undefined;
  /** The local names of everything except directories. */
  readonly files: ReadonlySet<string>;
  /** Local names that are not UTF-8, decoded as well as possible. */
  readonly unreadable: readonly string[];
}

/** The local paths that a walk does not see. */
interface Hidden {
  readonly excludes: PathTest | undefined;
  /** Returns a further test for the entries of one directory. */
  readonly skippedIn?: ((prefix: string, listing: Listing | undefined) => PathTest) | undefined;
}

/**
 * Walks a local directory beside the listings of a tree, sorted by prefix. It follows no link, and sees no local path
 * that is hidden. Throws LocalTreeError.
 */
export async function* pairDirectories(
  listings: AsyncIterable<Listing>,
  directory: string,
  { excludes, skippedIn }: Hidden,
): AsyncGenerator<DirectoryPair> {
  // The next local directory is the last element.
  const stack = [""];
  let yieldAtMs = 0;
  const takeLocal = async (listing?: Listing): Promise<DirectoryPair> => {
    if (performance.now() >= yieldAtMs) {
      await setImmediate();
      yieldAtMs = performance.now() + yieldIntervalMs;
    }
    const prefix = stack.pop() ?? "";
    const skips = skippedIn?.(prefix, listing);
    const hides: PathTest = (path, isDirectory) =>
      excludes?.(path, isDirectory) === true || skips?.(path, isDirectory) === true;
    const { files, unreadable, below } = readLocal(directory, prefix, skips ? hides : excludes);
    for (const child of below.sort(compareText).reverse()) stack.push(child);
    return { prefix, listing, files, unreadable };
  };
  for await (const listing of listings) {
    const { prefix } = listing;
    while (compareText(stack.at(-1) ?? prefix, prefix) < 0) yield takeLocal();
    yield stack.at(-1) === prefix
      ? takeLocal(listing)
      : { prefix, listing, files: new Set(), unreadable: [] };
  }
  while (stack.length > 0) yield takeLocal();
}

function readLocal(directory: string, prefix: string, excludes: PathTest | undefined) {
  const files = new Set<string>();
  const unreadable = [] as string[];
  const below = [] as string[];
  for (const entry of readEntries(join(directory, prefix))) {
    const name = entry.name.toString();
    if (excludes?.(prefix + name, entry.isDirectory()) === true) continue;
    if (entry.isDirectory() && isForeign(join(directory, prefix), name)) continue;
    if (typeof entry.name !== "string" && !isUtf8(entry.name)) unreadable.push(name);
    else if (entry.isDirectory()) below.push(`${prefix}${name}/`);
    else files.add(name);
  }
  return { files, unreadable, below };
}

/** Whether a directory belongs to a download or to the file system. */
function isForeign(parent: string, name: string): boolean {
  return isScratchName(name) || (name === "lost+found" && !isReadable(join(parent, name)));
}

/** Only root can read the `lost+found` at the top of a file system. */
function isReadable(directory: string): boolean {
  try {
    accessSync(directory, constants.R_OK);
    return true;
  } catch {
    return false;
  }
}
