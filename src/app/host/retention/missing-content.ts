import type { Digest } from "../../../core/base/index.ts";
import type { WalkItem } from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { type CopySource, fileAt, type SizedFile, type TakedownFilter } from "../content/index.ts";

/** Blobs that are requested at once. */
const fetchBatchSize = 4096;

/** Fetches in batches the files of a walk that are not stored. */
export class MissingContent {
  readonly #blobs: Pick<BlobStore, "has">;
  readonly #takedowns: TakedownFilter;
  readonly #fetch: (wanted: ReadonlyMap<Digest, number>) => Promise<number>;
  /** If set, it is tried before the hosts. */
  copies: CopySource | undefined;
  /** The files of both batches, for {@link copies}. Bound: twice `fetchBatchSize`. */
  readonly #files: SizedFile[] = [];
  /** Sizes in bytes. Bound: `fetchBatchSize` (4096). */
  #batch = new Map<Digest, number>();
  /** Blobs that were taken down, and do not count. Bound: `fetchBatchSize` (4096). */
  #optional = new Map<Digest, number>();
  /** Blobs that were not stored. One with several paths may count once in each batch. */
  count = 0;
  /** Those of them that no host had. */
  unavailable = 0;

  /** `fetch` returns how many of the blobs are still missing. */
  constructor(
    blobs: Pick<BlobStore, "has">,
    takedowns: TakedownFilter,
    fetch: (wanted: ReadonlyMap<Digest, number>) => Promise<number>,
  ) {
    this.#blobs = blobs;
    this.#takedowns = takedowns;
    this.#fetch = fetch;
  }

  /** Returns a promise if the item fills a batch. */
  check(item: WalkItem): Promise<void> | undefined {
    if (item.kind !== "leaf" || item.leaf.kind !== "file") return undefined;
    const { digest, size } = item.leaf;
    if (this.#blobs.has(digest)) return undefined;
    const file = fileAt(item.path, digest);
    if (this.#takedowns.isWithheld(file)) return undefined;
    const batch = this.#takedowns.mayBeErased(file) ? this.#optional : this.#batch;
    if (this.copies?.isEmpty === false && !batch.has(digest)) this.#files.push({ ...file, size });
    return batch.set(digest, size).size < fetchBatchSize ? undefined : this.flush();
  }

  /** Fetches the current batch. */
  async flush(): Promise<void> {
    const batch = this.#batch;
    const optional = this.#optional;
    [this.#batch, this.#optional] = [new Map(), new Map()];
    if (this.#files.length > 0) await this.copies?.supply(this.#files.splice(0), () => true);
    if (optional.size > 0) await this.#fetch(optional);
    if (batch.size === 0) return;
    this.count += batch.size;
    this.unavailable += await this.#fetch(batch);
  }
}
