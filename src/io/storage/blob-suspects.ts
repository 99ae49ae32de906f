import { setImmediate } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { BoundedMap, type Digest, hasCode, limits } from "../../core/base/index.ts";
import { diskSpace } from "../files/index.ts";
import {
  BlobError,
  type BlobStore,
  type BlobSuspects,
  BucketError,
  type SizedBlob,
} from "../ports/index.ts";
import type { FileBlobErasure } from "./blob-erasure.ts";
import type { BlobIndex } from "./blob-index.ts";
import { type BlobLocation, type PackedLocation, packName } from "./blob-location.ts";
import type { ColdFiles } from "./cold-files.ts";
import type { LargeBlobs } from "./large-blobs.ts";
import { indicatesDamage, largeName } from "./large-files.ts";
import { isObjectIntact, isRecordIntact } from "./object-integrity.ts";
import type { FileRecordLog } from "./record-log.ts";
import { headBytes } from "./record-reader.ts";

/** A failed check is repeated at the earliest after this multiple of its duration, if that took `cheapMs` or more. */
const pause = { factor: 100, cheapMs: 20 };
const pausedMax = 65_536;
const probesPerYield = 1024;

const fileName = (digest: Digest, location: BlobLocation): string =>
  location.kind === "large" ? largeName(digest) : packName(location.position.segment);

interface SuspectsDeps {
  readonly store: Pick<BlobStore, "lend" | "putSmall">;
  readonly directory: string;
  readonly index: BlobIndex;
  readonly large: LargeBlobs;
  readonly packs: FileRecordLog;
  readonly cold: ColdFiles | undefined;
  readonly erasure: FileBlobErasure;
  /** Reads and verifies a small blob. */
  readonly readPacked: (digest: Digest, location: PackedLocation) => Promise<Uint8Array>;
}

/** The suspects of a blob store in files. */
export class FileBlobSuspects implements BlobSuspects {
  onAdded: () => void = () => undefined;
  readonly #deps: SuspectsDeps;
  readonly #pausedUntilMs = new BoundedMap<Digest, number>(pausedMax, "oldest");

  /** Bytes of the blobs that became suspects because the bucket is unreadable, since it last recovered. */
  #unreadableBytes = 0;

  constructor(deps: SuspectsDeps) {
    this.#deps = deps;
    if (deps.cold !== undefined)
      deps.cold.reads.onRecovery = () => {
        this.#unreadableBytes = 0;
        this.onAdded();
      };
  }

  scrub(blob: SizedBlob, signal: AbortSignal): Promise<void> {
    // A read that fails has recorded the damage, or the failure of the bucket.
    return this.#scrub(blob, signal).catch(() => undefined);
  }

  async #scrub({ digest, size }: SizedBlob, signal: AbortSignal): Promise<void> {
    const { index, cold, store } = this.#deps;
    const location = index.get(digest);
    if (location === undefined) return;
    const name = fileName(digest, location);
    if (cold?.cache.isUploaded(name) !== true) {
      for await (const _ of store.lend(digest, { start: 0, end: size, isAhead: false }))
        signal.throwIfAborted();
      return;
    }
    const isIntact =
      location.kind === "packed"
        ? isRecordIntact(cold.reads, name, { digest, ...location })
        : isObjectIntact(cold.reads, name, size, signal);
    if (await isIntact) return;
    const isRepaired = await cold.repairObject(name);
    // Compaction may have moved it meanwhile.
    if (!isRepaired && isDeepStrictEqual(index.get(digest), location)) this.add({ digest, size });
  }

  add({ digest, size }: SizedBlob): void {
    const { index, erasure } = this.#deps;
    const entry = index.lookup(digest);
    if (entry?.state !== "stored" && erasure.refusal(digest) !== undefined) return;
    // The size of a damaged file may be wrong.
    const isKnown =
      entry !== undefined && (entry.state === "stored" || entry.location.size === size);
    if (isKnown && entry.state === "suspect") return;
    const location = isKnown ? entry.location : ({ kind: "large", size } as const);
    index.put(digest, { state: "suspect", location });
    this.onAdded();
  }

  async probe(
    digests: Iterable<Digest>,
    { asksBucket = false }: { readonly asksBucket?: boolean } = {},
  ): Promise<void> {
    const { index, large, packs } = this.#deps;
    const firstOpen = packs.end.segment;
    const segments = new Set<number>();
    let sealed: ReturnType<FileRecordLog["sealed"]> | undefined;
    const cold = asksBucket ? this.#deps.cold : undefined;
    const isPresent = async (digest: Digest, location: BlobLocation): Promise<boolean> => {
      if (await cold?.cache.isLost(fileName(digest, location))) return false;
      if (location.kind === "large") return large.files.isPresent(digest, location.size);
      const { segment, offset } = location.position;
      segments.add(segment);
      if (segment >= firstOpen) return true;
      sealed ??= packs.sealed();
      return ((await sealed)[segment]?.bytes ?? Infinity) >= offset + headBytes + location.size;
    };
    let count = 0;
    for (const digest of digests) {
      if (++count % probesPerYield === 0) await setImmediate();
      const location = index.get(digest);
      if (location === undefined || (await isPresent(digest, location))) continue;
      // Compaction may have moved it meanwhile.
      if (isDeepStrictEqual(index.get(digest), location)) this.add({ digest, size: location.size });
    }
    for (const segment of segments) packs.verifyPath(segment);
  }

  /** Makes a stored blob a suspect if the error of a read indicates damage. Returns the error to throw. */
  onReadError(digest: Digest, error: unknown): unknown {
    if (error instanceof BucketError) this.#onBucketError(digest);
    if (!indicatesDamage(error)) return error;
    const stored = this.#deps.index.get(digest);
    if (stored !== undefined) this.add({ digest, size: stored.size });
    if (error instanceof BlobError) return error;
    return new BlobError("BLOB_CORRUPT", digest, `blob ${digest}: ${String(error)}`);
  }

  /**
   * Has a blob fetched from other hosts if its object stays unreadable. Such copies cannot be evicted, so they may take
   * only half of the free space.
   */
  #onBucketError(digest: Digest): void {
    const { index, cold, directory } = this.#deps;
    const location = index.get(digest);
    if (location === undefined || !cold?.reads.isUnreadable(fileName(digest, location))) return;
    const { freeBytes, reserveBytes } = diskSpace(directory);
    if (this.#unreadableBytes + 2 * location.size > freeBytes - reserveBytes) return;
    this.#unreadableBytes += location.size;
    this.add({ digest, size: location.size });
  }

  size(digest: Digest): number | undefined {
    const entry = this.#deps.index.lookup(digest);
    return entry?.state === "suspect" ? entry.location.size : undefined;
  }

  async *all(after?: Digest): AsyncGenerator<SizedBlob> {
    for await (const [digest, { size }] of this.#deps.index.entries("suspect", after))
      yield { digest, size };
  }

  async recheck(
    digest: Digest,
    { isForced = false }: { readonly isForced?: boolean } = {},
  ): Promise<boolean> {
    const { index, erasure } = this.#deps;
    const entry = index.lookup(digest);
    const startedMs = performance.now();
    if (entry?.state !== "suspect") return entry?.state === "stored";
    if (!isForced && startedMs < (this.#pausedUntilMs.get(digest) ?? 0)) return false;
    const { location } = entry;
    // Waiting for the bucket's retries would delay the repair from other hosts.
    if (!isForced && this.#deps.cold?.reads.isUnreadable(fileName(digest, location))) return false;
    await erasure.during({ digest }, () =>
      location.kind === "large"
        ? this.#recheckLarge(digest)
        : this.#recheckPacked(digest, location),
    );
    if (this.#isSuspect(digest) && location.size <= limits.packedBlobBytesMax) {
      const pack = location.kind === "packed" ? fileName(digest, location) : undefined;
      await this.#deps.cold?.search(pack, isForced);
    }
    if (index.get(digest) !== undefined) return true;
    const ms = performance.now() - startedMs;
    if (ms >= pause.cheapMs) this.#pausedUntilMs.set(digest, startedMs + pause.factor * ms);
    return false;
  }

  #isSuspect(digest: Digest): boolean {
    return this.size(digest) !== undefined;
  }

  async #recheckPacked(digest: Digest, location: PackedLocation): Promise<void> {
    const { index, cold, readPacked, store } = this.#deps;
    try {
      const bytes = await readPacked(digest, location);
      if (!this.#isSuspect(digest)) return;
      // The bytes may come from the cache, while those in the object are damaged.
      if (cold?.cache.isUploaded(fileName(digest, location)))
        await store.putSmall([{ digest, bytes }]);
      else index.change(digest, "stored");
    } catch (error) {
      if (!indicatesDamage(error) && !hasCode(error, "TAKEN_DOWN")) throw error;
    }
  }

  async #recheckLarge(digest: Digest): Promise<void> {
    const { index, large, cold } = this.#deps;
    const local = await large.files.hashIfIntact(digest);
    if (local === undefined) await cold?.discover(largeName(digest), this.size(digest) ?? 0);
    const copy = local ?? (await large.files.hashInBucketIfIntact(digest));
    if (copy === undefined || large.volumes.fault !== undefined) return;
    await large.alone(digest, async () => {
      if (this.#isSuspect(digest)) await large.files.writeChecksums(digest, copy.hasher);
      if (!this.#isSuspect(digest)) return;
      index.put(digest, { state: "stored", location: { kind: "large", size: copy.size } });
      if (local !== undefined) cold?.replace(largeName(digest));
    });
  }
}
