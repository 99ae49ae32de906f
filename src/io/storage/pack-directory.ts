import { mkdir, readdir, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { listIfPresent, syncDirectory } from "../files/index.ts";
import { type Position, StorageError } from "../ports/index.ts";
import { segmentName } from "./record-log.ts";

/** Throws STORAGE_DATA_LOST if the packs, which end at `indexed`, look like a mount point without its volume. */
export async function refuseUnmounted(directory: string, indexed: Position): Promise<void> {
  if (indexed.segment === 0 && indexed.offset === 0) return;
  if ((await listIfPresent(directory)).some(isSegmentName)) return;
  throw new StorageError(
    "STORAGE_DATA_LOST",
    `${directory} has no content, and no other writer can restore it. Mount or restore that directory; nothing was changed. If the content is lost, create the empty file ${join(directory, segmentName(0))}, start the host, and run: smalti fsck --repair`,
  );
}

/** As in a bucket, a number has at most five digits. */
const isSegmentName = (name: string): boolean => /^000[0-9a-f]{5}\.log$/.test(name);

/**
 * Lets the packs open although some are missing or cut off: their blobs become suspects when they are read. No position
 * is used twice, so a pack can be put back later. `indexed` is the end of the packs according to the index. Returns
 * the position from which they may have blobs that it lacks.
 */
export async function preparePacks(directory: string, indexed: Position): Promise<Position> {
  await mkdir(directory, { recursive: true, mode: 0o700 });
  const names = new Set(await readdir(directory));
  const last = segmentName(indexed.segment);
  const lastBytes = names.has(last) ? (await stat(join(directory, last))).size : 0;
  const from = lastBytes < indexed.offset ? { segment: indexed.segment + 1, offset: 0 } : indexed;
  let newest = from.segment;
  for (const name of names)
    if (isSegmentName(name)) newest = Math.max(newest, Number.parseInt(name, 16));
  const missing = Array.from({ length: newest + 1 }, (_, i) => segmentName(i)).filter(
    (name) => !names.has(name),
  );
  for (const name of missing)
    await writeFile(join(directory, name), "", { flag: "a", mode: 0o600 });
  if (missing.length > 0) await syncDirectory(directory);
  return from;
}
