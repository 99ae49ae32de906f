import { rm, stat } from "node:fs/promises";
import { dirname } from "node:path";
import type { Digest } from "../../core/base/index.ts";
import { listIfPresent } from "../files/index.ts";
import type { BlobSuspects, SizedBlob, StateStore } from "../ports/index.ts";
import type { BlobIndex } from "./blob-index.ts";
import { ColdIndex } from "./cold-index.ts";
import { isDiskFull } from "./disk-full.ts";
import { removeRecipe } from "./draft-recipe.ts";
import type { LargeBlobs } from "./large-blobs.ts";
import { ignoreDataLoss, largeName } from "./large-files.ts";
import { recipeFiles } from "./recipe.ts";

/** Reconciles the files of large blobs with the index, when a blob store opens. */
export class LargeRecovery {
  readonly #state: StateStore;
  readonly #index: BlobIndex;
  readonly #large: LargeBlobs;
  readonly #suspects: BlobSuspects;

  constructor(deps: {
    readonly state: StateStore;
    readonly index: BlobIndex;
    readonly large: LargeBlobs;
    readonly suspects: BlobSuspects;
  }) {
    this.#state = deps.state;
    this.#index = deps.index;
    this.#large = deps.large;
    this.#suspects = deps.suspects;
  }

  /**
   * Checks the blobs that the previous process was storing or removing. It lists all files only if the journal is
   * incomplete. Files that it cannot read become suspects.
   */
  async run(): Promise<void> {
    const { journal, files } = this.#large;
    const journaled = await journal.open();
    // A previous process may have ended after it renamed a file, and before the name was durable.
    await files.directory.sync(journaled);
    for (const digest of journaled) {
      await this.#check(digest, await this.#extensions(digest));
      await this.#suspects.recheck(digest).catch(() => undefined);
    }
    // What an older index had removed may have been stored again. A collection decides anew.
    const isOlder = this.#large.volumes.hasChanged || (await journal.isIndexOlder());
    for (const page of isOlder ? [] : this.#index.removed()) await this.#finishRemovals(page);
    const hasListed = !(await journal.isComplete()) && (await this.#checkAll());
    await this.#probeForeignEntries();
    for (const page of isOlder ? this.#index.removed() : []) this.#index.clearRemoved(page);
    if (hasListed || journaled.length > 0) await journal.trim(journaled).catch(ignoreFullDisk);
  }

  /** An index that was written for other volumes may have entries without a file. */
  async #probeForeignEntries(): Promise<void> {
    if (!this.#large.volumes.hasChanged) return;
    for await (const [digest, { kind }] of this.#index.entries("stored"))
      if (kind === "large") await this.#suspects.probe([digest]);
  }

  async #finishRemovals(removed: readonly Digest[]): Promise<void> {
    for (const digest of removed)
      if (this.#index.hasEntry(digest)) await this.#check(digest, await this.#extensions(digest));
      else await this.#large.remove(digest);
    await this.#large.files.directory.sync(removed);
    this.#index.clearRemoved(removed);
  }

  /** Returns whether there is any file. */
  async #checkAll(): Promise<boolean> {
    const { directory } = this.#large.files;
    let hasFiles = false;
    for await (const names of directory.list()) {
      hasFiles ||= names.length > 0;
      await directory.sync(names);
      const present = new Set(names);
      for (const digest of new Set(names.map((name) => name.slice(0, 64) as Digest)))
        await this.#check(digest, extensionsAmong(present, digest));
      if (names.length > unflushedNamesMax) await this.#state.flushed();
    }
    return hasFiles;
  }

  /** The extensions of a blob's files. It lists their directory only if they are not the usual ones. */
  async #extensions(digest: Digest): Promise<ReadonlySet<string>> {
    const path = this.#large.files.path(digest);
    const found = new Set<string>();
    for (const extension of allExtensions)
      if (await stat(`${path}${extension}`).catch(ignoreDataLoss)) found.add(extension);
    if (found.size === 2 && found.has("") && found.has(".chunks")) return found;
    return extensionsAmong(new Set(await listIfPresent(dirname(path))), digest);
  }

  /** Removes the leftovers beside a blob's files, and indexes it if the index lacks it. */
  async #check(digest: Digest, extensions: ReadonlySet<string>): Promise<void> {
    const path = this.#large.files.path(digest);
    const isRecipe = !extensions.has("") && extensions.has(recipe);
    // A previous process may have ended while it created, removed or expanded a recipe.
    if (extensions.has(".chunks.new")) await rm(`${path}.chunks.new`);
    if (!isRecipe && extensions.has(base)) await removeRecipe(path);
    if ((isRecipe || extensions.has("")) && this.#index.lookup(digest) === undefined)
      await this.#adopt(digest, { hasChecksums: !isRecipe || extensions.has(".chunks") });
    const size = this.#index.get(digest)?.size;
    // It was evicted, and its object has gone since.
    if (
      size !== undefined &&
      !this.#isInBucket(digest) &&
      (await this.#large.files.isSparse(digest))
    )
      await this.#recheck({ digest, size });
  }

  #isInBucket(digest: Digest): boolean {
    return new ColdIndex(this.#state).sizeOf(largeName(digest)) !== undefined;
  }

  async #adopt(
    digest: Digest,
    { hasChecksums }: { readonly hasChecksums: boolean },
  ): Promise<void> {
    const size = await this.#large.files.size(digest);
    // An earlier release found it damaged, or could not read a recipe; or the blob was removed, and stored again.
    const isDoubtful =
      size === undefined ||
      !hasChecksums ||
      this.#index.hasEntry(digest) ||
      this.#index.isRemoved(digest) ||
      new ColdIndex(this.#state).isDetached(largeName(digest)) ||
      !(this.#isInBucket(digest) || (await this.#large.files.hasSize({ digest, size })));
    if (!isDoubtful) return this.#index.set([[digest, { kind: "large", size }]]);
    await this.#recheck({ digest, size: size ?? 0 });
  }

  async #recheck({ digest, size }: SizedBlob): Promise<void> {
    this.#suspects.add({ digest, size });
    // The repair queue tries again.
    await this.#suspects.recheck(digest).catch(() => undefined);
  }
}

const { recipe, base } = recipeFiles("");
const allExtensions = ["", ".chunks", ".chunks.new", recipe, base];
/** After a shard with more names than this, the listing waits for the state store, so that no backlog grows. */
const unflushedNamesMax = 1024;

function extensionsAmong(names: ReadonlySet<string>, digest: Digest): ReadonlySet<string> {
  return new Set(allExtensions.filter((extension) => names.has(`${digest}${extension}`)));
}

/** For writes that the next start repeats. */
function ignoreFullDisk(error: unknown): void {
  if (!isDiskFull(error)) throw error;
}
