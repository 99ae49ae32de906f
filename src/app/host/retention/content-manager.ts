import type { Digest } from "../../../core/base/index.ts";
import {
  isStagingTreeName,
  lookup,
  MissingNodeError,
  PathCursor,
  releasedTreeName,
  stateKeys,
} from "../../../core/mirror/index.ts";
import type { BlobStore, SizedBlob } from "../../../io/ports/index.ts";
import type { Config } from "../config/index.ts";
import {
  Completion,
  type ContentFetcher,
  type PreviousDigest,
  type RetryingTasks,
  type TakedownFilter,
} from "../content/index.ts";
import type { Archive, HostStore } from "../store/index.ts";
import type { Log, Metrics } from "../telemetry/index.ts";
import { MirroredTrees } from "./mirrored-trees.ts";
import { httpNodeRequest, PastDirectories, type PastOutcome } from "./past-directories.ts";
import { RepairQueue } from "./repair-queue.ts";
import { fetchContentOfHeights, type WantedHeights } from "./retained-content.ts";
import { Retainer } from "./retainer.ts";
import { heightsNewestFirst } from "./retention.ts";

/** Finds the file at a path in the trees under `trees`. The result is a hint: an unreadable node counts as no file. */
function fileLookup({ directories }: Pick<Archive, "directories">, trees?: Digest): PreviousDigest {
  const cursor = new PathCursor(directories);
  return (tree, path) => {
    try {
      // Before its first part and after its switch, the files of a staging tree are in its target.
      const isInTarget =
        isStagingTreeName(tree) && lookup(directories, trees, [tree]) === undefined;
      const name = isInTarget ? releasedTreeName(tree) : tree;
      const entry = cursor.lookup(trees, [name, ...path.split("/")]);
      return entry?.kind === "file" ? entry.digest : undefined;
    } catch (error) {
      if (error instanceof MissingNodeError) return undefined;
      throw error;
    }
  };
}

interface ContentManagerDeps {
  readonly settings: Pick<Config, "retain" | "mirror" | "durability">;
  readonly store: Pick<HostStore, "state" | "past"> & { readonly blobs: BlobStore };
  readonly archive: Archive;
  readonly fetcher: ContentFetcher;
  readonly takedowns: TakedownFilter;
  /** Base URLs of the hosts that may have the directories of past heights. */
  readonly sources: () => readonly string[];
  readonly tasks: RetryingTasks;
  readonly log: Log;
  readonly metrics: Metrics;
  /** Decrypts the content of a released embargo. */
  readonly decryptedContent: (update: Digest) => Promise<void>;
  /** Whether this host is the only writer, and was a writer in the previous epoch too. */
  readonly isSoleWriter: boolean;
  /** The newest executed height. */
  readonly newest: () => number;
  /**
   * Called when all content up to a height is stored. `changes` is the change list that produced it, if there is one.
   */
  readonly onComplete: (height: number, changes: Digest | undefined) => void;
}

/** Manages a host's content: fetches what is missing, and tracks up to which height it is complete. */
export class ContentManager {
  readonly retainer: Retainer;
  readonly repairs: RepairQueue;
  readonly #deps: ContentManagerDeps;
  readonly #completion: Completion;

  constructor(deps: ContentManagerDeps) {
    this.#deps = deps;
    const { settings, store, archive, fetcher, tasks, newest } = deps;
    const { state } = store;
    const isNew = state.get(stateKeys.complete) === undefined;
    const hasAdoptionQuota = settings.durability.room > 0;
    const findFilesIn = (trees: Digest | undefined): PreviousDigest => this.fileLookup(trees);
    this.retainer = new Retainer({
      retain: settings.retain,
      takedowns: deps.takedowns,
      holdings: new MirroredTrees(settings.mirror.trees, state, { isNew, hasAdoptionQuota }),
      state,
      archive,
      newest,
      fileLookup: findFilesIn,
    });
    const startedMs = Date.now();
    this.#completion = new Completion({
      // A sole writer had all content of an update before it accepted it, and no other host has promised to keep it.
      isLostIfMissing: (height) =>
        deps.isSoleWriter && (archive.height(height)?.tsMs ?? startedMs) < startedMs,
      state,
      archive,
      fetcher,
      newest,
      fileLookup: findFilesIn,
      whenDecrypted: deps.decryptedContent,
      retainer: this.retainer,
      retry: (name, work) => tasks.run(name, work),
      fetchTrees: (height) => {
        // From the moment that it serves, this host must not claim heights that it will never fetch.
        this.retainer.recordSkipped({ from: 1, to: this.retainer.firstRetained });
        return this.#fetchContent({ newest: height, oldest: height });
      },
      onComplete: deps.onComplete,
    });
    const supply = async (blobs: readonly SizedBlob[]): Promise<void> => {
      await fetcher.copies?.takeSeeds(blobs);
      await fetcher.fetchAvailable(new Map(blobs.map(({ digest, size }) => [digest, size])));
    };
    this.repairs = new RepairQueue({ ...deps, blobs: store.blobs, supply });
  }

  #fetchContent(heights: WantedHeights): Promise<number> {
    const { archive, fetcher, store } = this.#deps;
    const { holding, takedowns } = this.retainer;
    return fetchContentOfHeights(
      { archive, fetcher, blobs: store.blobs, holding, takedowns },
      heights,
    );
  }

  /** Newest height up to which all content is stored locally. */
  get height(): number {
    return this.#completion.height;
  }

  /**
   * Whether all content of the retained heights is stored locally. A host that started from a snapshot must also have
   * fetched the history that it retains, as far as other hosts have it.
   */
  get isComplete(): boolean {
    const { store, newest } = this.#deps;
    const isBackfilled =
      store.state.get(stateKeys.firstHeight) === undefined && !store.past.isBackfilling;
    return isBackfilled && this.height >= newest();
  }

  /** Fetches the content of new heights. */
  advance(): void {
    this.#completion.advance();
  }

  /** Returns a function that finds the file at a path in the trees under `trees`. */
  fileLookup(trees: Digest | undefined): PreviousDigest {
    return fileLookup(this.#deps.archive, trees);
  }

  /** Fetches the missing directories of heights, which are in descending order, as far as other hosts have them. */
  async fetchDirectories(heights: Iterable<number>, signal: AbortSignal): Promise<PastOutcome> {
    const { archive, fetcher, sources, store } = this.#deps;
    if (archive.directoriesFrom === 0) return "complete";
    const isStopped = (): boolean => signal.aborted || fetcher.isStopped;
    return new PastDirectories({
      state: store.state,
      archive,
      sources,
      request: httpNodeRequest,
      isStopped,
      signal,
    }).fetch(heights);
  }

  /**
   * Fetches all missing directories and content of the retained heights, as far as other hosts have them. Returns the
   * outcome for the directories, and how many files of the newest complete height no host had.
   */
  async fetchRetained(
    signal: AbortSignal,
  ): Promise<{ readonly directories: PastOutcome; readonly unavailable: number }> {
    const { archive, settings, store } = this.#deps;
    const newest = this.height;
    const from = this.retainer.firstRetained;
    const beganWithSnapshot = store.state.get(stateKeys.firstHeight) !== undefined;
    if (beganWithSnapshot || !this.retainer.mirroredTrees.isComplete)
      this.retainer.recordSkipped({ from: 1, to: from });
    // Garbage collection fetches the directories of named, daily and monthly heights.
    const heights = heightsNewestFirst({ from, more: new Set() }, newest);
    const outcome = await this.fetchDirectories(heights, signal);
    const hasAll = outcome === "complete" && newest >= archive.directoriesFrom;
    // From now on, a missing directory is damage.
    if (hasAll && settings.retain.heights === "all")
      store.state.write([[stateKeys.directoriesFrom, undefined]]);
    return {
      directories: outcome,
      unavailable: await this.#fetchContent({
        newest,
        oldest: from,
        more: this.retainer.retained.more,
      }),
    };
  }
}
