// Compares two versions of a directory of any size. Memory follows the largest single directory, not the tree.

import { compareText, type Digest, limits } from "../../../../core/base/index.ts";
import type { DirectoryNode, Entry } from "../../../../core/mirror/index.ts";
import type { MirrorClient } from "./mirror-client.ts";

/** Fetches directory nodes. */
export type NodeClient = Pick<MirrorClient, "fetchNodes">;
type ReadNode = (digest: Digest) => DirectoryNode;

/** Two versions of a directory. `undefined` stands for an empty one. */
export interface Roots {
  readonly before: Digest | undefined;
  readonly after: Digest | undefined;
}

/** A directory whose versions differ. The maps hold every entry that differs, and may hold some that do not. */
export interface DirectoryChange {
  /** The path of the directory with a final slash; empty for the top one. */
  readonly prefix: string;
  readonly roots: Roots;
  readonly before: ReadonlyMap<string, Entry>;
  readonly after: ReadonlyMap<string, Entry>;
}

/** What a walk visits, and how far it reads ahead. */
export interface WalkOptions {
  /** Whether to leave out the directories that exist only in the earlier version. */
  readonly skipsRemoved?: boolean;
  /** Entries to fetch ahead of the consumer. More take more memory, and fewer round trips. */
  readonly windowEntries?: number;
}

const defaultWindowEntries = 16_384;

/** One version of a directory, while its trie is read. */
interface Side {
  /** Nodes to read next. */
  nodes: readonly Digest[];
  readonly entries: Map<string, Entry>;
}

/** A directory that is still to be yielded. */
interface Visit {
  readonly prefix: string;
  readonly roots: Roots;
  /** Upper bound of the entries of both versions. */
  readonly count: number;
  /** Created on first use, since a large directory has many subdirectories that wait. */
  sides?: readonly [Side, Side];
}

/**
 * Yields the directories that differ, sorted by prefix, so each comes before its subdirectories. It fetches one level of
 * many directories in each request, and no node that both versions share.
 */
export async function* walkRemoteChanges(
  client: NodeClient,
  roots: Roots,
  { skipsRemoved = false, windowEntries = defaultWindowEntries }: WalkOptions = {},
): AsyncGenerator<DirectoryChange> {
  // The next directory is the last element.
  const stack: Visit[] =
    roots.before === roots.after ? [] : [{ prefix: "", roots, count: Number.POSITIVE_INFINITY }];
  for (let next = stack.at(-1); next !== undefined; next = stack.at(-1)) {
    if (nodesOf(next).length === 0) {
      stack.pop();
      yield changeOf(next);
      continue;
    }
    const window = takeWindow(stack, windowEntries);
    const isWhole = window.every((visit) => visit.roots.before === undefined);
    const read = await client.fetchNodes(window.flatMap(nodesOf), { isTransient: true, isWhole });
    for (const visit of window.reverse()) {
      const below = advance(visit, read) ? subdirectories(changeOf(visit), skipsRemoved) : [];
      for (const child of below.reverse()) stack.push(child);
      stack.push(visit);
    }
  }
}

function sidesOf(visit: Visit): readonly [Side, Side] {
  const sideOf = (root: Digest | undefined): Side => ({
    nodes: root === undefined ? [] : [root],
    entries: new Map(),
  });
  visit.sides ??= [sideOf(visit.roots.before), sideOf(visit.roots.after)];
  return visit.sides;
}

function nodesOf(visit: Visit): readonly Digest[] {
  const [before, after] = sidesOf(visit);
  return before.nodes.concat(after.nodes);
}

function changeOf(visit: Visit): DirectoryChange {
  const [before, after] = sidesOf(visit);
  return { prefix: visit.prefix, roots: visit.roots, before: before.entries, after: after.entries };
}

/** Removes the next directories from the stack: as many as can hold `entriesMax` entries after one more request. */
function takeWindow(stack: Visit[], entriesMax: number): Visit[] {
  const window: Visit[] = [];
  for (let entries = 0; entries < entriesMax;) {
    const visit = stack.pop();
    if (visit === undefined) break;
    window.push(visit);
    let most = 0;
    for (const side of sidesOf(visit))
      most += side.entries.size + limits.nodeEntriesMax * side.nodes.length;
    entries += Math.min(most, visit.count);
  }
  return window;
}

/** Reads the next level of a directory's two tries. Returns whether that has completed it. */
function advance(visit: Visit, read: ReadNode): boolean {
  if (nodesOf(visit).length === 0) return false;
  const [before, after] = sidesOf(visit);
  for (const side of [before, after]) readLevel(side, read);
  if (before.nodes.length > 0) {
    // A node that both versions have holds the same entries in both.
    const old = new Set(before.nodes);
    const current = new Set(after.nodes);
    before.nodes = before.nodes.filter((digest) => !current.has(digest));
    after.nodes = after.nodes.filter((digest) => !old.has(digest));
  }
  return nodesOf(visit).length === 0;
}

function readLevel(side: Side, read: ReadNode): void {
  const below: Digest[] = [];
  for (const digest of side.nodes) {
    const node = read(digest);
    if (node.kind === "bucket")
      for (const { name, entry } of node.entries) side.entries.set(name, entry);
    else below.push(...node.children.flatMap((child) => child?.root ?? []));
  }
  side.nodes = below;
}

/** Returns the names that either version has. */
export function namesOf({ before, after }: DirectoryChange): readonly string[] {
  return [...after.keys(), ...[...before.keys()].filter((name) => !after.has(name))];
}

const asDirectory = (entry: Entry | undefined) => (entry?.kind === "directory" ? entry : undefined);

/** Returns the subdirectories that differ, sorted by prefix. */
function subdirectories(change: DirectoryChange, skipsRemoved: boolean): Visit[] {
  const visits: Visit[] = [];
  for (const name of namesOf(change)) {
    const before = asDirectory(change.before.get(name));
    const after = asDirectory(change.after.get(name));
    if (before?.root === after?.root || (skipsRemoved && after === undefined)) continue;
    visits.push({
      prefix: `${change.prefix}${name}/`,
      roots: { before: before?.root, after: after?.root },
      count: (before?.count ?? 0) + (after?.count ?? 0),
    });
  }
  return visits.sort((a, b) => compareText(a.prefix, b.prefix));
}
