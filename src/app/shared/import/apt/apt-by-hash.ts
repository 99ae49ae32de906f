import { readFile, rename, writeFile } from "node:fs/promises";
import { join } from "node:path";
import * as v from "valibot";
import type { Staging } from "../staging.ts";

/** Milliseconds for which the indices of an earlier Release file stay. Ubuntu's archive keeps them for a day too. */
const keptMs = 24 * 60 * 60_000;
/** Earlier Release files whose indices stay at most. It bounds the space for an archive that changes every minute. */
const versionsMax = 10;

const record = v.object({
  /** Paths of the last import, below the archive's root. */
  current: v.array(v.string()),
  /** Paths that an import no longer found in the Release files, the newest first, and when that was. */
  earlier: v.array(v.object({ atMs: v.number(), paths: v.array(v.string()) })),
});
type Kept = v.InferOutput<typeof record>;

const fileIn = (work: string): string => join(work, "by-hash.json");

/**
 * Keeps the indices of earlier imports under the names of their hashes. A client that read a Release file before an
 * import requests its indices after it, and finds them.
 */
export async function keepEarlier(
  work: string,
  current: ReadonlySet<string>,
  staging: Staging,
): Promise<void> {
  const last = await read(work);
  const now = Date.now();
  const gone = last.current.filter((path) => !current.has(path));
  const earlier = [...(gone.length === 0 ? [] : [{ atMs: now, paths: gone }]), ...last.earlier]
    .filter(({ atMs }) => now - atMs < keptMs)
    .slice(0, versionsMax);
  for (const { paths } of earlier) for (const path of paths) staging.keep(path);
  await write(work, { current: [...current], earlier });
}

/**
 * Forgets the paths of the last import, because it was not published. Else the next one would add them to the tree, and
 * writers that check the source might no longer find them there.
 */
export async function forgetLast(work: string): Promise<void> {
  await write(work, { ...(await read(work)), current: [] });
}

/** A damaged record counts as empty: clients then update once more. */
async function read(work: string): Promise<Kept> {
  const text = await readFile(fileIn(work), "utf8").catch(() => "{}");
  try {
    return v.parse(record, JSON.parse(text));
  } catch {
    return { current: [], earlier: [] };
  }
}

async function write(work: string, found: Kept): Promise<void> {
  const part = `${fileIn(work)}.part`;
  await writeFile(part, JSON.stringify(found));
  await rename(part, fileIn(work));
}
