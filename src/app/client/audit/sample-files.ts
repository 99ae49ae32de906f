// Draws random files from a tree. Its nodes count only the direct entries of a directory, so a uniform sample and an
// exact total need every node. A bounded search follows a random choice of subtrees instead, and weights what it finds.

import { randomInt } from "node:crypto";
import type { Digest } from "../../../core/base/index.ts";
import {
  type DirectoryNode,
  type Entry,
  isStagingTreeName,
  type Leaf,
  noticesTree,
} from "../../../core/mirror/index.ts";
import type { NodeClient } from "../verify/index.ts";

type File = Extract<Leaf, { kind: "file" }>;

/** Random files in random order, each at most once. */
export interface FileSample {
  readonly files: readonly { readonly path: string; readonly file: File }[];
  /** The number of files that they were drawn from. */
  readonly total: number;
  /** Whether parts of the tree were left out. `total` is an unbiased estimate then. */
  readonly isEstimate: boolean;
}

/** A node that is still to be read. */
interface Subtree {
  readonly prefix: string;
  readonly root: Digest;
  /** Its entries. */
  readonly count: number;
  /** The inverse of the probability that the search has reached it. */
  readonly weight: number;
}

const nodesAtOnce = 4096;
const randomSteps = 2 ** 47;

/** A number in (0, 1] that no server can predict. */
const random = (): number => (randomInt(randomSteps) + 1) / randomSteps;

/**
 * Draws `count` files from the trees below `root`, or all if there are fewer. It leaves out staging trees, which are not
 * published yet. It reads at most `width` nodes of each level; with `Infinity` the sample is uniform. Every file can be
 * drawn. A server cannot steer the choice: the nodes are certified, and a missing one is an error.
 */
export async function sampleFiles(
  client: NodeClient,
  root: Digest | undefined,
  {
    count,
    width,
    trees,
    onEntry,
    isSkipped,
  }: {
    readonly count: number;
    readonly width: number;
    readonly trees?: readonly string[] | undefined;
    /** Called for every entry that the search meets. */
    readonly onEntry?: (path: string, entry: Entry) => void;
    /** Names the directories that it does not enter. */
    readonly isSkipped?: (path: string) => boolean;
  },
): Promise<FileSample> {
  const reservoir = new Reservoir(count);
  const visit: Visit = (path, entry, weight) => {
    onEntry?.(path, entry);
    if (entry.kind === "file") reservoir.offer(path, entry, weight);
  };
  let pending: Subtree[] = root === undefined ? [] : [{ prefix: "", root, count: 1, weight: 1 }];
  let isEstimate = false;
  const isChosen = ({ prefix }: Subtree): boolean =>
    prefix === "" ||
    ((trees?.includes(prefix.slice(0, prefix.indexOf("/"))) ?? true) &&
      isSkipped?.(prefix.slice(0, -1)) !== true);
  while (pending.length > 0) {
    const level = pending.splice(-(Number.isFinite(width) ? width : nodesAtOnce));
    const digests = level.map((subtree) => subtree.root);
    const read = await client.fetchNodes(digests, { isTransient: true });
    for (const subtree of level)
      pending.push(...expand(subtree, read(subtree.root), visit).filter(isChosen));
    if (pending.length <= width) continue;
    pending = thin(pending, width);
    isEstimate = true;
  }
  const files = reservoir.drawn();
  // The search has met mostly links.
  if (isEstimate && files.length < count)
    return sampleFiles(client, root, {
      count,
      width: 4 * width,
      trees,
      ...(isSkipped && { isSkipped }),
    });
  return { files, total: Math.round(reservoir.weight), isEstimate };
}

type Visit = (path: string, entry: Entry, weight: number) => void;

/** Visits the entries of a node, and returns the subtrees below it. */
function expand(
  { prefix, weight }: Subtree,
  node: DirectoryNode,
  visit: Visit,
): readonly Subtree[] {
  if (node.kind === "inner")
    return node.children.flatMap((child) => (child ? [{ ...child, prefix, weight }] : []));
  const below: Subtree[] = [];
  for (const { name, entry } of node.entries) {
    if (prefix === "" && (isStagingTreeName(name) || name === noticesTree)) continue;
    visit(prefix + name, entry, weight);
    if (entry.kind === "directory")
      below.push({ prefix: `${prefix}${name}/`, root: entry.root, count: entry.count, weight });
  }
  return below;
}

/**
 * Keeps `width` subtrees, preferring those that stand for many entries, and raises their weights so that every expected
 * sum stays the same (priority sampling, by Duffield, Lund and Thorup).
 */
function thin(subtrees: readonly Subtree[], width: number): Subtree[] {
  const ranked = subtrees
    .map((subtree) => ({ subtree, priority: (subtree.weight * subtree.count) / random() }))
    .sort((a, b) => b.priority - a.priority);
  const threshold = ranked[width]?.priority ?? 0;
  return ranked.slice(0, width).map(({ subtree }) => ({
    ...subtree,
    weight: Math.max(subtree.weight, threshold / subtree.count),
  }));
}

/** A weighted sample without replacement, from a stream (Efraimidis and Spirakis). */
class Reservoir {
  /** The sum of all weights. */
  weight = 0;
  readonly #count: number;
  /** Bound: twice the size of the sample. */
  readonly #files: { readonly path: string; readonly file: File; readonly key: number }[] = [];

  constructor(count: number) {
    this.#count = count;
  }

  offer(path: string, file: File, weight: number): void {
    this.weight += weight;
    this.#files.push({ path, file, key: -Math.log(random()) / weight });
    if (this.#files.length > 2 * this.#count) this.drawn();
  }

  /** Returns the sample so far, and forgets the other files. */
  drawn(): FileSample["files"] {
    this.#files.sort((a, b) => a.key - b.key).splice(this.#count);
    return this.#files;
  }
}
