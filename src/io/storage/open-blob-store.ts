import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { limits, readBigEndian } from "../../core/base/index.ts";
import { diskSpace } from "../files/index.ts";
import type { Position, StateStore } from "../ports/index.ts";
import type { BlobStoreOptions } from "./blob-options.ts";
import { expandedKey, FileBlobStore } from "./blob-store.ts";
import { BlobVolumes, removeVolumeIds } from "./blob-volumes.ts";
import { ClaimedBucket } from "./claimed-bucket.ts";
import { ColdFiles } from "./cold-files.ts";
import { ColdIndex, refuseWithoutBucket } from "./cold-index.ts";
import { scanningBucket } from "./cold-recovery.ts";
import { packedUntil } from "./immutable-blob-files.ts";
import { openLargeBlobs } from "./large-blobs.ts";
import { LargeDirectory } from "./large-directory.ts";
import { LargeJournal } from "./large-journal.ts";
import { preparePacks } from "./pack-directory.ts";
import { scanPack } from "./packed-records.ts";
import { openRecordLog } from "./record-log.ts";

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
    isShared = false,
    ...coldOptions
  }: BlobStoreOptions = {},
): Promise<FileBlobStore> {
  const mark = index.get(packedUntil);
  const volumes = await BlobVolumes.open(directory, index);
  // An index that did not last run with these volumes knows no more about them than a new one.
  const isLost = mark === undefined || volumes.hasChanged;
  if (bucket === undefined) refuseWithoutBucket(directory, { index, isLost });
  const claimedBucket =
    bucket && new ClaimedBucket(bucket, { directory, owner, uploaded: new ColdIndex(index) });
  const cold =
    claimedBucket &&
    new ColdFiles(directory, {
      cacheBytes: 0,
      ...coldOptions,
      index,
      volumes,
      bucket: claimedBucket,
    });
  const large = await openLargeBlobs(directory, { state: index, cold, volumes });
  if (volumes.hasChanged) await large.journal.invalidate();
  let firstOpen = 0;
  if (isLost && cold !== undefined) {
    coldOptions.onRecovery?.();
    await large.journal.invalidate();
    firstOpen = await cold.recover();
  }
  const durable = await preparePacks(join(directory, "packs"), positionOf(mark), {
    isForeign: volumes.hasChanged,
  });
  const packs = await openRecordLog({
    directory: join(directory, "packs"),
    durable: durable.segment < firstOpen ? { segment: firstOpen, offset: 0 } : durable,
    scanRecords:
      isLost && claimedBucket
        ? scanningBucket({ bucket: claimedBucket, index: new ColdIndex(index) })
        : scanPack,
    // The reserve must suffice to compact a pack.
    segmentBytes:
      segmentBytes ?? Math.min(limits.segmentBytesMax, diskSpace(directory).reserveBytes),
  });
  const store = new FileBlobStore({
    directory,
    state: index,
    packs,
    large,
    cold,
    hasRecipes,
    isShared,
  });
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

function positionOf(mark: Uint8Array = new Uint8Array(10)): Position {
  return {
    segment: readBigEndian(mark.subarray(0, 4)),
    offset: readBigEndian(mark.subarray(4, 10)),
  };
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
  await removeVolumeIds(directory, index);
  await new LargeDirectory(directory).flatten();
}
