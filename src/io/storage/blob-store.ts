import type { Digest } from "../../core/base/index.ts";
import { sha256 } from "../../core/crypto/index.ts";
import type { SizedBlob } from "../ports/index.ts";
import {
  BlobError,
  type BlobState,
  type BlobStore,
  type PartialBlob,
  type Position,
  type Splice,
  type StateStore,
} from "../ports/index.ts";
import { FileBlobErasure, type Write } from "./blob-erasure.ts";
import { BlobIndex } from "./blob-index.ts";
import { type BlobLocation, packedType } from "./blob-location.ts";
import { BlobReader } from "./blob-reader.ts";
import { FileBlobSuspects } from "./blob-suspects.ts";
import type { ColdFiles } from "./cold-files.ts";
import type { DiskBudget } from "./disk-budget.ts";
import { ImmutableBlobFiles, packEndMark } from "./immutable-blob-files.ts";
import type { IndexEntry, LargeBlobs } from "./large-blobs.ts";
import { largeName } from "./large-files.ts";
import { LargeRecovery } from "./large-recovery.ts";
import { PackCompaction } from "./pack-compaction.ts";
import { RecentBlobs } from "./recent-blobs.ts";
import { reconcilePacks } from "./reconcile-packs.ts";
import type { FileRecordLog } from "./record-log.ts";
import { headBytes } from "./record-reader.ts";
import { SharedFiles } from "./shared-files.ts";

/** State-store key that is set while no blob is a recipe (delta), because recipes are turned off. */
export const expandedKey = "blob-expanded";
/** Small blobs that are indexed again between two waits for the state store. */
const reindexBatchSize = 32_768;

/** A blob store in files. */
export class FileBlobStore implements BlobStore {
  readonly #directory: string;
  readonly #state: StateStore;
  readonly #index: BlobIndex;
  readonly #packs: FileRecordLog;
  readonly #large: LargeBlobs;
  readonly #reader: BlobReader;
  readonly #compaction: PackCompaction;
  readonly #recent = new RecentBlobs();
  readonly #hasRecipes: boolean;
  /** Segment of the last small blob. */
  #lastSegment = 0;
  /** The files that are also in the bucket; `undefined` without a bucket. */
  readonly cold: ColdFiles | undefined;
  readonly erasure: FileBlobErasure;
  readonly suspects: FileBlobSuspects;
  readonly space: DiskBudget;
  readonly shared: SharedFiles | undefined;

  constructor(deps: {
    readonly directory: string;
    readonly state: StateStore;
    readonly packs: FileRecordLog;
    readonly large: LargeBlobs;
    readonly cold: ColdFiles | undefined;
    readonly hasRecipes: boolean;
    readonly isShared: boolean;
  }) {
    // A bucket stores only whole files, and a proxy sends only those.
    this.#hasRecipes = deps.hasRecipes && deps.cold === undefined && !deps.isShared;
    const expand = ({ digest }: SizedBlob): Promise<void> =>
      this.erasure.during({ digest }, () => this.expandRecipe(digest));
    this.shared =
      deps.isShared && deps.cold === undefined ? new SharedFiles(deps.large, expand) : undefined;
    this.#directory = deps.directory;
    this.#state = deps.state;
    this.#index = new BlobIndex(deps.state, deps.large.volumes);
    this.#packs = deps.packs;
    this.#large = deps.large;
    this.cold = deps.cold;
    this.space = deps.large.budget;
    const parts = { ...deps, store: this, index: this.#index, recent: this.#recent };
    this.#reader = new BlobReader({
      ...parts,
      onReadError: (digest, error) => this.suspects.onReadError(digest, error),
    });
    this.#compaction = new PackCompaction(parts);
    this.erasure = new FileBlobErasure({
      ...parts,
      compaction: this.#compaction,
      onDamaged: (blob) => this.suspects.add(blob),
    });
    this.suspects = new FileBlobSuspects({
      ...parts,
      erasure: this.erasure,
      readPacked: (digest, location) => this.#reader.rereadPacked(digest, location),
    });
  }

  /** Starts to move files to or from the bucket, if there is one. */
  startUploads(): void {
    const parts = {
      directory: this.#directory,
      state: this.#state,
      index: this.#index,
      packs: this.#packs,
    };
    this.cold?.start(new ImmutableBlobFiles({ ...parts, store: this, large: this.#large.files }));
  }

  /** Indexes blobs that were stored after the index was last durable. `from` is the end of the indexed packs. */
  async reindex(from: Position): Promise<void> {
    await new LargeRecovery({
      state: this.#state,
      index: this.#index,
      large: this.#large,
      suspects: this.suspects,
    }).run();
    if (this.#large.volumes.hasChanged)
      await reconcilePacks({ state: this.#state, index: this.#index, packs: this.#packs });
    let unindexed: [Digest, BlobLocation][] = [];
    for await (const { position, type, bytes } of this.#packs.scan(from)) {
      if (type !== packedType) continue;
      if (unindexed.length === reindexBatchSize) {
        await this.#state.flushed();
        this.#index.set(unindexed);
        unindexed = [];
      }
      unindexed.push([sha256(bytes), { kind: "packed", position, size: bytes.length }]);
    }
    // Writing the mark also records that the bucket was listed.
    if (unindexed.length > 0 || this.cold !== undefined)
      this.#index.set(unindexed, packEndMark(this.#packs));
  }

  /** Expands all recipes (deltas) at the first start after they were turned off. */
  async applyRecipeSetting(hasRecipes: boolean): Promise<void> {
    const isExpanded = this.#state.get(expandedKey) !== undefined;
    if (hasRecipes !== isExpanded) return;
    if (!hasRecipes)
      for await (const digest of this.#large.files.recipes()) await this.expandRecipe(digest);
    this.#state.write([[expandedKey, hasRecipes ? undefined : new Uint8Array(0)]]);
    await this.#state.flushed();
  }

  state(digest: Digest): BlobState | undefined {
    return this.#index.lookup(digest)?.state;
  }

  has(digest: Digest): boolean {
    return this.#index.get(digest) !== undefined;
  }

  size(digest: Digest): number | undefined {
    return this.#index.get(digest)?.size;
  }

  async putSmall(
    blobs: readonly { readonly digest: Digest; readonly bytes: Uint8Array }[],
  ): Promise<void> {
    const added = blobs.filter(({ digest }) => !this.has(digest));
    const need = {
      bytes: added.reduce((sum, { bytes }) => sum + headBytes + bytes.length, 0),
      hasPriority: added.every(({ digest }) => this.space.hasPriority(digest)),
    };
    await this.space.reserve(need, async () => {
      await this.#packs.resume();
      const refusals = blobs.map(({ digest }) => this.erasure.refusal(digest));
      await this.#pack(blobs.filter((_, i) => refusals[i] === undefined));
      const refusal = refusals.find((error) => error !== undefined);
      if (refusal !== undefined) throw refusal;
    });
  }

  async #pack(blobs: Parameters<BlobStore["putSmall"]>[0]): Promise<void> {
    const locations = new Map<Digest, BlobLocation>();
    for (const { digest, bytes } of blobs) {
      if (sha256(bytes) !== digest)
        throw new BlobError(
          "BLOB_CORRUPT",
          digest,
          `the bytes do not match the digest of blob ${digest}`,
        );
      if (locations.has(digest) || this.has(digest)) continue;
      const position = this.#packs.append(packedType, bytes);
      locations.set(digest, { kind: "packed", position, size: bytes.length });
    }
    if (locations.size === 0) return;
    const mark = packEndMark(this.#packs);
    const { segment } = this.#packs.end;
    await this.#packs.sync();
    this.#index.set(locations, mark);
    // Nothing will be written to the previous segment any more, not even after a restart.
    if (segment > this.#lastSegment) this.cold?.notifyWork();
    this.#lastSegment = segment;
  }

  partialSize(digest: Digest, client?: string): Promise<number> {
    return this.#large.partials.size({ digest, by: client });
  }

  async putLarge(blob: PartialBlob, content: AsyncIterable<Uint8Array>): Promise<boolean> {
    if (this.has(blob.digest)) return true;
    return this.#admit(blob, () => this.#large.put(blob, content, this.#indexEntry(blob)));
  }

  /** Writes to a large blob, unless it is refused before or meanwhile. */
  async #admit<T>(blob: Pick<PartialBlob, "by"> & Write, write: () => Promise<T>): Promise<T> {
    const before = this.erasure.refusal(blob.digest);
    if (before !== undefined) throw before;
    const result = await this.erasure.during({ ...blob }, write);
    const after = this.erasure.refusal(blob.digest);
    if (after === undefined) return result;
    await this.remove([blob.digest]);
    await this.#large.partials.remove(blob);
    throw after;
  }

  async putRecipe(
    blob: Omit<PartialBlob, "offset">,
    splice: Splice,
    middle: AsyncIterable<Uint8Array>,
  ): Promise<boolean | undefined> {
    if (this.has(blob.digest)) return true;
    if (this.erasure.isRunning) return undefined;
    if (!this.#hasRecipes || this.#index.get(splice.digest)?.kind !== "large") return undefined;
    return this.#admit({ ...blob, isRecipe: true }, () =>
      this.#large.putRecipe({ ...blob, splice }, middle, this.#indexEntry(blob)),
    );
  }

  #indexEntry({ digest, size }: Pick<PartialBlob, "digest" | "size">): IndexEntry {
    return {
      isStored: () => this.has(digest),
      markStored: () => {
        if (this.state(digest) === "suspect") this.cold?.replace(largeName(digest));
        this.#index.set([[digest, { kind: "large", size }]]);
      },
    };
  }

  /** Expands a blob that is stored as a recipe into a whole file. A damaged one becomes a suspect. */
  async expandRecipe(digest: Digest): Promise<void> {
    const size = this.size(digest);
    if (size === undefined) return;
    await this.#large
      .expandRecipe({ digest, size }, () => !this.has(digest))
      .catch((error: unknown) => {
        if (!(this.suspects.onReadError(digest, error) instanceof BlobError)) throw error;
      });
  }

  putPart(blob: PartialBlob, pieces: readonly Uint8Array[]): Promise<void> {
    return this.#admit(blob, () => this.#large.putPart(blob, pieces));
  }

  removePartial(blob: Pick<PartialBlob, "digest" | "by">): Promise<void> {
    return this.#large.partials.remove(blob);
  }

  readPart(
    blob: Pick<PartialBlob, "digest" | "by">,
    start: number,
    buffer: Uint8Array,
  ): Promise<Uint8Array | undefined> {
    if (this.erasure.refusal(blob.digest) !== undefined) return Promise.resolve(undefined);
    return this.#large.readPart(blob, start, buffer);
  }

  spliceOf(digest: Digest): Splice | undefined {
    return this.#large.splices.get(digest);
  }

  sums(digest: Digest): ReturnType<BlobStore["sums"]> {
    return this.#reader.sums(digest);
  }

  read(digest: Digest): Promise<Uint8Array> {
    return this.#reader.read(digest);
  }

  readNow(digest: Digest): Uint8Array | undefined {
    return this.#reader.readNow(digest);
  }

  readMany(digests: readonly Digest[]): ReturnType<BlobReader["readMany"]> {
    return this.#reader.readMany(digests);
  }

  stream(digest: Digest, start: number, end: number): AsyncGenerator<Uint8Array> {
    return this.#reader.stream(digest, start, end);
  }

  lend(digest: Digest, range: Parameters<BlobStore["lend"]>[1]): AsyncGenerator<Uint8Array> {
    return this.#reader.lend(digest, range);
  }

  async *all(after?: Digest): AsyncGenerator<{ readonly digest: Digest; readonly size: number }> {
    for await (const [digest, { size }] of this.#index.entries("stored", after))
      yield { digest, size };
  }

  async remove(digests: readonly Digest[]): Promise<void> {
    const large = digests.filter((digest) => this.#index.lookup(digest)?.location.kind === "large");
    for (const digest of digests) this.#recent.delete(digest);
    this.#index.remove(digests);
    if (large.length === 0) return;
    // The entry is removed first, since an entry without a file would count as damage. After a crash in between, the
    // next start removes the files.
    await this.#state.flushed();
    for (const digest of large)
      if (this.state(digest) === undefined) await this.#large.remove(digest);
    await this.#large.files.directory.sync(large);
    this.#large.volumes.verify();
    this.#index.clearRemoved(large);
  }

  removeStalePartials(): Promise<number> {
    return this.#large.partials.removeStale((digest) => this.has(digest));
  }

  async compact(): Promise<number> {
    const freed = await this.removeStalePartials();
    return freed + (await this.#compaction.run());
  }

  async close(): Promise<void> {
    await this.shared?.close();
    await this.cold?.close();
    await this.#large.journal.close();
    await this.#packs.close();
  }
}
