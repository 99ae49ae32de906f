import { mkdir, readdir, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { syncDirectory } from "../files/index.ts";
import type { Position } from "../ports/index.ts";
import { segmentName } from "./record-log.ts";

/** As in a bucket, a number has at most five digits. */
export const isSegmentName = (name: string): boolean => /^000[0-9a-f]{5}\.log$/.test(name);

/**
 * Lets the packs open although some are missing or cut off: their blobs become suspects when they are read. No position
 * is used twice, so a pack can be put back later. `indexed` is the end of the packs according to the index. Returns
 * the position from which they may have blobs that it lacks. If the index `isForeign`, its end may lie inside a record, so a
 * new pack begins.
 */
export async function preparePacks(
  directory: string,
  indexed: Position,
  { isForeign }: { readonly isForeign: boolean },
): Promise<Position> {
  await mkdir(directory, { recursive: true, mode: 0o700 });
  const names = new Set(await readdir(directory));
  const last = segmentName(indexed.segment);
  const lastBytes = names.has(last) ? (await stat(join(directory, last))).size : 0;
  const from = lastBytes < indexed.offset ? { segment: indexed.segment + 1, offset: 0 } : indexed;
  let newest = from.segment;
  for (const name of names)
    if (isSegmentName(name)) newest = Math.max(newest, Number.parseInt(name, 16));
  if (isForeign) newest++;
  const missing = Array.from({ length: newest + 1 }, (_, i) => segmentName(i)).filter(
    (name) => !names.has(name),
  );
  for (const name of missing)
    await writeFile(join(directory, name), "", { flag: "a", mode: 0o600 });
  if (missing.length > 0) await syncDirectory(directory);
  return isForeign ? { segment: newest, offset: 0 } : from;
}
