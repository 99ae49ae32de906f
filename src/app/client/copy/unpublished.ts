import type { Digest } from "../../../core/base/index.ts";
import { IgnoreFiles, ignoreFileName, isDefaultName, type PathTest } from "../local/index.ts";
import type { Listing } from "./listing.ts";

/**
 * Recognises the local paths that a tree lacks because `publish` leaves them out. A `.smaltiignore` counts only if the
 * tree has the same one: whoever can add a file to a copy could add a rule that hides it.
 *
 * The result takes the tree's directories in path order, and returns a test for the local entries of each.
 */
export function unpublishedIn(
  root: string,
  onMatch: (path: string) => void,
): (prefix: string, listing: Listing | undefined) => PathTest {
  /** Directory → its published ignore file. Bound: the depth of the current directory. */
  const published = new Map<string, Digest>();
  const files = new IgnoreFiles(root, { trusted: published });
  return (prefix, listing) => {
    const items = listing?.items ?? [];
    for (const above of published.keys()) if (!prefix.startsWith(above)) published.delete(above);
    const entry = items.find(({ name }) => name === ignoreFileName)?.entry;
    if (entry?.kind === "file") published.set(prefix, entry.digest);
    let names: ReadonlySet<string> | undefined;
    return (path, isDirectory) => {
      const name = path.slice(prefix.length);
      if (!isDefaultName(name) && (published.size === 0 || !files.ignores(path, isDirectory)))
        return false;
      names ??= new Set(items.map((item) => item.name));
      if (names.has(name)) return false;
      onMatch(path);
      return true;
    };
  };
}
