import { type Digest, readBigEndian } from "../../core/base/index.ts";
import { sha256 } from "../../core/crypto/index.ts";
import type { BlobStore, StateStore } from "../ports/index.ts";
import type { BlobIndex } from "./blob-index.ts";
import { type BlobLocation, packedType, packName } from "./blob-location.ts";
import type { ColdFiles } from "./cold-files.ts";
import { packEndMark, packedUntil } from "./immutable-blob-files.ts";
import type { FileRecordLog } from "./record-log.ts";

/** A segment is sealed early only if it has reached 1/n of its full size. */
const earlySealDivisor = 16;
/** Blobs that are moved between two syncs. */
const moveBatchSize = 64;

type Store = Pick<BlobStore, "has" | "size" | "readMany"> & {
  readonly cold: ColdFiles | undefined;
};

/** Compacts the mostly unused packs of a blob store: copies their live blobs to the newest pack, then frees them. */
export class PackCompaction {
  readonly #store: Store;
  readonly #state: StateStore;
  readonly #index: BlobIndex;
  readonly #packs: FileRecordLog;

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
  async run(): Promise<number> {
    let freed = 0;
    await this.#sealSparse();
    for (const { segment, bytes, live } of await this.#findSparse()) {
      await this.#move(live);
      await this.#state.flushed();
      const mark = this.#state.get(packedUntil);
      const isBeforeMark = mark !== undefined && readBigEndian(mark.subarray(0, 4)) > segment;
      // A damaged blob cannot be moved. Its segment stays until a read notices the damage.
      if (!isBeforeMark || live.some((digest) => this.#segmentOf(digest) === segment)) continue;
      this.#store.cold?.scheduleDeletion(packName(segment));
      await this.#packs.empty(segment);
      freed += bytes - live.reduce((sum, digest) => sum + (this.#store.size(digest) ?? 0), 0);
    }
    return freed;
  }

  #segmentOf(digest: Digest): number | undefined {
    const location = this.#index.get(digest);
    return location?.kind === "packed" ? location.position.segment : undefined;
  }

  /** Seals the current segment if it is large and mostly unused, so that it can be compacted too. */
  async #sealSparse(): Promise<void> {
    const { segment, offset } = this.#packs.end;
    if (offset < this.#packs.segmentBytes / earlySealDivisor) return;
    let live = 0;
    for await (const [, location] of this.#index.entries())
      if (location.kind === "packed" && location.position.segment === segment)
        live += location.size;
    if (live >= offset / 2) return;
    await this.#packs.seal();
    const mark = packEndMark(this.#packs);
    await this.#packs.sync();
    this.#index.set([], mark);
  }

  /** Returns the sealed segments that are less than half live, with their live blobs. */
  async #findSparse(): Promise<
    readonly { readonly segment: number; readonly bytes: number; readonly live: Digest[] }[]
  > {
    const sealed = await this.#packs.sealed();
    const segments = sealed.map(({ segment, bytes }) => ({ segment, bytes, live: [] as Digest[] }));
    const liveBytes = sealed.map(() => 0);
    for await (const [digest, location] of this.#index.entries()) {
      if (location.kind !== "packed") continue;
      const { segment } = location.position;
      segments[segment]?.live.push(digest);
      liveBytes[segment] = (liveBytes[segment] ?? 0) + location.size;
    }
    return segments.filter(
      ({ segment, bytes }) => bytes > 0 && (liveBytes[segment] ?? 0) < bytes / 2,
    );
  }

  /** Copies small blobs to the end of the packs. */
  async #move(digests: readonly Digest[]): Promise<void> {
    for (let i = 0; i < digests.length; i += moveBatchSize) {
      const locations: [Digest, BlobLocation][] = [];
      for await (const { digest, bytes } of this.#store.readMany(
        digests.slice(i, i + moveBatchSize),
      )) {
        // A copy gets a new checksum, which would hide damage, so its hash is verified first.
        if (sha256(bytes) !== digest) continue;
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
