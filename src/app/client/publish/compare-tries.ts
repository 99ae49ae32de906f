// Compares a tree with a scanned directory, top down. Subtries with equal digests are skipped, and the nodes of many
// directories are fetched in one request. Memory does not follow the size of a directory or of the result.

import { CodedError, compareText, type Digest } from "../../../core/base/index.ts";
import { sha256Text } from "../../../core/crypto/index.ts";
import {
  type Difference,
  type DirectoryNode,
  type Entry,
  type Leaf,
  type NamedEntry,
  nibble,
} from "../../../core/mirror/index.ts";
import { differs, type MirrorClient } from "../verify/index.ts";
import { blockEntriesMax, entryOf, type ScanIndex, type Subtrie } from "./scan-index.ts";

/** Most nodes that one step fetches, and that stay in the client's cache between steps. */
const stepNodesMax = 4096;
/** Most entries that one step compares. */
const stepEntriesMax = 8192;
/** The number of digits in the hash of a name. */
const depthMax = 64;

/** A difference between a tree (`before`) and a directory (`after`). */
export interface OrderedDifference extends Difference {
  /** Whether this is a removal that makes way for an addition: a name changes between file and directory. */
  readonly isReplaced: boolean;
}

/** What a comparison needs of a client. */
export type NodeClient = Pick<MirrorClient, "fetchNodes" | "trim">;

/** A subtrie of a tree, or of an index. */
type Branch = Subtrie | { readonly root: Digest; readonly count: number };

/** One version of some entries of a directory: those that are known, and the subtries with the others. */
interface Side {
  readonly entries: readonly NamedEntry[];
  readonly branches: readonly Branch[];
}

/** Two versions of the entries of a directory whose hashed names share their first `depth` digits. */
interface Comparison {
  readonly prefix: string;
  readonly depth: number;
  readonly before: Side;
  readonly after: Side;
  readonly isReplaced: boolean;
}

/** A difference, or a comparison that yields some. */
export type Task = OrderedDifference | Comparison;

const isDifference = (task: Task): task is OrderedDifference => "path" in task;
const leafOf = (entry: Entry | undefined): Leaf | undefined =>
  entry?.kind === "directory" ? undefined : entry;
const directoryOf = (entry: Entry | undefined): Branch | undefined =>
  entry?.kind === "directory" ? entry : undefined;
const sideOf = (branch: Branch | null | undefined): Side => ({
  entries: [],
  branches: branch ? [branch] : [],
});
const countOf = ({ entries, branches }: Side): number =>
  branches.reduce((sum, { count }) => sum + count, entries.length);

/** Returns what to do for a path with these two entries, removals first. The empty path is the whole tree. */
export function tasksFor(
  path: string,
  { before, after }: { readonly before: Entry | undefined; readonly after: Entry | undefined },
  isInReplaced = false,
): readonly Task[] {
  const from = directoryOf(before);
  const to = directoryOf(after);
  const isReplaced = isInReplaced || (before !== undefined && after !== undefined && !from !== !to);
  const leaves = { path, before: leafOf(before), after: leafOf(after) };
  const own = differs(leaves)
    ? [{ ...leaves, isReplaced: isReplaced && leaves.after === undefined }]
    : [];
  if (from?.root === to?.root) return own;
  const prefix = path === "" ? "" : `${path}/`;
  const below = { prefix, depth: 0, before: sideOf(from), after: sideOf(to), isReplaced };
  return from === undefined ? [...own, below] : [below, ...own];
}

/** Where the two sides are read. A branch that is in neither index is fetched. */
interface Sources {
  readonly client: NodeClient;
  readonly previous?: ScanIndex | undefined;
  readonly current?: ScanIndex | undefined;
}

/**
 * Yields the differences of some tasks in their order, depth first. A directory of up to `blockEntriesMax` names is in
 * name order, and a larger one in the order of its trie.
 */
export async function* compareTries(
  tasks: readonly Task[],
  sources: Sources,
): AsyncGenerator<readonly OrderedDifference[]> {
  // The next task is the last. Bound: `stepEntriesMax` for each level of the tree.
  const stack = tasks.toReversed();
  while (stack.length > 0) {
    const step = takeStep(stack).map((task) =>
      isDifference(task) ? task : readLocally(task, sources),
    );
    const digests = step.flatMap((task) => (isDifference(task) ? [] : remoteNodes(task)));
    sources.client.trim(stepNodesMax);
    const read = await sources.client.fetchNodes(digests);
    const next = step.flatMap((task) => (isDifference(task) ? task : advance(task, read)));
    const waiting = next.findIndex((task) => !isDifference(task));
    for (const task of next.splice(waiting < 0 ? next.length : waiting).reverse()) stack.push(task);
    yield next.filter(isDifference);
  }
}

function takeStep(stack: Task[]): readonly Task[] {
  const step: Task[] = [];
  let nodes = 0;
  let entries = 0;
  while (nodes < stepNodesMax && entries < stepEntriesMax) {
    const task = stack.pop();
    if (task === undefined) break;
    step.push(task);
    nodes += isDifference(task) ? 0 : task.before.branches.length + task.after.branches.length;
    entries += isDifference(task) ? 1 : Math.min(blockEntriesMax, sizeOf(task));
  }
  return step;
}

const sizeOf = ({ before, after }: Comparison): number => Math.max(countOf(before), countOf(after));

/** A comparison in which the branches that an index has are replaced by their content. */
interface Opened extends Omit<Comparison, "before" | "after"> {
  readonly isLarge: boolean;
  readonly before: OpenedSide;
  readonly after: OpenedSide;
}
interface OpenedSide extends Side {
  readonly nodes: readonly DirectoryNode[];
}

function readLocally(comparison: Comparison, { previous, current }: Sources): Opened {
  const after = openSide(comparison.after, current);
  if (current !== undefined && after.branches.length > 0)
    throw new CodedError(
      "LOCAL_CHANGED",
      `${current.file.path} was damaged while it was in use; run the command again`,
    );
  const isLarge = sizeOf(comparison) > blockEntriesMax && comparison.depth < depthMax;
  return { ...comparison, isLarge, before: openSide(comparison.before, previous), after };
}

function openSide({ entries, branches }: Side, index: ScanIndex | undefined): OpenedSide {
  const side = { entries, branches: [] as Branch[], nodes: [] as DirectoryNode[] };
  for (const branch of branches) {
    const record = "at" in branch ? index?.read(branch)?.record : undefined;
    if (record === undefined) side.branches.push(branch);
    else if ("children" in record) side.nodes.push({ kind: "inner", children: record.children });
    else
      side.nodes.push({
        kind: "bucket",
        entries: record.rows.map((row) => ({ name: row[0], entry: entryOf(row) })),
      });
  }
  return side;
}

const remoteNodes = ({ before, after }: Opened): readonly Digest[] =>
  [...before.branches, ...after.branches].map(({ root }) => root);

/** Takes a comparison one level down its tries, or into the subdirectories once all its entries are known. */
function advance(opened: Opened, read: (digest: Digest) => DirectoryNode): readonly Task[] {
  const { prefix, depth, isReplaced } = opened;
  const nodesOf = ({ nodes, branches }: OpenedSide): readonly DirectoryNode[] => [
    ...nodes,
    ...branches.map(({ root }) => read(root)),
  ];
  const old = nodesOf(opened.before);
  const current = nodesOf(opened.after);
  if (opened.isLarge) {
    const from = split(opened.before, old, depth);
    const to = split(opened.after, current, depth);
    return from.flatMap((before, digit) => {
      const after = to[digit] ?? sideOf(undefined);
      const root = before.branches[0]?.root;
      const isSame = root !== undefined && root === after.branches[0]?.root;
      return isSame ? [] : [{ prefix, depth: depth + 1, before, after, isReplaced }];
    });
  }
  const before = gather(opened.before, old);
  const after = gather(opened.after, current);
  const comparison = { prefix, depth, before, after, isReplaced };
  return before.branches.length + after.branches.length > 0
    ? [comparison]
    : compareEntries(comparison);
}

function gather({ entries }: Side, nodes: readonly DirectoryNode[]): Side {
  return {
    entries: entries.concat(...nodes.map((node) => (node.kind === "bucket" ? node.entries : []))),
    branches: nodes.flatMap((node) =>
      node.kind === "inner" ? node.children.flatMap((child) => child ?? []) : [],
    ),
  };
}

/** Splits a side, which has either entries or one node, by the digit at `depth`. */
function split(side: Side, nodes: readonly DirectoryNode[], depth: number): readonly Side[] {
  const [node] = nodes;
  if (node?.kind === "inner") return node.children.map(sideOf);
  const sides = Array.from({ length: 16 }, () => ({ entries: [] as NamedEntry[], branches: [] }));
  for (const named of gather(side, nodes).entries)
    sides[nibble(sha256Text(named.name), depth)]?.entries.push(named);
  return sides;
}

function compareEntries({ prefix, before, after, isReplaced }: Comparison): readonly Task[] {
  const byName = ({ entries }: Side) => new Map(entries.map(({ name, entry }) => [name, entry]));
  const from = byName(before);
  const to = byName(after);
  return [...new Set([...from.keys(), ...to.keys()])]
    .sort(compareText)
    .flatMap((name) =>
      tasksFor(prefix + name, { before: from.get(name), after: to.get(name) }, isReplaced),
    );
}

/** Yields the differences between a tree, `undefined` if it is absent, and the directory in `current`. */
export async function* compareIndex(
  root: Digest | undefined,
  sources: Sources & { readonly current: ScanIndex },
): AsyncGenerator<readonly OrderedDifference[]> {
  const { client, previous, current } = sources;
  if (root === current.top?.root) return;
  const top = root === previous?.top?.root ? previous?.top : root && (await fetchTop(client, root));
  yield* compareTries(tasksAtTop(top, current.top), sources);
}

/** Yields the differences between two trees; `undefined` stands for an absent one. */
export async function* compareTrees(
  client: NodeClient,
  { before, after }: { readonly before: Digest | undefined; readonly after: Digest | undefined },
): AsyncGenerator<readonly OrderedDifference[]> {
  if (before === after) return;
  const [from, to] = await Promise.all([
    before && fetchTop(client, before),
    after && fetchTop(client, after),
  ]);
  yield* compareTries(tasksAtTop(from, to), { client });
}

function tasksAtTop(before: Branch | undefined, after: Branch | undefined): readonly Task[] {
  const entry = (branch: Branch | undefined): Entry | undefined =>
    branch && { kind: "directory", ...branch };
  return tasksFor("", { before: entry(before), after: entry(after) });
}

async function fetchTop(client: NodeClient, root: Digest): Promise<Branch> {
  const node = (await client.fetchNodes([root]))(root);
  return { root, count: countOf(gather(sideOf(undefined), [node])) };
}
