import { readFile } from "node:fs/promises";
import { join } from "node:path";
import * as v from "valibot";
import { replaceFile } from "../../../../io/files/index.ts";
import { fileMatches } from "../download.ts";
import type { Staging } from "../staging.ts";

/**
 * Milliseconds for which the indices of an earlier Release file are kept. Ubuntu's archive keeps them for a day too.
 */
const retentionMs = 24 * 60 * 60_000;
/**
 * Maximum number of earlier Release files whose indices are kept. It bounds the space for an archive that changes every
 * minute.
 */
const versionsMax = 10;

const historySchema = v.object({
  /** Paths of the last import, below the archive's root. */
  current: v.array(v.string()),
  /** Paths that an import no longer found in the Release files, newest first, with the time of that import. */
  earlier: v.array(v.object({ atMs: v.number(), paths: v.array(v.string()) })),
});
/** `before` is the history without the last import. */
const recordSchema = v.object({ ...historySchema.entries, before: v.optional(historySchema) });
type History = v.InferOutput<typeof recordSchema>;

const historyFile = (work: string): string => join(work, "by-hash.json");

/**
 * Keeps the `by-hash` indices of earlier imports, so that a client that read a Release file before an import still
 * finds its indices afterwards.
 */
export async function keepEarlierIndices(
  work: string,
  current: ReadonlySet<string>,
  staging: Staging,
): Promise<void> {
  const { before: _, ...last } = await read(work);
  const now = Date.now();
  const removed = last.current.filter((path) => !current.has(path));
  const earlier = [
    ...(removed.length === 0 ? [] : [{ atMs: now, paths: removed }]),
    ...last.earlier,
  ]
    // Only the oldest version expires in one import. All at once might be most of a small tree, which an update refuses.
    .filter(({ atMs }, i, all) => now - atMs < retentionMs || i < all.length - 1)
    .slice(0, versionsMax);
  for (const path of earlier.flatMap(({ paths }) => paths)) {
    // The source may no longer have it.
    staging.pin(path);
    const [, field = "", hash] = /\/by-hash\/(\w+)\/(\w+)$/.exec(path) ?? [];
    const algorithm = field.toLowerCase().replace("sum", "");
    if (await fileMatches(staging.file(path), { [algorithm]: hash })) staging.keep(path);
  }
  await write(work, { current: [...current], earlier, before: last });
}

/**
 * Forgets the paths of the last import, because it was not published. Otherwise the next import would add them to the
 * tree, and writers that check the source might no longer find them there.
 */
export async function forgetLastImport(work: string): Promise<void> {
  const { before, earlier } = await read(work);
  await write(work, before ?? { current: [], earlier });
}

/** A damaged record counts as empty: clients then update once more. */
async function read(work: string): Promise<History> {
  const text = await readFile(historyFile(work), "utf8").catch(() => "{}");
  try {
    return v.parse(recordSchema, JSON.parse(text));
  } catch {
    return { current: [], earlier: [] };
  }
}

async function write(work: string, history: History): Promise<void> {
  await replaceFile(historyFile(work), JSON.stringify(history), { mode: 0o666, isDurable: false });
}
