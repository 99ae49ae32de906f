import { setTimeout as sleep } from "node:timers/promises";
import { CodedError, type Digest, limits } from "../../core/base/index.ts";
import {
  type BlobErasure,
  BlobError,
  type SizedBlob,
  type StateStore,
  type TakedownVerdict,
} from "../ports/index.ts";
import type { BlobIndex } from "./blob-index.ts";
import type { ColdFiles } from "./cold-files.ts";
import type { LargeBlobs } from "./large-blobs.ts";
import { recipesBasedOn } from "./large-erasure.ts";
import { largeName } from "./large-files.ts";
import type { PackCompaction } from "./pack-compaction.ts";
import type { RecentBlobs } from "./recent-blobs.ts";

interface ErasureDeps {
  readonly state: StateStore;
  readonly index: BlobIndex;
  readonly large: LargeBlobs;
  readonly recent: RecentBlobs;
  readonly cold: ColdFiles | undefined;
  readonly compaction: PackCompaction;
  readonly onDamaged: (blob: SizedBlob) => void;
}

/** A write to a large blob. That of a recipe links to a file, which may hold any earlier version. */
export interface Write {
  readonly digest: Digest;
  readonly isRecipe?: boolean;
}

/** Hides blobs of a store in files, and erases every copy of them. */
export class FileBlobErasure implements BlobErasure {
  readonly #deps: ErasureDeps;

  #isRefused: ((digest: Digest) => boolean) | undefined;
  #verdictOf: (digest: Digest) => TakedownVerdict = () => "none";

  /** Bound: the transfers that are writing to the store. */
  readonly #writes = new Map<Write, Promise<unknown>>();
  #erasures = 0;

  constructor(deps: ErasureDeps) {
    this.#deps = deps;
  }

  repeatIfNeeded(reopen: () => void): void {
    const { volumes } = this.#deps.large;
    if (!volumes.hasChanged) return;
    reopen();
    volumes.forgetChange();
  }

  refuse(
    isRefused: (digest: Digest) => boolean,
    verdictOf = (digest: Digest): TakedownVerdict => (isRefused(digest) ? "erased" : "none"),
  ): void {
    this.#isRefused = isRefused;
    this.#verdictOf = verdictOf;
  }

  /** A refused blob on which no verdict is recorded yet counts as hidden. */
  verdict(digest: Digest): TakedownVerdict {
    const verdict = this.#verdictOf(digest);
    return verdict === "none" && this.#isRefused?.(digest) === true ? "hidden" : verdict;
  }

  get knowsRefusals(): boolean {
    return this.#isRefused !== undefined;
  }

  /** The error for a blob that the store must not take; `undefined` for all others. */
  refusal(digest: Digest): CodedError | undefined {
    if (this.#isRefused?.(digest) !== true) return undefined;
    return new CodedError("TAKEN_DOWN", `blob ${digest} was taken down; see: smalti takedown ls`);
  }

  /** Runs a write that an erasure cannot see until it has ended. */
  during<T>(write: Write, work: () => Promise<T>): Promise<T> {
    const done = work().finally(() => this.#writes.delete(write));
    this.#writes.set(write, done);
    return done;
  }

  hide(digest: Digest): void {
    this.#deps.index.change(digest, "withheld");
    this.#deps.recent.delete(digest);
  }

  restore(digest: Digest): void {
    if (this.#deps.index.lookup(digest)?.state !== "withheld") return;
    this.#deps.index.change(digest, "stored");
    // It may have been hidden before its upload.
    if (this.#deps.index.get(digest)?.kind === "large")
      this.#deps.cold?.notifyStored(largeName(digest));
  }

  /** While this holds, a new recipe could link to a file that is being erased. */
  get isRunning(): boolean {
    return this.#erasures > 0;
  }

  async erase(
    digests: readonly Digest[],
    { waitMs = 0 }: { readonly waitMs?: number } = {},
  ): Promise<ReadonlySet<Digest>> {
    this.#erasures++;
    try {
      const recipes = [...this.#writes].flatMap(([{ isRecipe }, done]) =>
        isRecipe === true ? [done] : [],
      );
      if (waitMs > 0 && recipes.length > 0)
        await Promise.race([Promise.allSettled(recipes), sleep(waitMs, undefined, { ref: false })]);
      const busy = await this.#erase(digests);
      this.#deps.large.volumes.verify();
      return busy;
    } finally {
      this.#erasures--;
    }
  }

  async #erase(digests: readonly Digest[]): Promise<ReadonlySet<Digest>> {
    const { state, index, large, cold, compaction } = this.#deps;
    const isUnneeded = (digest: Digest): boolean =>
      (index.lookup(digest)?.state ?? "withheld") === "withheld";
    const sizeOf = (digest: Digest): number => index.lookup(digest)?.location.size ?? 0;
    const isPackable = (digest: Digest): boolean => sizeOf(digest) <= limits.packedBlobBytesMax;
    const erased = new Set(digests.filter(isUnneeded));
    const packable = new Set([...erased].filter(isPackable));
    const sizes = new Set([...erased].map(sizeOf));
    const writes = [...this.#writes.keys()];
    const isBusy = (one: Digest): boolean =>
      writes.some(({ digest, isRecipe }) => digest === one || isRecipe === true);
    index.remove([...erased]);
    await state.flushed();
    for (const digest of erased) {
      if (isUnneeded(digest)) await large.remove(digest);
      if (isUnneeded(digest)) cold?.scheduleErasure(largeName(digest));
    }
    await large.files.directory.sync([...erased]);
    index.clearRemoved([...erased]);
    await this.removePartials(erased);
    if (!writes.some(({ isRecipe }) => isRecipe === true)) await large.removeDrafts();
    try {
      for await (const recipe of recipesBasedOn(large.files, { digests: erased, sizes }))
        await this.#detach(recipe);
    } finally {
      if (packable.size > 0) await compaction.erase(packable);
    }
    return new Set([...erased].filter(isBusy));
  }

  async removePartials(digests: ReadonlySet<Digest>): Promise<void> {
    await this.#deps.large.partials.removeStale((digest) => digests.has(digest));
  }

  /** Removes the link from a recipe (delta) to its base. */
  async #detach(digest: Digest): Promise<void> {
    const { index, large } = this.#deps;
    const entry = index.lookup(digest);
    if (entry?.location.kind !== "large") return large.remove(digest);
    const blob = { digest, size: entry.location.size };
    try {
      await large.expandRecipe(blob, () => index.lookup(digest) === undefined);
    } catch (error) {
      // Only bytes that were read and are wrong prove that the recipe is worthless.
      if (!(error instanceof BlobError) || error.code !== "BLOB_CORRUPT") throw error;
      if (await large.files.verify(digest)) throw error;
      await large.remove(digest);
      if (entry.state === "stored") this.#deps.onDamaged(blob);
    }
  }
}
