import {
  assert,
  compareText,
  type Digest,
  defined,
  limits,
  runToEnd,
  type Steps,
  utf8,
} from "../../base/index.ts";
import type { Change } from "./changes.ts";
import type { DirectoryStore } from "./directory.ts";
import type { Child, Directories } from "./directory-node.ts";
import { type Entry, fingerprint, type Leaf, sameLeaf } from "./entry.ts";

/** How far the directories of a tree lead along a path. */
export interface Descent {
  /** The entry after the first `depth` names; `undefined` if there is none. */
  readonly entry: Entry | undefined;
  /** Less than the length of the path if the entry is absent, a file or a link. */
  readonly depth: number;
}

/** Follows a path to its end, or to its first component that is not a directory. Reads each directory once. */
export function descend(
  store: Directories,
  root: Digest | undefined,
  names: readonly string[],
): Descent {
  let entry: Entry | undefined =
    root === undefined ? undefined : { kind: "directory", root, count: 0 };
  let depth = 0;
  for (const name of names) {
    if (entry?.kind !== "directory") break;
    entry = store.get(entry.root, name);
    depth++;
  }
  return { entry, depth };
}

/** The entry at a path of a tree, or `undefined`. The empty path is the tree's root directory. */
export function lookup(
  store: Directories,
  root: Digest | undefined,
  names: readonly string[],
): Entry | undefined {
  const { entry, depth } = descend(store, root, names);
  return depth === names.length ? entry : undefined;
}

/** All leaves below a directory with their paths, depth first in name order. */
export function* leavesOf(
  store: DirectoryStore,
  root: Digest | undefined,
  prefix = "",
): Generator<{ readonly path: string; readonly leaf: Leaf }> {
  for (const { name, entry } of store.list(root)) {
    if (entry.kind === "directory") yield* leavesOf(store, entry.root, `${prefix}${name}/`);
    else yield { path: prefix + name, leaf: entry };
  }
}

/** A path at which two trees differ. `before` or `after` is `undefined` where the path has no file or link. */
export interface Difference {
  readonly path: string;
  readonly before: Leaf | undefined;
  readonly after: Leaf | undefined;
}

/** Differences between two trees, depth first in name order. Equal subtrees are not visited. */
export function* differences(
  store: DirectoryStore,
  roots: { readonly before: Digest | undefined; readonly after: Digest | undefined },
  prefix = "",
): Generator<Difference> {
  if (roots.before === roots.after) return;
  assert(prefix === "" || prefix.endsWith("/"), "a prefix is a directory");
  const before = new Map(store.list(roots.before).map(({ name, entry }) => [name, entry]));
  const after = new Map(store.list(roots.after).map(({ name, entry }) => [name, entry]));
  for (const name of [...new Set([...before.keys(), ...after.keys()])].sort(compareText)) {
    const old = before.get(name);
    const current = after.get(name);
    const leaves = { before: leafOf(old), after: leafOf(current) };
    if (!sameOrBothAbsent(leaves.before, leaves.after)) yield { path: prefix + name, ...leaves };
    yield* differences(
      store,
      { before: rootOfEntry(old), after: rootOfEntry(current) },
      `${prefix}${name}/`,
    );
  }
}

function leafOf(entry: Entry | undefined): Leaf | undefined {
  return entry === undefined || entry.kind === "directory" ? undefined : entry;
}

function rootOfEntry(entry: Entry | undefined): Digest | undefined {
  return entry?.kind === "directory" ? entry.root : undefined;
}

function sameOrBothAbsent(a: Leaf | undefined, b: Leaf | undefined): boolean {
  return a === undefined || b === undefined ? a === b : sameLeaf(a, b);
}

export type Applied =
  | { readonly kind: "applied"; readonly root: Digest | undefined; readonly count: number }
  | { readonly kind: "conflict"; readonly paths: readonly string[] };

/** The conflicting paths that a leaf of the log names: their number and total length are bounded. */
export function namedConflicts(paths: readonly string[]): readonly string[] {
  let bytes = 0;
  return paths.slice(0, limits.conflictPathsMax).filter((path) => {
    bytes += utf8(path).length;
    return bytes <= limits.conflictBytesMax;
  });
}

/**
 * Applies all changes or none. A change conflicts if its path does not hold what the publisher saw there, unless it
 * already holds the new value. It also conflicts if a file would replace a directory that is still needed. All changes
 * of a list take effect together: a deleted file can be replaced by a directory, and an emptied directory by a file.
 */
export function applyChanges(
  store: DirectoryStore,
  root: Digest | undefined,
  changes: readonly Change[],
): Applied {
  return runToEnd(applyingChanges(store, root, changes));
}

/** {@link applyChanges} in steps. */
export function* applyingChanges(
  store: DirectoryStore,
  root: Digest | undefined,
  changes: readonly Change[],
): Steps<Applied> {
  const applier = new ChangeApplier(store.remembering());
  const child = yield* flattening(applier.directory(root, [...changes], 0));
  assert(applier.conflicts.length <= changes.length, "a change conflicts at most once");
  if (applier.conflicts.length > 0) {
    const paths = namedConflicts(applier.conflicts);
    assert(paths.length > 0, "a conflict names a path");
    return { kind: "conflict", paths };
  }
  return { kind: "applied", root: child?.root, count: child?.count ?? 0 };
}

/** Work of sorting one change into its directory, in the unit of {@link Steps}. */
const changeWork = 0.02;
const changesPerStep = 1024;

/** {@link Steps} that may also yield a subdirectory. They continue once it has its result. */
type Walk<T> = Generator<number | Subdirectory, T, undefined>;

interface Subdirectory {
  readonly walk: Walk<Child | undefined>;
  result?: Child | undefined;
}

/** Runs nested walks on a stack. With `yield*`, every step would pass through all directories above it. */
function* flattening(walk: Walk<Child | undefined>): Steps<Child | undefined> {
  const root: Subdirectory = { walk };
  const stack = [root];
  for (let top = stack.at(-1); top !== undefined; top = stack.at(-1)) {
    const step = top.walk.next();
    if (step.done === true) {
      top.result = step.value;
      stack.pop();
    } else if (typeof step.value === "number") yield step.value;
    else stack.push(step.value);
  }
  return root.result;
}

/** The change of a name itself, and the changes below it. */
interface Group {
  direct: Change | undefined;
  readonly nested: Change[];
  /** The directory at that name so far, or "leaf". A link is not kept, since its target can be far longer than a change. */
  old?: DirectoryEntry | "leaf";
  /** Whether the leaf at that name is what `direct` expects. */
  isMet?: boolean;
}

type DirectoryEntry = Extract<Entry, { kind: "directory" }>;

/** Groups changes by the name that begins at `offset` in their paths, in the order of first appearance. */
function* groupingByName(
  changes: readonly Change[],
  offset: number,
): Steps<ReadonlyMap<string, Group>> {
  const groups = new Map<string, Group>();
  for (const [i, change] of changes.entries()) {
    if (i % changesPerStep === 0) yield changeWork * Math.min(changesPerStep, changes.length - i);
    const slash = change.path.indexOf("/", offset);
    const name = change.path.slice(offset, slash < 0 ? undefined : slash);
    const group = groups.get(name) ?? { direct: undefined, nested: [] };
    assert(slash >= 0 || group.direct === undefined, "a list changes each path once");
    if (slash < 0) group.direct = change;
    else group.nested.push(change);
    groups.set(name, group);
  }
  return groups;
}

class ChangeApplier {
  /** Bound: at most one entry per change of one list (`changesMax`). */
  readonly conflicts: string[] = [];
  readonly #store: DirectoryStore;

  constructor(store: DirectoryStore) {
    this.#store = store;
  }

  /**
   * Applies the changes below a directory, whose path and slash are `offset` long. Returns it, or `undefined` once it is
   * empty. Empties `changes`, so that the directories above a change do not each keep a list with it.
   */
  *directory(root: Digest | undefined, changes: Change[], offset: number): Walk<Child | undefined> {
    const groups = yield* groupingByName(changes, offset);
    changes.length = 0;
    const edits = new Map<string, Entry | undefined>();
    yield groups.size;
    yield* this.#store.finding(root, groups.keys(), ({ name, entry }) => {
      const group = defined(groups.get(name), "only wanted names are found");
      group.old = entry.kind === "directory" ? entry : "leaf";
      if (group.direct !== undefined) group.isMet = meetsExpectation(leafOf(entry), group.direct);
    });
    for (const [name, group] of groups) {
      if (group.old === "leaf" && group.direct === undefined) {
        this.#refuseBelowLeaf(group.nested);
        continue;
      }
      const updated = yield* this.#entry(group, offset + name.length + 1);
      if (group.old !== undefined || updated !== undefined) edits.set(name, updated);
    }
    return yield* this.#store.editing(root, edits);
  }

  /** The entry of a name after the change of that exact path (`direct`) and the changes below it (`nested`). */
  *#entry(group: Group, offset: number): Walk<Entry | undefined> {
    const { direct, nested, old } = group;
    assert(direct !== undefined || nested.length > 0, "a name is visited for some change");
    const isMet = direct === undefined || (group.isMet ?? meetsExpectation(undefined, direct));
    if (!isMet) this.conflicts.push(direct.path);
    const below = yield* this.#directoryAfter(old === "leaf" ? undefined : old, nested, offset);
    if (below === undefined) return direct?.leaf;
    if (direct?.leaf !== undefined && isMet) this.conflicts.push(direct.path);
    return below;
  }

  /** The directory after the changes below it; `undefined` if nothing is below it. */
  *#directoryAfter(
    old: DirectoryEntry | undefined,
    nested: Change[],
    offset: number,
  ): Walk<Entry | undefined> {
    if (nested.length === 0) return old;
    const below: Subdirectory = { walk: this.directory(old?.root, nested, offset) };
    yield below;
    return below.result && { kind: "directory", ...below.result };
  }

  /** A change that puts something below a file or link conflicts. A deletion there has nothing to do. */
  #refuseBelowLeaf(nested: readonly Change[]): void {
    for (const change of nested) if (change.leaf !== undefined) this.conflicts.push(change.path);
  }
}

/** Optimistic concurrency control per path: it still holds what the publisher saw, or already what the change wants. */
function meetsExpectation(current: Leaf | undefined, change: Change): boolean {
  if (change.expect === "anything" || sameOrBothAbsent(current, change.leaf)) return true;
  if (change.expect === "absent") return current === undefined;
  return current !== undefined && fingerprint(current) === change.expect;
}
