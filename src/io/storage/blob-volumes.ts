import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { listIfPresent, replaceFile, syncDirectory } from "../files/index.ts";
import { type StateStore, StorageError } from "../ports/index.ts";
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

const parts = ["packs", "large"] as const;
type Part = (typeof parts)[number];

/** Whether a part of a blob store that was open before looks like a mount point without its volume. */
async function looksUnmounted(directory: string, part: Part): Promise<boolean> {
  const names = await listIfPresent(join(directory, part));
  if (part === "packs") return !names.some(isSegmentName);
  return !names.some((name) => /^[0-9a-f]{2}/.test(name)) && (await hasMarker(directory));
}

/** Throws STORAGE_DATA_LOST if a part {@link looksUnmounted}. */
export async function refuseUnmountedBlobs(directory: string): Promise<void> {
  const [packs, large] = [join(directory, "packs"), join(directory, "large")];
  if (await looksUnmounted(directory, "packs"))
    throw unmountedError(packs, `the empty file ${join(packs, segmentName(0))}`);
  if (await looksUnmounted(directory, "large"))
    throw unmountedError(large, `the directory ${join(large, firstShard)}`);
}

/** The file that marks a directory which stands in for an absent volume, and the state-store key that remembers it. */
const substitute = { file: "substitute", key: (part: Part) => `blob-substitute-${part}` };

/**
 * Marks the parts that stand in for absent volumes. Returns whether such a volume has returned: it may have files that
 * the index lacks, also erased ones. `hasContent` tells whether the index knows of any.
 */
export async function trackVolumes(
  directory: string,
  state: StateStore,
  { hasContent }: { readonly hasContent: boolean },
): Promise<boolean> {
  let hasReturned = false;
  for (const part of parts) {
    const [path, key] = [join(directory, part), substitute.key(part)];
    if (hasContent && (await looksUnmounted(directory, part))) {
      await mkdir(path, { recursive: true, mode: 0o700 });
      await replaceFile(join(path, substitute.file), "");
      state.write([[key, new Uint8Array(1)]]);
      await state.flushed();
    } else if (
      state.get(key) !== undefined &&
      !(await listIfPresent(path)).includes(substitute.file)
    ) {
      hasReturned = true;
      state.write([[key, undefined]]);
    }
  }
  return hasReturned;
}

function unmountedError(directory: string, placeholder: string): StorageError {
  return new StorageError(
    "STORAGE_DATA_LOST",
    `${directory} has no content, and no other writer can restore it. Mount or restore that directory; nothing was changed. If the content is lost, create ${placeholder}, start the host, and run: smalti fsck --repair`,
  );
}
