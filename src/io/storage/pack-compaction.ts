import { type Digest, readBigEndian } from "../../core/base/index.ts";
import { sha256 } from "../../core/crypto/index.ts";
import type { BlobStore, StateStore } from "../ports/index.ts";
import type { BlobIndex } from "./blob-index.ts";
import { type Place, packedType, packName } from "./blob-places.ts";
import type { ColdFiles } from "./cold-files.ts";
import { markOf, packedUntil } from "./finished-blobs.ts";
import type { FileRecordLog } from "./record-log.ts";

/** A segment is sealed early only if it has at least this part, 1/n, of its full size. */
const sealedParts = 16;
/** Blobs that are moved between two syncs. */
const movedAtOnce = 64;

type Store = Pick<BlobStore, "has" | "size" | "readMany"> & {
  readonly cold: ColdFiles | undefined;
};

/** Frees the packs of a blob store that are mostly unused, after it moved their blobs to the end. */
export class PackCompaction {
  readonly #store: Store;
  readonly #state: StateStore;
  readonly #index: BlobIndex;
  readonly #packs: FileRecordLog;

  constructor(of: {
    readonly store: Store;
    readonly state: StateStore;
    readonly index: BlobIndex;
    readonly packs: FileRecordLog;
  }) {
    this.#store = of.store;
    this.#state = of.state;
    this.#index = of.index;
    this.#packs = of.packs;
  }

  /** Returns the number of bytes that it freed. */
  async run(): Promise<number> {
    let freed = 0;
    await this.#sealSparse();
    for (const { segment, bytes, live } of await this.#sparse()) {
      await this.#move(live);
      await this.#state.flushed();
      const mark = this.#state.get(packedUntil);
      const isBehind = mark !== undefined && readBigEndian(mark.subarray(0, 4)) > segment;
      // A damaged blob cannot be moved. Its segment stays until a read notices the damage.
      if (!isBehind || live.some((digest) => this.#segmentOf(digest) === segment)) continue;
      this.#store.cold?.forget(packName(segment));
      await this.#packs.empty(segment);
      freed += bytes - live.reduce((sum, digest) => sum + (this.#store.size(digest) ?? 0), 0);
    }
    return freed;
  }

  #segmentOf(digest: Digest): number | undefined {
    const place = this.#index.get(digest);
    return place?.kind === "packed" ? place.position.segment : undefined;
  }

  /** Seals the current segment if it is large and mostly unused, so that it can be compacted too. */
  async #sealSparse(): Promise<void> {
    const { segment, offset } = this.#packs.end;
    if (offset < this.#packs.segmentBytes / sealedParts) return;
    let live = 0;
    for await (const [, place] of this.#index.entries())
      if (place.kind === "packed" && place.position.segment === segment) live += place.size;
    if (live >= offset / 2) return;
    await this.#packs.seal();
    const mark = markOf(this.#packs);
    await this.#packs.sync();
    this.#index.set([], mark);
  }

  /** Returns the sealed segments of which less than half is in use, with the blobs in use. */
  async #sparse(): Promise<
    readonly { readonly segment: number; readonly bytes: number; readonly live: Digest[] }[]
  > {
    const sealed = await this.#packs.sealed();
    const kept = sealed.map(({ segment, bytes }) => ({ segment, bytes, live: [] as Digest[] }));
    const liveBytes = sealed.map(() => 0);
    for await (const [digest, place] of this.#index.entries()) {
      if (place.kind !== "packed") continue;
      const { segment } = place.position;
      kept[segment]?.live.push(digest);
      liveBytes[segment] = (liveBytes[segment] ?? 0) + place.size;
    }
    return kept.filter(({ segment, bytes }) => bytes > 0 && (liveBytes[segment] ?? 0) < bytes / 2);
  }

  /** Copies small blobs to the end of the packs. */
  async #move(digests: readonly Digest[]): Promise<void> {
    for (let i = 0; i < digests.length; i += movedAtOnce) {
      const places: [Digest, Place][] = [];
      for await (const { digest, bytes } of this.#store.readMany(
        digests.slice(i, i + movedAtOnce),
      )) {
        // A copy gets a new checksum, so its hash must be right.
        if (sha256(bytes) !== digest) continue;
        const position = this.#packs.append(packedType, bytes);
        places.push([digest, { kind: "packed", position, size: bytes.length }]);
      }
      const mark = markOf(this.#packs);
      await this.#packs.sync();
      // A blob may have been removed during the sync.
      this.#index.set(
        places.filter(([digest]) => this.#store.has(digest)),
        mark,
      );
    }
  }
}
