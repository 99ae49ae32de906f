import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { type Digest, limits, readBigEndian } from "../../core/base/index.ts";
import { sha256 } from "../../core/crypto/index.ts";
import { diskSpace } from "../files/index.ts";
import {
  BlobError,
  type BlobState,
  type BlobStore,
  type PartialBlob,
  type Position,
  type Splice,
  type StateStore,
  StorageError,
} from "../ports/index.ts";
import { FileBlobErasure, type Write } from "./blob-erasure.ts";
import { BlobIndex } from "./blob-index.ts";
import {
  type BlobLocation,
  groupIntoRuns,
  type PackedBlob,
  type PackedLocation,
  packedType,
  packName,
} from "./blob-location.ts";
import type { BlobStoreOptions } from "./blob-options.ts";
import { FileBlobSuspects } from "./blob-suspects.ts";
import { ClaimedBucket } from "./claimed-bucket.ts";
import { ColdFiles } from "./cold-files.ts";
import { ColdIndex, refuseWithoutBucket } from "./cold-index.ts";
import type { DiskBudget } from "./disk-budget.ts";
import { ImmutableBlobFiles, packEndMark, packedUntil } from "./immutable-blob-files.ts";
import { type IndexEntry, type LargeBlobs, openLargeBlobs } from "./large-blobs.ts";
import { LargeDirectory } from "./large-directory.ts";
import { largeName, rotatingBuffers } from "./large-files.ts";
import { LargeJournal } from "./large-journal.ts";
import { LargeRecovery } from "./large-recovery.ts";
import { PackCompaction } from "./pack-compaction.ts";
import { preparePacks, refuseUnmounted } from "./pack-directory.ts";
import { scanPack } from "./packed-records.ts";
import { RecentBlobs } from "./recent-blobs.ts";
import { type FileRecordLog, openRecordLog } from "./record-log.ts";
import { headBytes } from "./record-reader.ts";

/** State-store key that is set while no blob is a recipe (delta), because recipes are turned off. */
const expandedKey = "blob-expanded";
/** Small blobs that are indexed again between two waits for the state store. */
const reindexBatchSize = 32_768;

/**
 * Opens a blob store. Small blobs are packed into the segments of a record log. Each large blob has a file of its own
 * or is a recipe (delta). A second file has the checksums of its chunks, so that every piece is verified when it is
 * read.
 */
export async function openBlobStore(
  directory: string,
  index: StateStore,
  {
    segmentBytes,
    bucket,
    owner = "nobody",
    hasRecipes = true,
    isIrreplaceable = false,
    ...coldOptions
  }: BlobStoreOptions = {},
): Promise<FileBlobStore> {
  const mark = index.get(packedUntil);
  if (isIrreplaceable && mark !== undefined) await refuseUnmounted(directory);
  if (bucket === undefined) refuseWithoutBucket(directory, { index, isLost: mark === undefined });
  const claimedBucket =
    bucket && new ClaimedBucket(bucket, { directory, owner, uploaded: new ColdIndex(index) });
  const cold =
    claimedBucket &&
    new ColdFiles(directory, { cacheBytes: 0, ...coldOptions, index, bucket: claimedBucket });
  await mkdir(join(directory, "packs"), { recursive: true, mode: 0o700 });
  const large = await openLargeBlobs(directory, { state: index, cold });
  if (mark === undefined && cold !== undefined) {
    coldOptions.onRecovery?.();
    await large.journal.invalidate();
    await cold.recover();
  }
  const indexed =
    mark === undefined
      ? { segment: 0, offset: 0 }
      : {
          segment: readBigEndian(mark.subarray(0, 4)),
          offset: readBigEndian(mark.subarray(4, 10)),
        };
  const durable = await preparePacks(join(directory, "packs"), indexed);
  const packs = await openRecordLog({
    directory: join(directory, "packs"),
    durable,
    scanRecords: scanPack,
    // The reserve must suffice to compact a pack.
    segmentBytes:
      segmentBytes ?? Math.min(limits.segmentBytesMax, diskSpace(directory).reserveBytes),
  });
  const store = new FileBlobStore({ state: index, packs, large, cold, hasRecipes });
  try {
    await store.reindex(durable);
    await store.removeStalePartials();
    await store.applyRecipeSetting(hasRecipes);
  } catch (error) {
    await store.close();
    throw error;
  }
  store.startUploads();
  return store;
}

/**
 * Converts a blob store that is not open to data format 2, in which all large files are in one directory. After a crash
 * it can run again, and {@link openBlobStore} undoes it.
 */
export async function flattenBlobStore(directory: string, index: StateStore): Promise<void> {
  await mkdir(join(directory, "large"), { recursive: true, mode: 0o700 });
  // Earlier releases do not maintain these records.
  index.write([[expandedKey, undefined]]);
  await index.flushed();
  await new LargeJournal(directory, index).remove();
  await new LargeDirectory(directory).flatten();
}

/** A blob store in files. */
export class FileBlobStore implements BlobStore {
  readonly #state: StateStore;
  readonly #index: BlobIndex;
  readonly #packs: FileRecordLog;
  readonly #large: LargeBlobs;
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

  constructor(deps: {
    readonly state: StateStore;
    readonly packs: FileRecordLog;
    readonly large: LargeBlobs;
    readonly cold: ColdFiles | undefined;
    readonly hasRecipes: boolean;
  }) {
    // A bucket stores only whole files.
    this.#hasRecipes = deps.hasRecipes && deps.cold === undefined;
    this.#state = deps.state;
    this.#index = new BlobIndex(deps.state);
    this.#packs = deps.packs;
    this.#large = deps.large;
    this.cold = deps.cold;
    this.space = deps.large.budget;
    const parts = { ...deps, store: this, index: this.#index, recent: this.#recent };
    this.#compaction = new PackCompaction(parts);
    this.erasure = new FileBlobErasure({
      ...parts,
      compaction: this.#compaction,
      onDamaged: (blob) => this.suspects.add(blob),
    });
    this.suspects = new FileBlobSuspects({
      ...parts,
      erasure: this.erasure,
      readPacked: (digest, location) => {
        this.#recent.delete(digest);
        return this.#readPacked(digest, location);
      },
    });
  }

  /** Starts to move files to or from the bucket, if there is one. */
  startUploads(): void {
    const parts = { state: this.#state, index: this.#index, packs: this.#packs };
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

  async sums(
    digest: Digest,
  ): Promise<{ readonly chunkBytes: number; readonly sums: Uint8Array } | undefined> {
    const location = this.#index.get(digest);
    if (location?.kind !== "large") return undefined;
    try {
      return await this.#large.files.sums(digest, location.size);
    } catch (error) {
      throw this.suspects.onReadError(digest, error);
    }
  }

  async read(digest: Digest): Promise<Uint8Array> {
    const size = this.size(digest);
    if (size === undefined) throw missingBlobError(digest);
    const pieces: Uint8Array[] = [];
    for await (const piece of this.stream(digest, 0, size)) pieces.push(piece);
    return pieces.length === 1 && pieces[0] !== undefined ? pieces[0] : Buffer.concat(pieces);
  }

  async *readMany(
    digests: readonly Digest[],
  ): AsyncGenerator<{ readonly digest: Digest; readonly bytes: Uint8Array }> {
    const packed: PackedBlob[] = [];
    for (const digest of digests) {
      const location = this.#index.get(digest);
      if (location?.kind === "packed") packed.push({ digest, ...location });
      // A publisher may have uploaded a small blob as a large one. Peers choose how to request it by its size.
      else if (location !== undefined && location.size <= limits.packedBlobBytesMax)
        yield* this.#readOne(digest);
    }
    for (const run of groupIntoRuns(packed)) yield* this.#readRun(run);
  }

  async *#readRun(
    run: readonly PackedBlob[],
  ): AsyncGenerator<{ readonly digest: Digest; readonly bytes: Uint8Array }> {
    const positions = run.map(({ position }) => position);
    const sizes = run.map(({ size }) => size);
    const records = await this.#packs.readRun(positions, sizes).catch(() => []);
    for (const [i, { digest }] of run.entries()) {
      const bytes = records[i];
      // A cached copy must not hide damage on the disk.
      if (bytes === undefined) this.#recent.delete(digest);
      if (bytes !== undefined) yield { digest, bytes };
      else yield* this.#readOne(digest);
    }
  }

  /** Reads a single blob from its current location. If it is damaged, it becomes a suspect and is omitted. */
  async *#readOne(
    digest: Digest,
  ): AsyncGenerator<{ readonly digest: Digest; readonly bytes: Uint8Array }> {
    const bytes = await this.read(digest).catch(() => undefined);
    if (bytes !== undefined) yield { digest, bytes };
  }

  stream(digest: Digest, start: number, end: number): AsyncGenerator<Uint8Array> {
    return this.#stream(digest, { start, end }, Buffer.allocUnsafe);
  }

  lend(digest: Digest, range: Parameters<BlobStore["lend"]>[1]): AsyncGenerator<Uint8Array> {
    const { room: buffer, isAhead = true } = range;
    if (buffer === undefined) return this.#stream(digest, range, rotatingBuffers(isAhead ? 2 : 1));
    const bufferedRange = { ...range, stretchBytes: buffer.length };
    return this.#stream(digest, bufferedRange, (bytes) => buffer.subarray(0, bytes));
  }

  async *#stream(
    digest: Digest,
    range: Parameters<BlobStore["lend"]>[1],
    allocate: (bytes: number) => Buffer,
  ): AsyncGenerator<Uint8Array> {
    const location = this.#index.get(digest);
    if (location === undefined) throw missingBlobError(digest);
    try {
      if (location.kind === "packed")
        yield (await this.#readPacked(digest, location)).subarray(range.start, range.end);
      else yield* this.#large.files.stream({ digest, size: location.size }, range, allocate);
    } catch (error) {
      throw this.suspects.onReadError(digest, error);
    }
  }

  async #readPacked(digest: Digest, { position, size }: PackedLocation): Promise<Uint8Array> {
    const recent = this.#recent.get(digest);
    if (recent !== undefined) return recent;
    const read = async (): Promise<Uint8Array | undefined> => {
      const [bytes] = await this.#packs.readRun([position], [size]).catch((error: unknown) => {
        const isHole = this.cold !== undefined && error instanceof StorageError;
        if (isHole || this.#isMoved(digest, position)) return [];
        throw error;
      });
      return bytes !== undefined && sha256(bytes) === digest ? bytes : undefined;
    };
    const bytes = (await read()) ?? ((await this.#restorePacked(position, size)) && (await read()));
    if (bytes instanceof Uint8Array) {
      this.#recent.set(digest, bytes);
      return bytes;
    }
    const current = this.#index.get(digest);
    if (current?.kind === "packed" && this.#isMoved(digest, position))
      return this.#readPacked(digest, current);
    throw new BlobError("BLOB_CORRUPT", digest, `blob ${digest} is damaged in its pack`);
  }

  /** Restores the record of a small blob from the bucket. Returns false or `undefined` if no bucket has it. */
  #restorePacked({ segment, offset }: Position, size: number): Promise<boolean | undefined> {
    const range = { start: offset, end: offset + headBytes + size };
    return this.cold?.cache.restore(packName(segment), range) ?? Promise.resolve(undefined);
  }

  /** Whether {@link compact} moved the blob while it was being read. */
  #isMoved(digest: Digest, from: Position): boolean {
    const current = this.#index.get(digest);
    if (current?.kind !== "packed") return false;
    return current.position.segment !== from.segment || current.position.offset !== from.offset;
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
    await this.cold?.close();
    await this.#large.journal.close();
    await this.#packs.close();
  }
}

function missingBlobError(digest: Digest): BlobError {
  return new BlobError("BLOB_MISSING", digest, `blob ${digest} is not stored on this host`);
}
