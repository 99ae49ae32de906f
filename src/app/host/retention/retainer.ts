import type { Digest } from "../../../core/base/index.ts";
import {
  isStagingTreeName,
  type MirroredSet,
  releasedTreeName,
  stateKeys,
} from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import type { Config } from "../config/index.ts";
import type { Need, PreviousDigest, PublishedFile, TakedownFilter } from "../content/index.ts";
import type { Archive } from "../store/index.ts";
import type { MirroredTrees } from "./mirrored-trees.ts";
import { encodeRetained, firstRetainedHeight, type RetainedHeights } from "./retention.ts";
import {
  isHeightKept,
  readKeptHeights,
  type SkippedHeights,
  writeSkippedHeights,
} from "./skipped-heights.ts";

/** Decides which past content a host keeps, and which it still has to fetch. */
export class Retainer {
  readonly #retain: Config["retain"];
  /** Trees whose content this host mirrors. For all other trees it has only the directories. */
  readonly mirroredTrees: MirroredTrees;
  readonly takedowns: TakedownFilter;
  readonly #state: StateStore;
  readonly #archive: Archive;
  readonly #newest: () => number;
  readonly #fileLookup: (trees: Digest | undefined) => PreviousDigest;
  /**
   * Bound: one height per configured day and month, and one per name in the tree `snapshots`; each garbage collection
   * replaces it.
   */
  #retained: RetainedHeights;
  #skipped: SkippedHeights | undefined;

  constructor(options: {
    readonly retain: Config["retain"];
    readonly holdings: MirroredTrees;
    readonly takedowns: TakedownFilter;
    readonly state: StateStore;
    readonly archive: Archive;
    /** Returns the newest executed height. */
    readonly newest: () => number;
    readonly fileLookup: (trees: Digest | undefined) => PreviousDigest;
  }) {
    this.#retain = options.retain;
    this.mirroredTrees = options.holdings;
    this.takedowns = options.takedowns;
    this.#state = options.state;
    this.#archive = options.archive;
    this.#newest = options.newest;
    this.#fileLookup = options.fileLookup;
    const { retained, skipped } = readKeptHeights(options.state);
    this.#retained = retained;
    this.#skipped = skipped;
  }

  /** Trees whose content this host must mirror. */
  get holding(): MirroredSet {
    return this.mirroredTrees.wanted;
  }

  /** The retained heights, as of the last garbage collection. */
  get retained(): RetainedHeights {
    return this.#retained;
  }

  /** Whether this host guarantees the content of a height, as of the last garbage collection. */
  keeps(height: number): boolean {
    if (!isHeightKept({ retained: this.#retained, skipped: this.#skipped }, height)) return false;
    const archive = this.#archive;
    const trees = height < archive.directoriesFrom ? archive.height(height)?.trees : undefined;
    return trees === undefined || archive.nodes(trees) !== undefined;
  }

  /** First height from which all heights are retained, by the current settings and time. */
  get firstRetained(): number {
    const newest = this.#newest();
    const at = (tsMs: number): number => this.#archive.heightAt(tsMs, newest);
    const newestMs = this.#archive.publishedMs(newest) ?? 0;
    return firstRetainedHeight(this.#retain, { newest, newestMs, nowMs: Date.now(), at });
  }

  /** Replaces the retained heights. From now on, the content of all others may be removed. */
  setRetained(retained: RetainedHeights): void {
    this.#retained = retained;
    this.#state.write([[stateKeys.retainedHeights, encodeRetained(retained)]]);
    if (this.#skipped === undefined) return;
    // If the settings retain more than before, the collection fetches it.
    const from = Math.max(this.#skipped.from, retained.from);
    this.#setSkipped({ from, to: Math.min(this.#skipped.to, this.firstRetained) });
  }

  /** Whether this host has skipped one of these heights, so that a collection must fetch it. */
  hasSkippedAny({ from, more }: RetainedHeights): boolean {
    if (this.#skipped === undefined) return false;
    const kept = { retained: this.#retained, skipped: this.#skipped };
    return from < kept.skipped.to || [...more].some((height) => !isHeightKept(kept, height));
  }

  /** Records that this host does not fetch all content of these heights. Two ranges merge, with the heights between. */
  recordSkipped({ from, to }: SkippedHeights): void {
    const known = this.#skipped ?? { from, to: from };
    if (from < to && (from < known.from || to > known.to))
      this.#setSkipped({ from: Math.min(from, known.from), to: Math.max(to, known.to) });
  }

  #setSkipped(heights: SkippedHeights): void {
    this.#skipped = heights.from < heights.to ? heights : undefined;
    writeSkippedHeights(this.#state, this.#skipped);
  }

  /**
   * Returns a function that decides whether a file of `height` must be fetched. It compares with the first retained
   * height at or after `height`, and with the newest height: `required` if both still have the file, `best-effort` if
   * only the retained one does. If that one lacks the file, the heights before it are recorded as skipped.
   */
  needAt(height: number): Need {
    let need: Need = () => true;
    let computedForHeight: number | undefined;
    // This runs for every file, so the part that all files share is computed once per newest height.
    return (file, level) => {
      if (!this.holding.has(file.tree, file.path)) return false;
      const { takedowns } = this;
      if (level === "required" ? takedowns.mayBeErased(file) : takedowns.isWithheld(file))
        return false;
      const newest = this.#newest();
      if (newest !== computedForHeight) need = this.#needAt(height, newest);
      computedForHeight = newest;
      return need(file, level);
    };
  }

  #needAt(height: number, newest: number): Need {
    const retained = Math.max(height, this.firstRetained);
    // A height still has everything that it published itself.
    if (retained === newest && height === newest) return () => true;
    const hasAt = (otherHeight: number): ((file: PublishedFile) => boolean) => {
      if (otherHeight === height) return () => true;
      const findFile = this.#fileLookup(this.#archive.height(otherHeight)?.trees);
      // After a switch, the file of a part is in the target, even if another stage has taken the same name.
      return ({ tree, path, digest }) =>
        findFile(tree, path) === digest ||
        (isStagingTreeName(tree) && findFile(releasedTreeName(tree), path) === digest);
    };
    const isInRetained = hasAt(retained);
    const isInNewest = hasAt(newest);
    return (file, level) => {
      if (isInRetained(file)) return level === "best-effort" || isInNewest(file);
      this.recordSkipped({ from: height, to: retained });
      return false;
    };
  }
}
