import { bytesText } from "../../core/base/index.ts";
import { diskSpace, unlessAbsent } from "../files/index.ts";
import { BucketError, DiskFullError } from "../ports/index.ts";
import { isPackName } from "./blob-location.ts";
import type { BlobVolumes } from "./blob-volumes.ts";
import type { BucketReads } from "./bucket-reads.ts";
import type { ClaimedBucket } from "./claimed-bucket.ts";
import type { ColdCache } from "./cold-cache.ts";
import type { ColdIndex } from "./cold-index.ts";
import { syncFile } from "./cold-recovery.ts";
import type { ImmutableFiles } from "./immutable-files.ts";
import { localPath } from "./large-directory.ts";
import { isObjectIntact } from "./object-integrity.ts";
import { listedSize } from "./pack-objects.ts";

interface MigrationParts {
  readonly directory: string;
  readonly index: ColdIndex;
  readonly bucket: ClaimedBucket;
  readonly cache: ColdCache;
  readonly reads: BucketReads;
  readonly volumes: BlobVolumes;
  readonly signal: AbortSignal;
}

interface SizedFile {
  readonly name: string;
  readonly size: number;
}

interface MigrationEvents {
  /** Attaches the object of a large file, if there is one. */
  discover(name: string, size: number): Promise<void>;
  /** The disk has all that may be needed of a file, so its object may be deleted. */
  onRestored(name: string): void;
}

/** Moves the content of a bucket back to the disk. */
export class MigrationToDisk {
  readonly #parts: MigrationParts;
  /** Files that the current pass has not moved yet. */
  remaining = 0;

  constructor(parts: MigrationParts) {
    this.#parts = parts;
  }

  /** Throws DISK_FULL if the content of the bucket does not fit on the disk. */
  async checkRoom(): Promise<void> {
    const { cache, directory, index } = this.#parts;
    await cache.remeasure();
    const { freeBytes, reserveBytes } = diskSpace(directory);
    const needed = index.totals.bytes - cache.localBytes;
    const room = freeBytes - reserveBytes;
    if (needed > 0 && needed > room)
      throw new DiskFullError(
        `the content in the bucket needs ${bytesText(needed)}, and the disk has room for ${bytesText(Math.max(0, room))}; add space, or stay there: smalti blobs migrate s3`,
      );
  }

  /** Makes one pass over the files in the bucket. Throws BucketError if one of them cannot be restored. */
  async run(files: ImmutableFiles, events: MigrationEvents): Promise<void> {
    const { bucket, cache, index, signal } = this.#parts;
    await files.recheckLargeSuspects();
    await this.#settleDetached(files, events);
    await this.checkRoom();
    this.remaining = index.totals.files;
    const lost = { count: 0, first: "" };
    for (const [name, size] of index.entries()) {
      if (index.target !== "disk" || signal.aborted) return;
      const isMoved =
        size === undefined
          ? index.isDispensable(name) || !files.has(name)
          : await this.#restore(files, { name, size }, events).finally(() => this.remaining--);
      if (!isMoved && lost.count++ === 0) lost.first = name;
    }
    if (lost.count === 0) return cache.measure();
    const others = lost.count === 1 ? "" : `, and so are ${lost.count - 1} more`;
    const reason = `${lost.first} is missing or damaged there${others}; the migration ends once its content is repaired or no longer retained; see: smalti fsck --repair`;
    throw new BucketError(bucket.where, reason);
  }

  /** A detached object of a large file waits for an upload, or is the only copy after a backup was restored. */
  async #settleDetached(files: ImmutableFiles, events: MigrationEvents): Promise<void> {
    const { index } = this.#parts;
    for (const [name] of index.entries()) {
      if (!index.isDetached(name) || index.isDispensable(name) || isPackName(name)) continue;
      const size = await files.localSize(name);
      if (size > 0) files.expect(name, size);
      if (!files.has(name)) continue;
      if (await files.isIntactLocally(name, size)) events.onRestored(name);
      else await this.#attach(files, { name, size }, events);
    }
  }

  async #attach(
    files: ImmutableFiles,
    { name, size }: SizedFile,
    events: MigrationEvents,
  ): Promise<void> {
    const { bucket, index } = this.#parts;
    await events.discover(name, (await listedSize(bucket, name)) ?? size);
    if (index.isDetached(name)) await files.findSuspects(name, size);
  }

  /**
   * A file is deleted from the bucket only once the disk has every blob of it that may be needed. Returns false if it
   * lacks one. An intact local file is not downloaded.
   */
  async #restore(
    files: ImmutableFiles,
    { name, size }: SizedFile,
    events: MigrationEvents,
  ): Promise<boolean> {
    const { bucket, cache, directory, reads, signal, volumes } = this.#parts;
    if (files.hasSuspect(name)) return false;
    const move = async (isComplete: () => Promise<boolean>): Promise<boolean> => {
      const check = async (): Promise<boolean> => {
        if (!(await isComplete())) return false;
        await unlessAbsent(localPath(directory, name), syncFile);
        return true;
      };
      await cache.unlessChanged(name, check, (isSafe) => {
        volumes.verify();
        if (isSafe) events.onRestored(name);
      });
      return !cache.isUploaded(name);
    };
    const isIntact = (): Promise<boolean> => files.isIntactLocally(name, size);
    if (await move(isIntact)) return true;
    await bucket.unlessUnreadable(() => cache.restoreAll(name, size, "holes"));
    if (signal.aborted || (await move(isIntact))) return true;
    // What the disk had may be the only good copy of these bytes, so only an intact object replaces it.
    const replaceAll = async (): Promise<boolean> =>
      (await isObjectIntact(reads, name, size, signal)) && cache.restoreAll(name, size, "all");
    if ((await bucket.unlessUnreadable(replaceAll)) && (await move(isIntact))) return true;
    if (reads.isFailing(name) && !reads.isUnreadable(name)) return false;
    return move(async () => {
      await files.findSuspects(name, size).catch((error: unknown) => {
        if (!reads.isFailing(name)) throw error;
      });
      return !files.hasSuspect(name) && !files.hasWithheld(name) && !reads.isFailing(name);
    });
  }
}
