import { compareText, type Digest, type Steps } from "../../base/index.ts";
import type { Change } from "./changes.ts";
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
    const [old, leaf] = [leafOf(item.before), leafOf(item.after)];
    const expect = old === undefined ? "absent" : fingerprint(old);
    if (expect !== (leaf === undefined ? "absent" : fingerprint(leaf)))
      yield { path, leaf, expect };
    const below = { before: rootOf(item.before), after: rootOf(item.after) };
    if (below.before !== below.after) yield* changesBetween(store, below, `${path}/`);
  }
}

/** Collects {@link changesBetween} in path order. Stops after `max` + 1 changes, and returns those. */
export function* collectingChanges(
  store: DirectoryStore,
  roots: Roots,
  max: number,
): Steps<readonly Change[]> {
  const changes: Change[] = [];
  for (const item of changesBetween(store, roots)) {
    if (typeof item === "number") yield item;
    else if (changes.push(item) > max) break;
  }
  return changes.sort((a, b) => compareText(a.path, b.path));
}

function leafOf(entry: Entry | undefined): Leaf | undefined {
  return entry?.kind === "directory" ? undefined : entry;
}

function rootOf(entry: Entry | undefined): Digest | undefined {
  return entry?.kind === "directory" ? entry.root : undefined;
}
