import { bytesText } from "../../core/base/index.ts";
import { diskSpace, unlessAbsent } from "../files/index.ts";
import { BucketError, DiskFullError } from "../ports/index.ts";
import type { BlobVolumes } from "./blob-volumes.ts";
import type { BucketReads } from "./bucket-reads.ts";
import type { ClaimedBucket } from "./claimed-bucket.ts";
import type { ColdCache } from "./cold-cache.ts";
import type { ColdIndex } from "./cold-index.ts";
import { syncFile } from "./cold-recovery.ts";
import type { ImmutableFiles } from "./immutable-files.ts";
import { localPath } from "./large-directory.ts";

interface MigrationParts {
  readonly directory: string;
  readonly index: ColdIndex;
  readonly bucket: ClaimedBucket;
  readonly cache: ColdCache;
  readonly reads: BucketReads;
  readonly volumes: BlobVolumes;
  readonly signal: AbortSignal;
}

interface MigrationEvents {
  onProgress(remainingFiles: number): void;
  /** The disk has all that may be needed of a file, so its object may be deleted. */
  onRestored(name: string): void;
  deleteRestored(): Promise<void>;
}

/** Moves the content of a bucket back to the disk, and releases the bucket when it is empty. */
export class MigrationToDisk {
  readonly #parts: MigrationParts;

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
    const { bucket, index, signal } = this.#parts;
    await this.checkRoom();
    let remaining = index.totals.files;
    events.onProgress(remaining);
    const lost = { count: 0, first: "" };
    for (const [name, size] of index.entries()) {
      if (size === undefined) continue;
      if (index.target !== "disk" || signal.aborted) return;
      if (!(await this.#restore(files, { name, size }, events)) && lost.count++ === 0)
        lost.first = name;
      events.onProgress(--remaining);
    }
    await events.deleteRestored();
    if (lost.count === 0) return this.#leaveBucket();
    const others = lost.count === 1 ? "" : `, and so are ${lost.count - 1} more`;
    const reason = `${lost.first} is missing or damaged there${others}; the migration ends once its content is repaired or no longer retained; see: smalti fsck --repair`;
    throw new BucketError(bucket.where, reason);
  }

  async #leaveBucket(): Promise<void> {
    const { bucket, cache, index } = this.#parts;
    await cache.measure();
    if (index.isEmpty) await bucket.release();
  }

  /**
   * A file is deleted from the bucket only once the disk has every blob of it that may be needed. Returns false if it
   * lacks one. An intact local file is not downloaded.
   */
  async #restore(
    files: ImmutableFiles,
    { name, size }: { readonly name: string; readonly size: number },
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
    await cache.restoreAll(name, size).catch(async (error: unknown) => {
      if (!(error instanceof BucketError)) throw error;
      // An outage ends the pass, but one unreadable object does not.
      await bucket.verifyOwner();
    });
    if (signal.aborted || (await move(isIntact))) return true;
    if (reads.isFailing(name) && !reads.isUnreadable(name)) return false;
    return move(async () => {
      await files.findSuspects(name, size).catch((error: unknown) => {
        if (!reads.isFailing(name)) throw error;
      });
      return !files.hasSuspect(name) && !files.hasWithheld(name) && !reads.isFailing(name);
    });
  }
}
