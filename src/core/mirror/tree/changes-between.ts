import { compareText, type Digest, limits, type Steps } from "../../base/index.ts";
import { type Change, newDirectories } from "./changes.ts";
import type { DirectoryStore } from "./directory.ts";
import { type Entry, fingerprint, type Leaf } from "./entry.ts";

/** Two versions of a directory. */
interface Roots {
  readonly before: Digest | undefined;
  readonly after: Digest | undefined;
}

/**
 * Yields the changes that turn one tree into another, in no particular order, and between them the work done, as
 * {@link Steps} do. It reads only the nodes that differ, and holds no more than the nodes along one path.
 */
export function* changesBetween(
  store: DirectoryStore,
  roots: Roots,
  prefix = "",
): Generator<Change | number> {
  for (const item of store.comparing(roots.before, roots.after)) {
    if (typeof item === "number") {
      yield item;
      continue;
    }
    const path = prefix + item.name;
    const old = leafOf(item.before);
    const leaf = leafOf(item.after);
    const expect = old === undefined ? "absent" : fingerprint(old);
    if (expect !== (leaf === undefined ? "absent" : fingerprint(leaf)))
      yield { path, leaf, expect };
    const below = { before: rootOf(item.before), after: rootOf(item.after) };
    if (below.before !== below.after) yield* changesBetween(store, below, `${path}/`);
  }
}

/** Collects {@link changesBetween} in path order. Stops with the first change beyond one of the limits in `max`. */
export function* collectingChanges(
  store: DirectoryStore,
  roots: Roots,
  max: { readonly changes: number; readonly bytes: number },
): Steps<{ readonly changes: readonly Change[]; readonly isComplete: boolean }> {
  const changes: Change[] = [];
  let bytes = 0;
  let isComplete = true;
  for (const item of changesBetween(store, roots)) {
    if (typeof item === "number") {
      yield item;
      continue;
    }
    bytes += costBytes(item, changes.at(-1)?.path ?? "");
    isComplete = changes.push(item) <= max.changes && bytes <= max.bytes;
    if (!isComplete) break;
  }
  return { changes: changes.sort((a, b) => compareText(a.path, b.path)), isComplete };
}

/** The length of a change's texts, and what a change list must spend on the directories that `previous` is not in. */
function costBytes({ path, leaf }: Change, previous: string): number {
  const directories = newDirectories(previous, path);
  const target = leaf?.kind === "link" ? leaf.target : "";
  return path.length + target.length + directories * limits.bytesPerDirectoryMin;
}

function leafOf(entry: Entry | undefined): Leaf | undefined {
  return entry?.kind === "directory" ? undefined : entry;
}

function rootOf(entry: Entry | undefined): Digest | undefined {
  return entry?.kind === "directory" ? entry.root : undefined;
}
