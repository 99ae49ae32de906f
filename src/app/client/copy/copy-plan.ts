// Finds what a local copy lacks and what it has too much, without changing it.

import { readlinkSync } from "node:fs";
import { basename, join } from "node:path";
import type { Digest } from "../../../core/base/index.ts";
import { exportCollisions } from "../../../core/mirror/index.ts";
import { lstatIfPresent } from "../directory/index.ts";
import { isScratchName, LocalPaths, type PathTest, ScratchFile, Spool } from "../local/index.ts";
import {
  differencesIn,
  type NodeClient,
  NoHonestServerError,
  PathOrder,
  type TakedownLookup,
  walkRemoteChanges,
} from "../verify/index.ts";
import type { CopyIndex } from "./copy-index.ts";
import { isLike } from "./export-target.ts";
import type { Collisions } from "./export-tree.ts";
import { type Item, type Listing, type Part, partsOf } from "./listing.ts";
import { type DirectoryPair, pairDirectories } from "./pair-directories.ts";
import { IncompleteIndexError, treeListings } from "./tree-listings.ts";

/** A range of the index that stays as it is, or entries whose leaves must be checked or written unless they have a stamp. */
export type CopyStep = { readonly keep: readonly [number, number] } | { readonly part: Part };

/** An existing local directory, and what it should hold. */
export interface CopyGoal {
  readonly client: NodeClient;
  readonly root: Digest;
  readonly directory: string;
  /** A directory for long lists. */
  readonly scratch: string;
  /** Matches the paths that are neither fetched nor deleted. */
  readonly excludes?: PathTest | undefined;
  /** Whether excluded local files are extraneous instead. */
  readonly deletesExcluded?: boolean;
  /** Finds the files that are taken down. They are not fetched, and local files at their paths are extraneous. */
  readonly takedowns?: TakedownLookup | undefined;
}

/** A file that a copy lacks because of a takedown notice. */
export interface WithheldFile {
  readonly path: string;
  readonly notice: number;
  readonly reason: string;
}

/** The work on a copy. Its lists are in files if they are long, so it must be closed. */
export class CopyPlan {
  readonly steps: Spool<CopyStep>;
  /** Local files that are not in the tree, sorted. */
  readonly extraneous: Spool<string>;
  readonly withheld: Spool<WithheldFile>;
  /** Files and links that need no step. */
  readonly current = { files: 0, links: 0 };
  /** The size of the files that the steps check or write. */
  bytes = 0;
  /** The number of local files that were seen. */
  localFiles = 0;
  /** Whether any step is more than a range of the index. */
  hasWork = false;
  /** Names that some file systems do not distinguish. */
  collisions: Collisions | undefined;
  readonly #order = new PathOrder<{ readonly path: string }>();
  readonly #excludes: PathTest | undefined;
  readonly #takedowns: TakedownLookup | undefined;
  readonly #scratch: string;
  #kept: readonly [number, number] | undefined;

  constructor({ scratch, excludes, takedowns }: CopyGoal) {
    this.#scratch = scratch;
    this.#takedowns = takedowns;
    this.withheld = this.newList();
    this.#excludes = excludes;
    this.steps = this.newList();
    this.extraneous = this.newList();
  }

  /** Returns an empty list that may grow long. The caller closes it. */
  newList<T>(): Spool<T> {
    return new Spool(() => ScratchFile.temporary(this.#scratch));
  }

  /** Returns the items that belong in the copy. The steps have the others too, so that the index suits any filter. */
  selected(listing: Pick<Listing, "prefix" | "items">): readonly Item[] {
    const items = this.#included(listing);
    if (this.#takedowns === undefined) return items;
    return items.filter(({ name, entry }) => !this.#takedowns?.find(listing.prefix + name, entry));
  }

  #addWithheld(listing: Listing): void {
    for (const { name, entry } of this.#included(listing)) {
      const path = listing.prefix + name;
      const notice = this.#takedowns?.find(path, entry);
      if (notice) this.withheld.push({ path, notice: notice.number, reason: notice.reason });
    }
  }

  #included({ prefix, items }: Pick<Listing, "prefix" | "items">): readonly Item[] {
    const excludes = this.#excludes;
    if (excludes === undefined) return items;
    return items.filter(({ name, entry }) => !excludes(prefix + name, entry.kind === "directory"));
  }

  /** Adds a directory. With a `span`, it is up to date. Call it in the order of the prefixes. */
  addListing(listing: Listing): void {
    const { span } = listing;
    for (const { entry, stamp } of this.selected(listing)) {
      if (entry.kind === "link") this.current.links += Number(span !== undefined);
      else if (stamp !== undefined) this.current.files++;
      else if (entry.kind === "file") this.bytes += entry.size;
    }
    if (this.#takedowns !== undefined) this.#addWithheld(listing);
    if (span === undefined) this.#addWork(listing);
    else this.#keep(span);
  }

  /** Adds the extraneous files of a directory. Call it in the order of the prefixes. */
  addExtraneous(prefix: string, paths: readonly string[]): void {
    const items = paths.map((path) => ({ path }));
    for (const { path } of this.#order.add(prefix, items)) this.extraneous.push(path);
  }

  /** Completes the lists, after the last directory. */
  end(): void {
    this.#flushKept();
    for (const { path } of this.#order.end()) this.extraneous.push(path);
  }

  close(): void {
    this.steps.close();
    this.extraneous.close();
    this.withheld.close();
  }

  #addWork(listing: Listing): void {
    this.hasWork = true;
    this.#flushKept();
    for (const part of partsOf(listing)) this.steps.push({ part });
    // Two paths collide only if two names in one directory do.
    const groups = exportCollisions(this.selected(listing).map(({ name }) => name));
    const first = this.collisions?.first ?? groups[0]?.map((name) => listing.prefix + name);
    this.collisions = first && { first, count: (this.collisions?.count ?? 0) + groups.length };
  }

  #keep([start, end]: readonly [number, number]): void {
    if (this.#kept?.[1] !== start) this.#flushKept();
    this.#kept = [this.#kept?.[0] ?? start, end];
  }

  #flushKept(): void {
    if (this.#kept !== undefined) this.steps.push({ keep: this.#kept });
    this.#kept = undefined;
  }
}

async function buildPlan(
  goal: CopyGoal,
  fill: (plan: CopyPlan) => Promise<void>,
): Promise<CopyPlan> {
  const plan = new CopyPlan(goal);
  try {
    await fill(plan);
    plan.end();
    return plan;
  } catch (error) {
    plan.close();
    throw error;
  }
}

/** What {@link planWholeCopy} may rely on, and what it reports. */
interface WholeCopyOptions {
  /** With it, only changed directories are fetched, and files whose stamp is unchanged need no step. */
  readonly index: CopyIndex | undefined;
  /** Called for each scratch directory of a download. */
  readonly onScratch?: (directory: string) => void;
  /** Called for each local name that is not UTF-8. */
  readonly onUnreadable: (path: string) => void;
}

/** Compares every local file with the tree. Throws LocalTreeError, {@link NoHonestServerError}. */
export async function planWholeCopy(
  goal: CopyGoal,
  { index, onUnreadable, onScratch }: WholeCopyOptions,
): Promise<CopyPlan> {
  const { client, root, directory } = goal;
  const excludes = goal.deletesExcluded === true ? undefined : goal.excludes;
  const hidden: PathTest = (path, isDirectory) => {
    if (isDirectory && isScratchName(basename(path))) onScratch?.(join(directory, path));
    return excludes?.(path, isDirectory) === true;
  };
  const planFrom = (base: Digest | undefined): Promise<CopyPlan> =>
    buildPlan(goal, async (plan) => {
      const listings = treeListings(client, root, { find: index?.cursor(), base });
      for await (const pair of pairDirectories(listings, directory, { excludes: hidden })) {
        for (const name of pair.unreadable) onUnreadable(pair.prefix + name);
        await goal.takedowns?.load(pair.listing?.items.map(({ entry }) => entry) ?? []);
        addPair(plan, directory, pair);
      }
    });
  const base = index?.root;
  return planFrom(base).catch((error: unknown) => {
    // The index is damaged, or no server has its version any more.
    const isBaseLost =
      error instanceof IncompleteIndexError || error instanceof NoHonestServerError;
    if (base === undefined || !isBaseLost) throw error;
    return planFrom(undefined);
  });
}

function addPair(plan: CopyPlan, directory: string, pair: DirectoryPair): void {
  const { prefix, listing, files } = pair;
  plan.localFiles += files.size;
  const extraneous = new Set(files);
  const stale = new Set<Item>();
  for (const item of plan.selected({ prefix, items: listing?.items ?? [] })) {
    if (item.entry.kind === "directory") continue;
    extraneous.delete(item.name);
    if (!files.has(item.name) || !isCurrent(`${directory}/${prefix}${item.name}`, item))
      stale.add(item);
  }
  plan.addExtraneous(
    prefix,
    [...extraneous].map((name) => prefix + name),
  );
  if (listing === undefined) return;
  const items = listing.items.map((item) =>
    stale.has(item) ? { ...item, stamp: undefined } : item,
  );
  plan.addListing(stale.size === 0 ? listing : { prefix, root: listing.root, items });
}

/** Whether a local file or link is known to be right, without reading any content. */
function isCurrent(path: string, { entry, stamp }: Item): boolean {
  if (entry.kind === "link") return linksTo(path, entry.target);
  if (entry.kind !== "file" || stamp === undefined) return false;
  const stat = lstatIfPresent(path);
  if (stat === undefined || !isLike(stat, entry)) return false;
  return stamp[0] === stat.mtimeMs && stamp[1] === stat.ctimeMs && stamp[2] === stat.ino;
}

function linksTo(path: string, target: string): boolean {
  try {
    return readlinkSync(path, "buffer").equals(Buffer.from(target));
  } catch {
    return false;
  }
}

/**
 * Plans only the changes since `base`, which the copy is taken to hold. Throws LocalTreeError,
 * {@link NoHonestServerError}.
 */
export function planCopyChanges(goal: CopyGoal, base: Digest): Promise<CopyPlan> {
  const { client, root, directory } = goal;
  return buildPlan(goal, async (plan) => {
    for await (const change of walkRemoteChanges(client, { before: base, after: root })) {
      const { prefix } = change;
      const differences = differencesIn(change).filter(
        ({ path }) => goal.excludes?.(path, false) !== true,
      );
      await goal.takedowns?.load(change.after.values());
      const local = new LocalPaths(directory);
      const removed = differences.flatMap(({ path, after }) =>
        (after === undefined || goal.takedowns?.find(path, after)) &&
        local.stat(path)?.isDirectory() === false
          ? [path]
          : [],
      );
      plan.addExtraneous(prefix, removed);
      const items = differences.flatMap(({ path, after }) =>
        after ? [{ name: path.slice(prefix.length), entry: after, stamp: undefined }] : [],
      );
      plan.addListing({ prefix, root: change.roots.after ?? root, items });
    }
  });
}
