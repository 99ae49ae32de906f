import { existsSync, lstatSync, statSync } from "node:fs";
import { join } from "node:path";
import type { Digest } from "../../../core/base/index.ts";
import { exportCollisions, isPlainTreeName, type Notice } from "../../../core/mirror/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { forEachConcurrent } from "../../shared/async/index.ts";
import { refuseCollisions } from "../copy/index.ts";
import { Abilities, ExportError, LeftOut, removeIfEmpty } from "../directory/index.ts";
import {
  AbsentError,
  type MirrorClient,
  NoHonestServerError,
  trustOfHead,
} from "../verify/index.ts";
import { viewOfState } from "../view/index.ts";
import { findLostFile, type LostFile, markDepleted, mayBeCopied } from "./depleted-trees.ts";
import type { Ledger } from "./ledger.ts";
import { type Ownership, ownDirectoryName, positionOf } from "./ownership.ts";
import { addFiles, type Omission, type Placement, replaceFiles } from "./place-files.ts";
import { recordChanges } from "./record-changes.ts";
import type { Records } from "./records.ts";
import { type Moment, removeExpired, removeTakenDown, startGracePeriods } from "./remove-files.ts";
import { scanFiles } from "./scan-files.ts";
import { StagingArea } from "./staging-area.ts";
import { isStaticPackument, packagesAmong, writePackuments } from "./static-packuments.ts";
import { type ExportedTree, schedule } from "./stored-files.ts";
import { type Tracer, tracePaths, writeTraces } from "./trace-files.ts";
import { TreeDirectory } from "./tree-directory.ts";

interface WebRootOptions {
  readonly client: MirrorClient;
  readonly ownership: Ownership;
  readonly records: Records;
  readonly signal: AbortSignal | undefined;
  /** An existing directory, by a path without links. */
  readonly directory: string;
  /** An existing private directory outside it, which no other process uses. */
  readonly stateDirectory: string;
  /** Default: all trees. */
  readonly trees: readonly string[] | undefined;
  /** How the first update checks the files that earlier runs left. */
  readonly check: "none" | "metadata" | "content";
  readonly keepDeletedMs: number;
  /** The largest share of a tree's directory, from 0 to 1, that may be unknown to the tree. */
  readonly maxDelete: number;
  readonly tracer: Tracer | undefined;
  readonly external?: string | undefined;
  /** Called if the directory of a tree has files that no export wrote, and that the tree lacks. */
  readonly onExtraneous: (directory: string, count: number) => void;
  /** `path` starts with the tree. */
  readonly onOmitted: (omission: Omission) => void;
  /** Called for a notice that may concern a downstream copy. */
  readonly onTakenDown: () => void;
  readonly untilHookEnds: Placement["untilHookEnds"];
}

/** What an update did. */
export interface UpdateTotals {
  /** Paths that were written or adopted. */
  files: number;
  /** Downloaded bytes of content. */
  bytes: number;
  deleted: number;
}

/** The heights before the newest that an update looks at. */
const skippedHeightsMax = 256;
const concurrentHeads = 8;
/** Milliseconds between two attempts to fetch a file whose notice was lifted. */
const retryMs = 60_000;

/** The trees of a web root. */
export class WebRoot {
  readonly leftOut: LeftOut = new LeftOut();
  /** By the directory that is probed. Bound: the exported trees. */
  readonly #abilities = new Map<string, Abilities>();
  readonly #ledger: Ledger;
  readonly #ownDirectory: string;
  readonly #options: WebRootOptions;
  /** The trees that this process has checked against the disk, must check again, or has reported as omitted. Bound: the network's trees. */
  readonly #visited = new Map<string, "checked" | "damaged" | "omitted">();
  /** Tree → when to try its omitted paths again, POSIX milliseconds. Bound: the exported trees. */
  readonly #retryAtMs = new Map<string, number>();
  /** Bound: the notices of the certified state. */
  readonly #notices = new Map<Digest, Notice[]>();
  #noticesRoot: Digest | undefined;
  /** The number of calls of {@link loadNotices}, and that of the one whose notices count. */
  #loads = 0;
  #loaded = 0;
  /** Tree → the npm packages that have changed since this process wrote their packuments. Bound: the exported files. */
  readonly #stalePackages = new Map<string, ReadonlySet<string>>();

  constructor(options: WebRootOptions) {
    this.#options = options;
    this.#ledger = options.records.ledger;
    markDepleted(this.#ledger, options.directory, this.trees);
    this.#ownDirectory = join(options.directory, ownDirectoryName);
  }

  /** The trees whose directories belong to the export. */
  get trees(): readonly string[] {
    return this.#options.ownership.claim?.trees ?? this.#ledger.trees;
  }

  /** Whether a hook can copy the directory without deleting files of a tree downstream. */
  get mayBeCopied(): boolean {
    const { ownership, trees = this.trees } = this.#options;
    return mayBeCopied(this.#ledger, ownership, trees);
  }

  /** Looks for a file that has vanished from the disk. The next update restores its tree. */
  async findLostFile(): Promise<LostFile | undefined> {
    const { directory, check, trees = this.trees } = this.#options;
    const lost = await findLostFile(this.#ledger, {
      directory,
      trees,
      isTrusted: check === "none",
    });
    if (lost !== undefined) this.#visited.set(lost.tree, "damaged");
    return lost;
  }

  /** `undefined` before the first update. */
  get #network(): string | undefined {
    return this.#options.ownership.claim?.network ?? this.#ledger.get("network");
  }

  /** Throws ROLLED_BACK for a state that the directory has passed, and UNSAFE_TARGET for one of another network. */
  admit(newest: VerifiedHead): void {
    const { directory, stateDirectory, ownership } = this.#options;
    const { group: network } = trustOfHead(newest).network;
    if ((this.#network ?? network) !== network)
      throw new ExportError(
        "UNSAFE_TARGET",
        `${directory} is an export of another network, ${this.#network}; choose another directory, or remove ${ownership.claim ? this.#ownDirectory : stateDirectory} to replace its trees`,
      );
    ownership.refuseRollback(newest);
  }

  /** Records that these trees are about to be written from an admitted state. */
  async claim(newest: VerifiedHead, names: readonly string[]): Promise<void> {
    const { ownership, records } = this.#options;
    const { group: network } = trustOfHead(newest).network;
    const trees = [...new Set([...this.trees, ...names])];
    await ownership.save({
      network,
      trees,
      ledger: records.id,
      newest: positionOf(newest.note, newest.height),
    });
    this.#ledger.set("id", records.id);
  }

  /** Returns the trees to export at either state, including those that the network has deleted. Throws NOT_FOUND. */
  async selectTrees(head: VerifiedHead, delayed = head): Promise<readonly string[]> {
    const { client, trees } = this.#options;
    const listed = [...(await client.list(head.trees)), ...(await client.list(delayed.trees))];
    const present = listed.map(({ name }) => name).filter(isPlainTreeName);
    const known = new Set(this.trees);
    const all = new Set([...present, ...known]);
    if (trees === undefined)
      return [...all].filter((name) => known.has(name) || this.#mayClaim(name)).sort();
    const absent = trees.find((name) => !all.has(name));
    if (absent !== undefined)
      throw new AbsentError(
        `there is no tree ${absent} at height ${head.height}; smalti ls lists the trees`,
      );
    return [...new Set(trees)].sort();
  }

  /** A publisher must not take over a directory of the operator by creating a tree with its name. */
  #mayClaim(name: string): boolean {
    const path = join(this.#options.directory, name);
    const isFirstRun = this.#network === undefined;
    const mayAdopt = this.#options.ownership.provenTrees?.includes(name) ?? true;
    if ((isFirstRun && mayAdopt) || lstatSync(path, { throwIfNoEntry: false }) === undefined)
      return true;
    const detail = `${path} exists, and is not part of this export; to replace it, run once with --tree ${name} and your other trees`;
    if (this.#visited.get(name) !== "omitted")
      this.#options.onOmitted({ path: name, cause: "unsafe", detail });
    this.#visited.set(name, "omitted");
    return false;
  }

  /**
   * Follows the notices that were loaded. It needs no download and no free space, and may run at any moment of an update.
   * A tree that fails does not keep it from the others.
   */
  applyTakedowns(names: readonly string[], totals: UpdateTotals): void {
    const owned = new Set(this.trees);
    const errors: unknown[] = [];
    for (const name of names.filter((one) => owned.has(one)))
      try {
        if (this.#ledger.tree(name).state.notices === this.#noticesRoot) continue;
        // Downstream copies may have a file that an update or the operator has removed here.
        if (this.#notices.size > 0) this.#options.onTakenDown();
        totals.deleted += this.#applyNotices(this.#open(name));
      } catch (error) {
        errors.push(error);
      }
    if (errors.length > 0) throw errors[0];
  }

  /** Finds the paths that need work. Adds to `totals`. */
  async plan(head: VerifiedHead, names: readonly string[], totals: UpdateTotals): Promise<void> {
    const trees = names.map((name) => this.#open(name));
    const skipped = await this.#skippedHeads(trees, head);
    for (const tree of trees) totals.deleted += await this.#plan(tree, head, skipped);
  }

  /** Removes the files whose grace period has ended, which makes space for new ones. Returns their number. */
  removeExpired(names: readonly string[], now: Moment): number {
    return names.reduce(
      (sum, name) => sum + removeExpired(this.#open(name), this.#options.keepDeletedMs, now),
      0,
    );
  }

  /** The first half of an update: writes the new files. Adds to `totals`. */
  async add(name: string, totals: UpdateTotals): Promise<void> {
    const tree = this.#open(name);
    this.#retryOmitted(tree);
    refuseCollidingPaths(tree);
    this.#notePackages(tree);
    await addFiles(this.#placement(tree, totals));
  }

  /** The second half of an update: writes the changed files, links, indices and trace files. Adds to `totals`. */
  async replace(head: VerifiedHead, name: string, totals: UpdateTotals): Promise<void> {
    const { tracer, external } = this.#options;
    const tree = this.#open(name);
    const placement = this.#placement(tree, totals);
    await replaceFiles(placement);
    if (external !== undefined)
      writePackuments(placement, this.#stalePackages.get(name) ?? [], external.replace(/\/+$/, ""));
    this.#stalePackages.set(name, new Set());
    const { staging } = placement;
    // The hook runs for each new state and lease anyway.
    if (tracer !== undefined)
      writeTraces({ staging, tree: { ...tree, directory: this.#directoryOf(name) } }, tracer, head);
    staging.clear();
    const { isComplete, height } = tree.ledger.state;
    if (!isComplete || height !== head.height)
      tree.ledger.update({ height: head.height, isComplete: true, isDepleted: false });
  }

  /** Starts and ends the grace periods in trees that are up to date. Returns the number of removed files. */
  async expire(names: readonly string[], now: Moment): Promise<number> {
    const { keepDeletedMs, ownership } = this.#options;
    const gone = new Set<string>();
    const retained = new Map(ownership.claim?.retained);
    let removed = 0;
    for (const tree of names.map((name) => this.#open(name))) {
      removed += startGracePeriods(tree, now);
      removed += removeExpired(tree, keepDeletedMs, now);
      retained.set(tree.name, tree.ledger.countDeleted());
      if (this.#removeIfDeleted(tree)) gone.add(tree.name);
    }
    const trees = this.trees.filter((name) => !gone.has(name));
    await ownership.save({ trees, retained: [...retained].filter(([, count]) => count > 0) });
    return removed;
  }

  #removeIfDeleted({ name, ledger, directory }: ExportedTree): boolean {
    const { trees, tracer } = this.#options;
    if (trees !== undefined || ledger.state.root !== undefined || !ledger.forgetIfEmpty())
      return false;
    for (const path of tracePaths(tracer)) directory.remove(path);
    removeIfEmpty(directory.root);
    this.#visited.delete(name);
    return true;
  }

  #directoryOf(name: string, beforeChange?: () => void): TreeDirectory {
    // A probe would change the time of the tree's directory, so it goes there only on a mount of its own.
    const abilitiesOf = (root: string): Abilities => {
      const probed =
        statSync(root).dev === statSync(this.#ownDirectory).dev ? this.#ownDirectory : root;
      return this.#abilities.getOrInsertComputed(probed, () => new Abilities(probed));
    };
    const volume = { abilitiesOf, leftOut: this.leftOut, beforeChange };
    return new TreeDirectory(join(this.#options.directory, name), volume);
  }

  #open(name: string): ExportedTree {
    return {
      name,
      directory: this.#directoryOf(name, this.#options.records.beforeChange),
      ledger: this.#ledger.tree(name),
    };
  }

  /** Learns the notices of a state, unless a later call has finished first. */
  async loadNotices(head: VerifiedHead): Promise<void> {
    const load = ++this.#loads;
    const board = await viewOfState(this.#options.client, head).notices();
    if (board.root === this.#noticesRoot) return;
    const all = await board.all();
    if (load < this.#loaded) return;
    this.#loaded = load;
    this.#notices.clear();
    for (const notice of all)
      this.#notices.set(notice.content, [...(this.#notices.get(notice.content) ?? []), notice]);
    this.#noticesRoot = board.root;
  }

  #applyNotices(tree: ExportedTree): number {
    let removed = 0;
    removeTakenDown(tree, [...this.#notices.values()].flat(), () => {
      if (removed++ === 0) this.#options.onTakenDown();
    });
    tree.ledger.update({ notices: this.#noticesRoot });
    this.#retryAtMs.set(tree.name, 0);
    return removed;
  }

  /** Returns the states since the last update, as far as the servers have them. */
  async #skippedHeads(
    trees: readonly ExportedTree[],
    head: VerifiedHead,
  ): Promise<readonly VerifiedHead[]> {
    const oldest = trees.reduce(
      (least, { ledger }) => Math.min(least, ledger.state.height || least),
      head.height,
    );
    const length = Math.min(skippedHeightsMax, head.height - oldest - 1);
    const heights = Array.from({ length }, (_, i) => head.height - 1 - i);
    const heads: VerifiedHead[] = [];
    const { client } = this.#options;
    await forEachConcurrent(heights, concurrentHeads, async (height) => {
      const skipped = await client.head(height);
      for (const { name } of trees) await client.rootOf(skipped, name);
      heads.push(skipped);
    }).catch((error: unknown) => {
      if (!(error instanceof NoHonestServerError)) throw error;
    });
    return heads.sort((a, b) => a.height - b.height);
  }

  /** Finds the paths that need work. Returns the number of taken-down files that it found and removed. */
  async #plan(
    tree: ExportedTree,
    head: VerifiedHead,
    heads: readonly VerifiedHead[],
  ): Promise<number> {
    const { client, check } = this.#options;
    const {
      name,
      ledger: { state },
    } = tree;
    const root = await client.rootOf(head, name);
    const isDamaged = this.#isDamaged(tree, root);
    const isFirst = this.#visited.get(name) !== "checked";
    const checksum = isFirst && check === "content";
    const skipped = await Promise.all(
      heads.filter(({ height }) => height > state.height).map((one) => client.rootOf(one, name)),
    );
    const isInterrupted = state.root === undefined && !state.isComplete;
    if (checksum || isInterrupted || [...skipped, root].some((one) => one !== state.root))
      await recordChanges(tree, {
        client,
        head,
        tree: name,
        root,
        skipped,
        scratch: this.#ownDirectory,
        listsAll: checksum,
      });
    if (!isFirst && !isDamaged) return 0;
    const isTrusted = check === "none" && state.isComplete && state.isScanned;
    if (!isTrusted || isDamaged) await this.#scan(tree, checksum);
    this.#visited.set(name, "checked");
    return this.#applyNotices(tree);
  }

  /** An update would create a lost directory again, with only the new files. */
  #isDamaged({ name, ledger, directory }: ExportedTree, root: Digest | undefined): boolean {
    const isChanged = ledger.state.root !== undefined && ledger.state.root !== root;
    if (isChanged && !existsSync(directory.root)) this.#visited.set(name, "damaged");
    return this.#visited.get(name) === "damaged";
  }

  async #scan(tree: ExportedTree, checksum: boolean): Promise<void> {
    const { ownership, maxDelete, tracer, external, onExtraneous } = this.#options;
    const { isScanned } = tree.ledger.state;
    // Without the ledger, files in their grace period look like the operator's. They get a new one.
    const expected = isScanned ? 0 : (new Map(ownership.claim?.retained).get(tree.name) ?? 0);
    await scanFiles(tree, {
      scratch: this.#ownDirectory,
      checksum,
      onExtraneous,
      isGenerated: (path) =>
        tracePaths(tracer).includes(path) ||
        (external !== undefined && isStaticPackument(tree, path)),
      maxDelete,
      expected,
    });
    if (!isScanned) tree.ledger.update({ isScanned: true });
  }

  #notePackages({ name, ledger }: ExportedTree): void {
    if (this.#options.external === undefined) return;
    const known = this.#stalePackages.get(name);
    const records = known
      ? [ledger.withStatus("pending"), ledger.withStatus("leaving")]
      : [ledger.all()];
    this.#stalePackages.set(
      name,
      new Set([...(known ?? []), ...records.flatMap((batches) => [...packagesAmong(batches)])]),
    );
  }

  #retryOmitted(tree: ExportedTree): void {
    const { name, ledger } = tree;
    if (Date.now() < (this.#retryAtMs.get(name) ?? Number.POSITIVE_INFINITY)) return;
    this.#retryAtMs.delete(name);
    for (const batch of ledger.withStatus("omitted"))
      ledger.transact(batch, (record) => schedule(tree, record));
  }

  #placement(tree: ExportedTree, totals: UpdateTotals): Placement {
    const { client, stateDirectory, signal, untilHookEnds } = this.#options;
    const onOmitted = (omission: Omission): void => {
      if (omission.cause === "unavailable") this.#retryAtMs.set(tree.name, Date.now() + retryMs);
      this.#options.onOmitted({ ...omission, path: `${tree.name}/${omission.path}` });
    };
    const staging = new StagingArea(tree, [stateDirectory, this.#ownDirectory]);
    return {
      tree,
      client,
      staging,
      signal,
      notices: this.#notices,
      onOmitted,
      untilHookEnds,
      totals,
    };
  }
}

/** Throws NAMES_COLLIDE if an update would write paths that the file system does not distinguish. */
function refuseCollidingPaths({ name, ledger, directory }: ExportedTree): void {
  if (directory.abilities.has("names") || ledger.withStatus("pending").next().done) return;
  const wanted = ledger
    .all()
    .flatMap((batch) => batch.flatMap(({ path, wanted }) => (wanted ? `${name}/${path}` : [])));
  const [first, ...others] = exportCollisions(wanted);
  refuseCollisions(
    first && { first, count: 1 + others.length },
    "export to a file system that distinguishes them, or choose other trees with --tree",
  );
}
