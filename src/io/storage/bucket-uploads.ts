import { BoundedMap } from "../../core/base/index.ts";
import { isPackName } from "./blob-location.ts";
import type { ClaimedBucket } from "./claimed-bucket.ts";
import type { ColdCache } from "./cold-cache.ts";
import type { ColdIndex } from "./cold-index.ts";
import type { ImmutableFiles } from "./immutable-files.ts";
import { localPath } from "./large-directory.ts";
import type { OldVersions } from "./old-versions.ts";
import { fingerprintOfFile, identifyPack, isSamePack } from "./pack-objects.ts";

/** Most concurrent uploads. */
const concurrency = 4;
const refusedMax = 4096;
/** Backoff for a file whose parts have been sent in vain more than once, milliseconds. */
const wastePause = { firstMs: 60_000, maxMs: 3_600_000 };

/** The failed uploads of one file. */
interface Refusal {
  readonly error: unknown;
  /** Those of which the bucket had accepted parts. */
  readonly wasted: number;
  /** The time of the next attempt, on the monotonic clock. */
  readonly retryFromMs: number;
}

interface UploadDeps {
  readonly directory: string;
  readonly bucket: ClaimedBucket;
  readonly index: ColdIndex;
  readonly cache: ColdCache;
  readonly files: ImmutableFiles;
  readonly oldVersions: OldVersions;
  readonly signal: AbortSignal;
  /** Has an object deleted. */
  readonly discard: (name: string) => void;
}

/** The gate for writing objects. It never replaces one by other content: a pack waits until its name is free. */
export class BucketUploads {
  readonly #deps: UploadDeps;
  readonly #refused = new BoundedMap<string, Refusal>(refusedMax, "oldest");
  /** Files that the current run has not uploaded yet. */
  remaining = 0;

  constructor(deps: UploadDeps) {
    this.#deps = deps;
  }

  /** Uploads the packs and these large files; by default all. It ends early once `shouldYield` holds. */
  async run(
    large: Iterable<string> | undefined,
    shouldYield: () => boolean = () => false,
  ): Promise<void> {
    const { cache, files, index, signal } = this.#deps;
    this.remaining = 0;
    for await (const name of files.names(large))
      if (index.sizeOf(name) === undefined) this.remaining++;
    const names = this.#refusedLast(files.names(large));
    let failure: unknown;
    const recordFailure = (error: unknown): void => {
      failure ??= error;
    };
    const isOver = (): boolean => signal.aborted || index.target === "disk" || shouldYield();
    const worker = async (): Promise<void> => {
      for (let entry = await names.next(); !entry.done; entry = await names.next()) {
        if (isOver()) return;
        if (index.sizeOf(entry.value) !== undefined || index.isUnread(entry.value)) continue;
        // Expanding a recipe (delta) may fail for lack of disk space until other files have been evicted.
        const isReady = await this.#isReady(entry.value).catch(recordFailure);
        if (isReady === true) await this.#upload(entry.value);
        this.remaining = Math.max(0, this.remaining - 1);
        await cache.evict();
      }
    };
    const results = await Promise.allSettled(Array.from({ length: concurrency }, worker));
    for (const result of results) if (result.status === "rejected") throw result.reason;
    if (failure !== undefined) throw failure;
  }

  /** Whether a file is intact. During its backoff, throws the error of its last upload. */
  async #isReady(name: string): Promise<boolean> {
    const refusal = this.#refused.get(name);
    if (refusal !== undefined && performance.now() < refusal.retryFromMs) throw refusal.error;
    return this.#deps.files.isIntact(name);
  }

  /** So files that the bucket keeps refusing block no others. */
  async *#refusedLast(names: AsyncIterable<string>): AsyncGenerator<string, undefined> {
    const refused: string[] = [];
    for await (const name of names)
      if (this.#refused.has(name)) refused.push(name);
      else yield name;
    // A new order gives each of them its turn.
    const first = Math.floor(Math.random() * refused.length);
    yield* [...refused.slice(first), ...refused.slice(0, first)];
  }

  async #upload(name: string): Promise<void> {
    const { bucket, cache, directory, discard, files, index, oldVersions } = this.#deps;
    const file = { path: localPath(directory, name), bytes: await files.localSize(name) };
    if (file.bytes === 0 && (isPackName(name) || !files.has(name))) return;
    let hasParts = false;
    const onPart = (): void => {
      hasParts = true;
    };
    try {
      if (isPackName(name) && !(await this.#reserveName(name, file))) return;
      // The object may exist even if the response is lost.
      index.detach(name, { isDispensable: false });
      await bucket.put(name, { ...file, onPart });
    } catch (error) {
      this.#recordRefusal(name, error, hasParts);
      throw error;
    }
    this.#refused.delete(name);
    // The file may have been removed during the upload.
    if ((await files.localSize(name)) !== file.bytes) return discard(name);
    if (index.isDispensable(name)) return;
    if (!isPackName(name)) oldVersions.forget(name);
    index.attach(name, file.bytes);
    cache.onUploaded(name, file.bytes);
  }

  #recordRefusal(name: string, error: unknown, hasParts: boolean): void {
    const wasted = (this.#refused.get(name)?.wasted ?? 0) + Number(hasParts);
    const backoffMs = Math.min(wastePause.maxMs, wastePause.firstMs * 2 ** (wasted - 2));
    const retryFromMs = hasParts && wasted > 1 ? performance.now() + backoffMs : 0;
    this.#refused.set(name, { error, wasted, retryFromMs });
  }

  /** Returns whether the bucket has no other pack of this name. */
  async #reserveName(
    name: string,
    { path, bytes }: { readonly path: string; readonly bytes: number },
  ): Promise<boolean> {
    const { bucket, discard, index } = this.#deps;
    const [own, known] = [await fingerprintOfFile(path, bytes), index.fingerprint(name)];
    const found = await identifyPack(bucket, name, known);
    if (found === "unknown") index.setUnread(name, true);
    if (index.isUnread(name)) return false;
    if (found === "expected" && known !== undefined && !isSamePack(own, known)) {
      if (!index.isDispensable(name)) discard(name);
      return false;
    }
    index.setFingerprint(name, own);
    return true;
  }
}
