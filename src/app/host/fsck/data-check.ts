import { setImmediate } from "node:timers/promises";
import { type Digest, equalBytes, readBigEndian } from "../../../core/base/index.ts";
import { append, emptyFrontier, rootOf } from "../../../core/crypto/index.ts";
import { type MirroredSet, stateKeys } from "../../../core/mirror/index.ts";
import type { BlobStore, StateStore } from "../../../io/ports/index.ts";
import { type FsckProblem, type FsckReport, fsckProblemsMax } from "../../shared/api/index.ts";
import { fileAt, type TakedownFilter } from "../content/index.ts";
import { isHeightKept, type KeptHeights, readKeptHeights } from "../retention/index.ts";
import { Archive, type CheckedSnapshots, checkSnapshots } from "../store/index.ts";
import { checkFiles, type FileContent, RecentFiles, wrongDigestFault } from "./check-files.ts";
import { DifferenceWalker, type WalkItem } from "./walk-difference.ts";

/** Leaves, nodes or files between two yields to the event loop: a few milliseconds. */
const stepsPerYield = 128;
/** Files that are read together. Small ones are usually adjacent on the disk. */
const batchFilesMax = 256;

/** The data to check. A running host may change them during the check. */
export interface CheckedData extends Omit<CheckedSnapshots, "state"> {
  readonly state: StateStore;
  readonly blobs: BlobStore;
  readonly holding: MirroredSet;
  readonly takedowns: Pick<TakedownFilter, "isBarred">;
  /** Fetches content, given as sizes by digest, as far as other hosts have it. Without it, nothing is repaired. */
  readonly fetch: ((wanted: ReadonlyMap<Digest, number>) => Promise<unknown>) | undefined;
  /** Called with the number of files checked so far. */
  readonly onFiles: (files: number) => void;
}

/** A file, and where the check found it. */
interface FoundFile extends FileContent {
  readonly names: readonly string[];
  readonly height: number;
}

/**
 * Checks the leaves of the transparency log against the certified root, and then the directories and the SHA-256 of
 * each file of the retained heights that are complete when it begins, and the snapshots. Missing files become suspects. Throws STORAGE_*, `BucketError`, and the reason
 * of `signal`.
 */
export function checkData(data: CheckedData): Promise<FsckReport> {
  return new DataCheck(data).run();
}

class DataCheck {
  readonly #data: CheckedData;
  readonly #archive: Archive;
  readonly #walker: DifferenceWalker;
  readonly #recent = new RecentFiles();
  readonly #counts = { directories: 0, files: 0, bytes: 0 };
  /** By kind and subject. Bound: `fsckProblemsMax`. */
  readonly #problems = new Map<string, FsckProblem>();
  readonly #unlisted = { repaired: 0, unrepaired: 0 };
  /** Bound: `batchFilesMax`. */
  #batch: FoundFile[] = [];
  #steps = 0;

  constructor(data: CheckedData) {
    this.#data = data;
    this.#archive = new Archive(data.state);
    this.#walker = new DifferenceWalker(this.#archive.nodes, data.holding);
  }

  async run(): Promise<FsckReport> {
    const leaves = await this.#checkLog();
    const heights = this.#completeHeight;
    await this.#checkHeights(heights);
    for await (const { epoch, name, isRepaired } of checkSnapshots(this.#data)) {
      const detail = `missing or damaged in the snapshot of epoch ${epoch}`;
      this.#report({ kind: "snapshot", what: name, detail }, isRepaired);
    }
    const problems = [...this.#problems.values()];
    return { leaves, heights, ...this.#counts, problems, unlisted: this.#unlisted };
  }

  get #completeHeight(): number {
    return readBigEndian(this.#data.state.get(stateKeys.complete) ?? new Uint8Array(0));
  }

  /** Garbage collection stores these heights before it removes anything of the others. */
  get #kept(): KeptHeights {
    return readKeptHeights(this.#data.state);
  }

  async #yield(): Promise<void> {
    await setImmediate();
    this.#data.signal.throwIfAborted();
  }

  #report(problem: Omit<FsckProblem, "isRepaired">, isRepaired = false): void {
    const key = `${problem.kind} ${problem.what}`;
    if (this.#problems.has(key)) return;
    if (this.#problems.size < fsckProblemsMax) this.#problems.set(key, { ...problem, isRepaired });
    else this.#unlisted[isRepaired ? "repaired" : "unrepaired"]++;
  }

  /** Checks that the leaves below the newest checkpoint hash to its root. Returns their number. */
  async #checkLog(): Promise<number> {
    const head = this.#archive.certified();
    if (head === undefined) return 0;
    const { size, root } = head.due;
    let frontier = emptyFrontier;
    for (let index = 0; index < size; index++) {
      const leaf = this.#archive.leaf(index);
      if (leaf === undefined) {
        this.#report({ kind: "log", what: String(index), detail: "the leaf is missing" });
        return size;
      }
      frontier = append(frontier, leaf).frontier;
      if (++this.#steps % stepsPerYield === 0) await this.#yield();
    }
    const detail = "the leaves do not hash to the certified root";
    if (!equalBytes(rootOf(frontier), root))
      this.#report({ kind: "log", what: String(size), detail });
    return size;
  }

  /** Begins with the newest height, which stays retained the longest. Each older one adds only its differences. */
  async #checkHeights(newest: number): Promise<void> {
    let base: Digest | undefined;
    let kept = this.#kept;
    for (let height = newest; height > 0; height--) {
      const isKept = height === newest || isHeightKept(kept, height);
      // The record of a dropped height stays, for proofs and for requests by time.
      const record = this.#archive.height(height);
      if (record === undefined)
        this.#report({ kind: "height", what: String(height), detail: "its record is missing" });
      else if (isKept) {
        await this.#checkTrees(height, { trees: record.trees, base });
        base = record.trees;
      }
      if (!isKept && height % stepsPerYield !== 0) continue;
      await this.#yield();
      kept = this.#kept;
    }
    await this.#checkBatch();
  }

  async #checkTrees(
    height: number,
    roots: { readonly trees: Digest | undefined; readonly base: Digest | undefined },
  ): Promise<void> {
    const successor = () =>
      isHeightKept(this.#kept, height) ? undefined : this.#archive.height(this.#completeHeight);
    for (const item of this.#walker.walk({ ...roots, successor })) {
      this.#take(item, height);
      if (this.#batch.length >= batchFilesMax) await this.#checkBatch();
      if (++this.#steps % stepsPerYield === 0) await this.#yield();
    }
  }

  #take(item: WalkItem, height: number): void {
    if (item.kind === "directory") this.#counts.directories++;
    else if (item.kind === "damaged") {
      // The walk of a height that was dropped meanwhile reports only nodes of the newest trees.
      const at = isHeightKept(this.#kept, height) ? height : this.#completeHeight;
      const { directoriesFrom, hasLostDirectories, nodes } = this.#archive;
      // No host may have had the directories of a height before the snapshot with which this one began.
      if (at < directoriesFrom && !hasLostDirectories && nodes(item.root) === undefined) return;
      const detail = `missing or damaged at height ${at}`;
      this.#report({ kind: "directory", what: item.root, detail });
    } else if (!this.#recent.has(item))
      this.#batch.push({ digest: item.digest, size: item.size, names: item.names, height });
  }

  async #checkBatch(): Promise<void> {
    const { blobs, signal, onFiles, takedowns } = this.#data;
    const batch = this.#batch.filter(
      ({ names, digest }) =>
        blobs.has(digest) || !takedowns.isBarred(fileAt(names.join("/"), digest)),
    );
    this.#batch = [];
    const distinct = new Map(batch.map((file) => [file.digest, file]));
    const faults = await checkFiles(blobs, [...distinct.values()], signal);
    const damaged = new Map<Digest, number>();
    for (const file of batch)
      if (faults.has(file.digest) && (await this.#isNeeded(file)))
        damaged.set(file.digest, file.size);
    for (const file of distinct.values())
      if (!faults.has(file.digest) || damaged.has(file.digest)) this.#count(file);
    const repaired = await this.#repair(damaged, faults);
    for (const [what, detail] of faults)
      if (damaged.has(what)) this.#report({ kind: "file", what, detail }, repaired.has(what));
    onFiles(this.#counts.files);
  }

  #count(file: FileContent): void {
    this.#recent.add(file);
    this.#counts.files++;
    this.#counts.bytes += file.size;
  }

  /** Whether a retained height has the file. Otherwise garbage collection may have removed it since it was found. */
  async #isNeeded({ digest, names, height }: FoundFile): Promise<boolean> {
    const kept = this.#kept;
    if (isHeightKept(kept, height)) return true;
    for (const other of [this.#completeHeight, ...kept.retained.more]) {
      const entry = this.#walker.entryAt(this.#archive.height(other)?.trees, names);
      if (entry?.kind === "file" && entry.digest === digest) return true;
      await this.#yield();
    }
    return false;
  }

  /** Returns the blobs that are intact afterwards. */
  async #repair(
    damaged: ReadonlyMap<Digest, number>,
    faults: ReadonlyMap<Digest, string>,
  ): Promise<ReadonlySet<Digest>> {
    const { blobs, fetch, signal } = this.#data;
    const files = [...damaged].map(([digest, size]) => ({ digest, size }));
    // A blob stays stored if its checksums are right but its SHA-256 is wrong, and after an error such as EMFILE.
    for (const file of files)
      if (!blobs.has(file.digest) || faults.get(file.digest) === wrongDigestFault)
        blobs.suspects.add(file);
    if (fetch === undefined || damaged.size === 0) return new Set();
    const kept = files.filter(({ digest }) => blobs.has(digest));
    for (const { digest } of files) {
      signal.throwIfAborted();
      await blobs.suspects.recheck(digest, { isForced: true });
    }
    await fetch(new Map([...damaged].filter(([digest]) => !blobs.has(digest))));
    const remaining = await checkFiles(blobs, kept, signal);
    return new Set(
      [...damaged.keys()].filter((digest) => blobs.has(digest) && !remaining.has(digest)),
    );
  }
}
