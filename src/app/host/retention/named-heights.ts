import { CodedError, type Digest, limits } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { snapshotsTree } from "../../shared/api/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import type { Archive } from "../store/index.ts";

interface NameSources {
  readonly archive: Archive;
  readonly store: { readonly blobs: BlobStore };
  readonly fetcher: { fetchAvailable(wanted: ReadonlyMap<Digest, number>): Promise<number> };
}

/** The heights that have a name, and the blobs that store their numbers. */
export interface NamedHeights {
  readonly heights: readonly number[];
  readonly blobs: readonly Digest[];
}

/** Reads the names at the newest executed height, which may not be served yet. Rejects if one cannot be read, because its height must be retained. */
export async function readNamedHeights(
  { archive, fetcher, store }: NameSources,
  executed: number,
): Promise<NamedHeights> {
  const record = archive.height(lastStored(archive, executed));
  const tree = record && archive.entry(record, snapshotsTree, []);
  if (tree?.kind !== "directory") return { heights: [], blobs: [] };
  // Bound: one entry per name. Only publishers with a grant for this tree can add names.
  const sizes = new Map<Digest, number>();
  await runInSlices(
    archive.directories.visiting(tree.root, ({ entry }) => {
      if (entry.kind === "file" && entry.size <= limits.nameBytesMax)
        sizes.set(entry.digest, entry.size);
    }),
  );
  // A host that mirrors only some trees does not replicate the names.
  const missing = new Map([...sizes].filter(([digest]) => !store.blobs.has(digest)));
  for (const digest of missing.keys()) store.blobs.space.prioritise(digest);
  if (missing.size > 0 && (await fetcher.fetchAvailable(missing)) > 0)
    throw new CodedError(
      "INCOMPLETE",
      `this host lacks a name in the tree "${snapshotsTree}", and no host supplies it; try again later`,
    );
  const heights: number[] = [];
  for (const digest of sizes.keys()) {
    const text = Buffer.from(await store.blobs.read(digest))
      .toString()
      .trim();
    if (/^\d{1,15}$/.test(text)) heights.push(Number(text));
  }
  return { heights, blobs: [...sizes.keys()] };
}

/** A height is stored shortly after its execution. */
function lastStored(archive: Archive, executed: number): number {
  let height = executed;
  while (height > 0 && archive.height(height) === undefined) height--;
  return height;
}
