import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { BoundedSet, CodedError, type Digest, limits } from "../../../core/base/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import {
  decodeLeaf,
  type Leaf,
  type MirroredSet,
  type OutcomeCode,
  type PathSet,
  type PendingUpdate,
  readOpenedEmbargo,
  updateOf,
  updatesBeingSigned,
  type WalkItem,
} from "../../../core/mirror/index.ts";
import type { BlobStore, StateStore } from "../../../io/ports/index.ts";
import { type ContentFetcher, fileAt, type PublishedFile } from "../content/index.ts";
import type { Role } from "../loop/index.ts";
import type { Archive } from "../store/index.ts";
import type { ContentManager } from "./content-manager.ts";
import { damagedDirectoryError, HeightWalker } from "./height-walker.ts";
import { MarkFilter } from "./mark-filter.ts";
import type { MissingContent } from "./missing-content.ts";
import type { HistoryPruner } from "./prune-history.ts";
import type { RetainedHeights } from "./retention.ts";

/** Leaves or changes that are marked between two turns of the event loop. */
const marksPerTurn = 2000;
/** Delay in milliseconds before another attempt to read what was executed but not stored yet. */
const storeRetryMs = 5;

/** What marking reads. */
export interface LiveSetDeps {
  readonly store: { readonly blobs: BlobStore; readonly state: Pick<StateStore, "get"> };
  readonly archive: Archive;
  readonly content: ContentManager;
  readonly fetcher: ContentFetcher;
  readonly role: Pick<Role, "state">;
}

interface LiveSetOptions {
  readonly retained: RetainedHeights;
  /** The change lists of running uploads. */
  readonly uploads: readonly Digest[];
  /** The change lists of updates that finished before this leaf of the log are not needed. */
  readonly firstLeaf: number;
  /** Receives all trees of the retained heights, if this host removes history from its state. */
  readonly pruner: HistoryPruner | undefined;
  /** Heights below this one may lack directories. */
  readonly directoriesFrom: number;
  /** Whether such a gap ends the marking, because the directories were lost and not dropped. */
  readonly refusesGaps?: boolean;
  readonly signal: AbortSignal;
  /** Limits the search to `digests`, the marked files to those that `isUse` accepts, and the walks to `paths`. */
  readonly only?: {
    readonly digests: ReadonlySet<Digest>;
    readonly paths: PathSet;
    /** `size` is `undefined` until the file is published: before, it is only a claim. */
    readonly isUse: (file: PublishedFile, size: number | undefined) => boolean;
    /** Receives the marks instead of {@link LiveSet.blobs}, which has false positives. */
    readonly onUse: (digest: Digest) => void;
  };
}

type UnfinishedUpdate = Pick<PendingUpdate, "id" | "wire">;

/** The mark phase of a garbage collection: the blobs that are needed. It grows while the host runs. */
export class LiveSet {
  readonly blobs: MarkFilter = new MarkFilter();
  readonly #deps: LiveSetDeps;
  readonly #options: LiveSetOptions;
  readonly #holding: MirroredSet;
  readonly #files: HeightWalker;
  /** Walks for the pruner, if this host mirrors only some trees. */
  readonly #allTrees: HeightWalker | undefined;
  /**
   * Maps each pending update to the digest of its change list, or to `read` once that list was read. Bound:
   * `pendingUpdatesMax` plus the updates accepted during the collection.
   */
  readonly #pending = new Map<Digest, Digest | "read">();
  /** Embargo or signing request → its updates. Bound: those that were open during the collection. */
  readonly #issued = new Map<Digest, readonly UnfinishedUpdate[]>();
  readonly #decoded = new BoundedSet<Digest>(limits.pendingUpdatesMax, "oldest");
  #walkedHeight: number;
  #walkedLeaves: number;

  constructor(deps: LiveSetDeps, options: LiveSetOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#holding = deps.content.retainer.holding;
    const isStopped = (): boolean => options.signal.aborted;
    const holding = options.only?.paths ?? this.#holding;
    this.#files = new HeightWalker(deps.archive.nodes, { holding, isStopped });
    if (options.pruner !== undefined && !this.#holding.isAll)
      this.#allTrees = new HeightWalker(deps.archive.nodes, { isStopped });
    this.#walkedLeaves = options.firstLeaf;
    // Incomplete heights are needed even if they are not retained.
    this.#walkedHeight = Math.min(options.retained.from - 1, deps.content.height);
  }

  /** The number of files, directory nodes, heights and leaves that were read so far. */
  get work(): number {
    return this.#files.items + (this.#allTrees?.items ?? 0) + this.#walkedLeaves;
  }

  /** Marks everything that is needed now, and passes the files to `missing`. Rejects if a directory cannot be read. */
  async mark(missing: MissingContent | undefined): Promise<void> {
    const { retained, uploads } = this.#options;
    for (const list of uploads) await this.#markList(list);
    for (const height of [...retained.more].sort((a, b) => a - b))
      await this.#markTrees({ height, trees: this.#deps.archive.height(height)?.trees }, missing);
    await this.#advance(missing);
    await missing?.flush();
  }

  /**
   * Marks what was accepted or executed since, and then calls `remove`, with no other code in between. Rejects once the
   * host leaves the epoch or mirrors more trees, because the marks do not cover those.
   */
  async whenCurrent<T>(remove: () => T): Promise<Awaited<T>> {
    while (!this.#isCurrent) await this.#advance(undefined);
    this.#options.signal.throwIfAborted();
    if (this.#deps.content.retainer.holding !== this.#holding)
      throw new CodedError("INCOMPLETE", "this host adopted trees meanwhile; try again later");
    return await remove();
  }

  /** Removes from the state what only dropped heights need, if this host does so. */
  async pruneHistory(): Promise<void> {
    const { pruner } = this.#options;
    const whenCurrent = (remove: () => void): Promise<void> => this.whenCurrent(remove);
    await pruner?.prune(whenCurrent);
    // The index also has the files of trees that are not mirrored.
    if (this.#holding.isAll) await pruner?.pruneIndex(this.blobs, whenCurrent);
  }

  get #isCurrent(): boolean {
    const { role, store } = this.#deps;
    const { log, height } = role.state;
    if (this.#walkedLeaves < log.size || this.#walkedHeight < height) return false;
    return this.#unfinished().every(({ id }) => {
      const list = this.#pending.get(id);
      return list === "read" || (list !== undefined && !store.blobs.has(list));
    });
  }

  /** The updates that any later batch may publish, without another vote of this host. */
  #unfinished(): readonly UnfinishedUpdate[] {
    const { role, store } = this.#deps;
    const { pending, embargoes, signings } = role.state;
    // Only the ciphertext can supply the content of an embargo.
    const released = [...embargoes].flatMap(([id, embargo]) =>
      embargo.phase === "open"
        ? this.#readOnce(id, () => readOpenedEmbargo([id, embargo], store.state)?.updates)
        : [],
    );
    // A signature share counts as a vote, also after this host has lost interest in the signature.
    const signed = [...signings].flatMap(([id, { isDone }]) =>
      isDone ? [] : this.#readOnce(id, () => updatesBeingSigned(id, store.state)),
    );
    return [...pending.values(), ...released, ...signed];
  }

  /** The store may be behind the state. `read` then returns `undefined`, and the host has not acted on the record. */
  #readOnce(
    id: Digest,
    read: () => readonly Uint8Array[] | undefined,
  ): readonly UnfinishedUpdate[] {
    const updates = this.#issued.get(id) ?? read()?.map((wire) => ({ id: sha256(wire), wire }));
    if (updates !== undefined) this.#issued.set(id, updates);
    return updates ?? [];
  }

  async #advance(missing: MissingContent | undefined): Promise<void> {
    const { archive } = this.#deps;
    this.#options.signal.throwIfAborted();
    for (const { id, wire } of this.#unfinished())
      if (this.#pending.get(id) !== "read") await this.#markUpdate(id, wire);
    for (let next = archive.height(this.#walkedHeight + 1); next !== undefined;) {
      await this.#markTrees(next, missing);
      this.#walkedHeight = next.height;
      next = archive.height(this.#walkedHeight + 1);
    }
    await this.#markLog();
    // Heights and leaves are stored shortly after their execution.
    if (!this.#isCurrent) await sleep(storeRetryMs);
  }

  async #markTrees(
    { height, trees }: { readonly height: number; readonly trees: Digest | undefined },
    missing: MissingContent | undefined,
  ): Promise<void> {
    const { pruner, directoriesFrom, refusesGaps, signal } = this.#options;
    const isDropped = (root: Digest): boolean =>
      height < directoriesFrom && this.#deps.archive.nodes(root) === undefined;
    const markHistory = (item: WalkItem): undefined => {
      if (item.kind === "missing" && !isDropped(item.root)) throw damagedDirectoryError(item.root);
      if (item.kind === "missing" && refusesGaps === true) throw lostDirectoriesError(height);
      pruner?.mark(item);
    };
    await this.#files.walk(trees, (item) => {
      markHistory(item);
      if (item.kind === "leaf") this.#markFile(item.path, item.leaf, { isPublished: true });
      return missing?.check(item);
    });
    await this.#allTrees?.walk(trees, markHistory);
    signal.throwIfAborted();
  }

  #mark(digest: Digest): void {
    const { only } = this.#options;
    if (only === undefined) this.blobs.add(digest);
    else only.onUse(digest);
  }

  #markFile(treePath: string, leaf: Leaf | undefined, { isPublished = false } = {}): void {
    if (leaf?.kind !== "file") return;
    const { digest } = leaf;
    const size = isPublished ? leaf.size : undefined;
    if (this.#options.only?.isUse(fileAt(treePath, digest), size) ?? true) this.#mark(digest);
  }

  /** Marks the change lists of finished updates. */
  async #markLog(): Promise<void> {
    const { archive, role } = this.#deps;
    for (; this.#walkedLeaves < role.state.log.size; this.#walkedLeaves++) {
      const stored = archive.leaf(this.#walkedLeaves);
      if (stored === undefined) return;
      const leaf = decodeLeaf(stored);
      if (leaf.ok && leaf.value.kind === "update") await this.#markFinished(leaf.value);
      if (this.#walkedLeaves % marksPerTurn === marksPerTurn - 1) await setImmediate();
    }
  }

  async #markFinished({
    changes,
    outcome,
  }: {
    readonly changes: Digest;
    readonly outcome: OutcomeCode;
  }): Promise<void> {
    const { only } = this.#options;
    if (only?.digests.has(changes) === false) return;
    // Execution has decoded these. Writers of earlier releases also vote for a blob that is no list: whoever executes
    // the history again needs that too, so only a takedown removes it.
    const isNeeded =
      outcome === "published" ||
      outcome === "conflict" ||
      (outcome === "malformed" && only === undefined);
    const isUnreadable = only === undefined && this.#deps.store.blobs.state(changes) === "suspect";
    if (isNeeded || isUnreadable || (await this.#isNewList(changes))) this.#mark(changes);
  }

  /** Any number of refused records can name one blob, so it is decoded for the first only. */
  async #isNewList(digest: Digest): Promise<boolean> {
    const { store, fetcher } = this.#deps;
    if (!store.blobs.has(digest) || this.#decoded.has(digest)) return false;
    this.#decoded.add(digest);
    return (await fetcher.lists.decode(digest)) !== undefined;
  }

  async #markUpdate(id: Digest, wire: Uint8Array): Promise<void> {
    const record = updateOf(wire);
    if (record === undefined) return void this.#pending.set(id, "read");
    const { changes, tree } = record;
    const isStored = this.#deps.store.blobs.has(changes.digest);
    await this.#markList(changes.digest, tree);
    const isRead = isStored && this.#deps.store.blobs.has(changes.digest);
    this.#pending.set(id, isRead ? "read" : changes.digest);
  }

  /** Marks a stored change list. Marks its content too, unless it is for another tree than its record. */
  async #markList(digest: Digest, tree?: string): Promise<void> {
    const list = await this.#deps.fetcher.lists.decode(digest);
    if (
      this.#deps.store.blobs.state(digest) === "suspect" &&
      list === undefined &&
      this.#options.only === undefined
    )
      throw new CodedError(
        "INCOMPLETE",
        `nothing was collected: the change list ${digest} of an unfinished update cannot be read; try again once it is repaired, or the update has ended`,
      );
    if (list === undefined) return;
    this.#mark(digest);
    if ((tree ?? list.tree) !== list.tree) return;
    for (const [i, { path, leaf }] of list.changes.entries()) {
      this.#markFile(`${list.tree}/${path}`, leaf);
      if (i % marksPerTurn === marksPerTurn - 1) await setImmediate();
    }
  }
}

function lostDirectoriesError(height: number): CodedError {
  return new CodedError(
    "INCOMPLETE",
    `nothing was collected: this host has lost directories of the retained height ${height}, and no other host has them. Restore data/state from a backup, or give up the content that only they name: smalti gc --accept-loss`,
  );
}
