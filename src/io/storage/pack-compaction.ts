import { CodedError, type Digest, readBigEndian } from "../../core/base/index.ts";
import { sha256 } from "../../core/crypto/index.ts";
import { type BlobStore, type Position, type StateStore, StorageError } from "../ports/index.ts";
import type { BlobIndex } from "./blob-index.ts";
import { type BlobLocation, type PackedBlob, packedType, packName } from "./blob-location.ts";
import type { ColdFiles } from "./cold-files.ts";
import type { DiskBudget } from "./disk-budget.ts";
import { packEndMark, packedUntil } from "./immutable-blob-files.ts";
import type { FileRecordLog } from "./record-log.ts";
import { headBytes } from "./record-reader.ts";

/** An erasure gives up bytes that are `damaged` on the disk, but none of an object: the bucket may return it intact later. */
type MoveResult = "moved" | "damaged" | "unavailable";

/** A segment is sealed early only if it has reached 1/n of its full size. */
const earlySealDivisor = 16;
/** Blobs that are moved between two syncs. */
const moveBatchSize = 64;
/** Live blobs that one scan of the index collects, unless a single segment has more. */
const collectedMax = 131_072;

/** The number and the bytes of the live blobs of a segment. */
interface Usage {
  count: number;
  bytes: number;
}

interface SparseSegment {
  readonly segment: number;
  readonly bytes: number;
}

interface Pass {
  /** Only an erasure gives up damaged records. */
  readonly isErasing: boolean;
  /** Those of the index, before the live blobs were collected. */
  readonly restorations: number;
}

type Store = Pick<BlobStore, "has" | "size" | "readMany" | "suspects"> & {
  readonly cold: ColdFiles | undefined;
  readonly space: DiskBudget;
};

/** Compacts the mostly unused packs of a blob store: copies their live blobs to the newest pack, then frees them. */
export class PackCompaction {
  readonly #store: Store;
  readonly #state: StateStore;
  readonly #index: BlobIndex;
  readonly #packs: FileRecordLog;
  #queue: Promise<unknown> = Promise.resolve();

  constructor(deps: {
    readonly store: Store;
    readonly state: StateStore;
    readonly index: BlobIndex;
    readonly packs: FileRecordLog;
  }) {
    this.#store = deps.store;
    this.#state = deps.state;
    this.#index = deps.index;
    this.#packs = deps.packs;
  }

  /** Returns the number of bytes that it freed. */
  run(): Promise<number> {
    return this.#exclusively(() => this.#compactSparse());
  }

  /** Compacts every pack that may have a copy of one of these removed blobs. Rejects with BUSY if one is left. */
  erase(removed: ReadonlySet<Digest>): Promise<void> {
    return this.#exclusively(() => this.#erase(removed));
  }

  #exclusively<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#queue.then(() => this.#packs.resume()).then(work);
    this.#queue = result.catch(() => undefined);
    return result;
  }

  async #erase(removed: ReadonlySet<Digest>): Promise<void> {
    const { end } = this.#packs;
    await this.#packs.sync();
    const usage = await this.#measure(end);
    const sealed = (await this.#sealed()).filter(({ segment }) => segment < end.segment);
    const affected: SparseSegment[] = [];
    for (const pack of [...sealed, { segment: end.segment, bytes: end.offset }]) {
      const { count = 0, bytes = 0 } = usage.get(pack.segment) ?? {};
      const isAllLive = pack.segment < end.segment && bytes + count * headBytes === pack.bytes;
      if (!isAllLive && (await this.#mayContain(pack, removed))) affected.push(pack);
    }
    if (affected.length === 0) return;
    if (affected.at(-1)?.segment === this.#packs.end.segment) await this.#packs.seal();
    await this.#markEnd();
    await this.#compactAll(affected, usage, { isErasing: true });
    const empty = (await this.#sealed()).filter(({ bytes }) => bytes === 0);
    const left = affected.find((pack) => !empty.some(({ segment }) => segment === pack.segment));
    if (left !== undefined)
      throw new CodedError(
        "BUSY",
        `${packName(left.segment)} has content to erase, and is in use or damaged; try again later, or run: smalti fsck --repair`,
      );
  }

  /** The file of an uploaded pack is empty for a moment during its eviction, so the index gives its size. */
  async #sealed(): Promise<readonly SparseSegment[]> {
    const { cold } = this.#store;
    return (await this.#packs.sealed()).map(({ segment, bytes }) => ({
      segment,
      bytes: cold?.cache.uploadedSize(packName(segment)) ?? bytes,
    }));
  }

  /** Reads a pack. A part that is damaged, or only in the bucket, may be anything. */
  async #mayContain(
    { segment, bytes }: SparseSegment,
    digests: ReadonlySet<Digest>,
  ): Promise<boolean> {
    const reader = this.#packs.reader();
    for (let offset = 0; offset < bytes;) {
      const record = await reader.read({ segment, offset }).catch(() => undefined);
      if (record === undefined || digests.has(sha256(record.bytes))) return true;
      offset += headBytes + record.bytes.length;
    }
    return false;
  }

  async #compactSparse(): Promise<number> {
    const { end } = this.#packs;
    const usage = await this.#measure(end);
    await this.#sealSparse(usage, end);
    const sparse = (await this.#sealed()).filter(
      ({ segment, bytes }) => bytes > 0 && (usage.get(segment)?.bytes ?? bytes) < bytes / 2,
    );
    // A sealed segment may hold blobs whose callers still wait for a sync. They are in the index once this one ends.
    if (sparse.length > 0) await this.#packs.sync();
    // On a full disk, each pack makes room for the next.
    const liveBytes = ({ segment }: SparseSegment): number => usage.get(segment)?.bytes ?? 0;
    return this.#compactAll(
      sparse
        .filter(({ segment }) => this.#index.packedIn(segment, "suspect").length === 0)
        .toSorted((a, b) => liveBytes(a) - liveBytes(b)),
      usage,
      { isErasing: false },
    );
  }

  async #compactAll(
    segments: readonly SparseSegment[],
    usage: ReadonlyMap<number, Usage>,
    { isErasing }: Pick<Pass, "isErasing">,
  ): Promise<number> {
    let freed = 0;
    for (const group of inGroups(segments, usage)) {
      const { restorations } = this.#index;
      const live = await this.#collect(group);
      for (const one of group)
        freed += await this.#compact(one, live.get(one.segment) ?? [], { restorations, isErasing });
    }
    return freed;
  }

  /** Returns the number of bytes that it freed. */
  async #compact(
    { segment, bytes }: SparseSegment,
    live: readonly Digest[],
    { restorations, isErasing }: Pass,
  ): Promise<number> {
    const liveBytes = live.reduce((sum, digest) => sum + (this.#store.size(digest) ?? 0), 0);
    const left = new Map<Digest, MoveResult>();
    await this.#store.space.reserve({ bytes: liveBytes, hasPriority: true }, async () => {
      await this.#move(live);
      for (const state of ["suspect", "withheld"] as const)
        for (const blob of this.#index.packedIn(segment, state))
          left.set(blob.digest, await this.#moveUnstored(blob));
    });
    await this.#state.flushed();
    const mark = this.#state.get(packedUntil);
    const isBeforeMark = mark !== undefined && readBigEndian(mark.subarray(0, 4)) > segment;
    const isLeft = (digest: Digest): boolean =>
      this.#segmentOf(digest) === segment && !(isErasing && left.get(digest) === "damaged");
    if (!isBeforeMark || [...live, ...left.keys()].some(isLeft)) return 0;
    // A blob that was restored meanwhile may have been missed in both states.
    if (this.#index.restorations !== restorations) return 0;
    if (isErasing) this.#store.cold?.prioritiseDeletions();
    this.#store.cold?.scheduleDeletion(packName(segment));
    await this.#store.cold?.cache.idle(packName(segment));
    await this.#packs.empty(segment);
    return bytes - liveBytes;
  }

  #segmentOf(digest: Digest): number | undefined {
    const location = this.#index.lookup(digest)?.location;
    return location?.kind === "packed" ? location.position.segment : undefined;
  }

  /** Measures the segments up to that of `end`. */
  async #measure(end: Position): Promise<ReadonlyMap<number, Usage>> {
    const usage = new Map<number, Usage>();
    for (let i = 0; i <= end.segment; i++) usage.set(i, { count: 0, bytes: 0 });
    for await (const [, location] of this.#index.entries("stored")) {
      const used = location.kind === "packed" ? usage.get(location.position.segment) : undefined;
      if (used === undefined) continue;
      used.count++;
      used.bytes += location.size;
    }
    return usage;
  }

  /** Seals the current segment if it is large and mostly unused, so that it can be compacted too. */
  async #sealSparse(
    usage: ReadonlyMap<number, Usage>,
    { segment, offset }: Position,
  ): Promise<void> {
    if (segment !== this.#packs.end.segment) return;
    if (offset < this.#packs.segmentBytes / earlySealDivisor) return;
    if ((usage.get(segment)?.bytes ?? 0) >= offset / 2) return;
    await this.#packs.seal();
    await this.#markEnd();
  }

  /** Records that the index has all blobs up to the end of the packs. */
  async #markEnd(): Promise<void> {
    const mark = packEndMark(this.#packs);
    await this.#packs.sync();
    this.#index.set([], mark);
  }

  /** Returns the live blobs of sealed segments. */
  async #collect(group: readonly SparseSegment[]): Promise<ReadonlyMap<number, Digest[]>> {
    const live = new Map(group.map(({ segment }) => [segment, [] as Digest[]]));
    for await (const [digest, location] of this.#index.entries("stored"))
      if (location.kind === "packed") live.get(location.position.segment)?.push(digest);
    return live;
  }

  /** Copies a suspect or withheld blob to the end of the packs. */
  async #moveUnstored({ digest, position, size }: PackedBlob): Promise<MoveResult> {
    const range = { start: position.offset, end: position.offset + headBytes + size };
    const read = (): Promise<readonly (Uint8Array | undefined)[]> =>
      this.#packs.readRun([position], [size]).catch((error: unknown) => {
        if (error instanceof StorageError) return [];
        throw error;
      });
    const name = packName(position.segment);
    const cache = this.#store.cold?.cache;
    const restored = await cache?.whileRestored(name, range, read);
    const [bytes] = restored ?? (await read());
    if (bytes === undefined || sha256(bytes) !== digest)
      return cache?.isUploaded(name) ? "unavailable" : "damaged";
    const moved = this.#packs.append(packedType, bytes);
    await this.#markEnd();
    const state = this.#index.lookup(digest)?.state;
    if (state !== undefined)
      this.#index.put(digest, { state, location: { kind: "packed", position: moved, size } });
    return "moved";
  }

  /** Copies small blobs to the end of the packs. */
  async #move(digests: readonly Digest[]): Promise<void> {
    for (let i = 0; i < digests.length; i += moveBatchSize) {
      const locations: [Digest, BlobLocation][] = [];
      for await (const { digest, bytes } of this.#store.readMany(
        digests.slice(i, i + moveBatchSize),
      )) {
        // A copy gets a new checksum, which would hide damage, so its hash is verified first.
        if (sha256(bytes) !== digest) {
          this.#store.suspects.add({ digest, size: bytes.length });
          continue;
        }
        const position = this.#packs.append(packedType, bytes);
        locations.push([digest, { kind: "packed", position, size: bytes.length }]);
      }
      const mark = packEndMark(this.#packs);
      await this.#packs.sync();
      // A blob may have been removed during the sync.
      this.#index.set(
        locations.filter(([digest]) => this.#store.has(digest)),
        mark,
      );
    }
  }
}

/** Groups segments so that the live blobs of a group fit in memory. */
function* inGroups(
  segments: readonly SparseSegment[],
  usage: ReadonlyMap<number, Usage>,
): Generator<readonly SparseSegment[]> {
  let group: SparseSegment[] = [];
  let total: number = 0;
  for (const one of segments) {
    const count = usage.get(one.segment)?.count ?? 0;
    if (group.length > 0 && total + count > collectedMax) {
      yield group;
      [group, total] = [[], 0];
    }
    group.push(one);
    total += count;
  }
  if (group.length > 0) yield group;
}
