import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { listIfPresent, replaceFile, syncDirectory } from "../files/index.ts";
import { StorageError } from "../ports/index.ts";
import { isSegmentName } from "./pack-directory.ts";
import { segmentName } from "./record-log.ts";

/** This file exists only once `large` has a shard. It is in the journal, which a downgrade removes with the shards. */
const marker = { directory: "journal", name: "sharded" };
const firstShard = "00";

const hasMarker = async (directory: string): Promise<boolean> =>
  (await listIfPresent(join(directory, marker.directory))).includes(marker.name);

/** Makes the directory of large files distinguishable from an empty mount point. */
export async function markLargeVolume(directory: string): Promise<void> {
  if (await hasMarker(directory)) return;
  await mkdir(join(directory, "large", firstShard), { recursive: true, mode: 0o700 });
  await syncDirectory(join(directory, "large"));
  await replaceFile(join(directory, marker.directory, marker.name), "");
}

/** Throws STORAGE_DATA_LOST if a part of a blob store that was open before looks like a mount point without its volume. */
export async function refuseUnmountedBlobs(directory: string): Promise<void> {
  const [packs, large] = [join(directory, "packs"), join(directory, "large")];
  if (!(await listIfPresent(packs)).some(isSegmentName))
    throw unmountedError(packs, `the empty file ${join(packs, segmentName(0))}`);
  const hasShard = (await listIfPresent(large)).some((name) => /^[0-9a-f]{2}/.test(name));
  if (!hasShard && (await hasMarker(directory)))
    throw unmountedError(large, `the directory ${join(large, firstShard)}`);
}

function unmountedError(directory: string, placeholder: string): StorageError {
  return new StorageError(
    "STORAGE_DATA_LOST",
    `${directory} has no content, and no other writer can restore it. Mount or restore that directory; nothing was changed. If the content is lost, create ${placeholder}, start the host, and run: smalti fsck --repair`,
  );
}
