import { setImmediate } from "node:timers/promises";
import { type Digest, limits } from "../../../core/base/index.ts";
import { exportCollisions, type Leaf } from "../../../core/mirror/index.ts";
import type { BulkItem } from "../../shared/http/index.ts";
import { type DestinationOptions, ExportError, withDestination } from "../directory/index.ts";
import { yieldIntervalMs } from "../local/index.ts";
import { type MirrorClient, mediumBytesMax, poolOf } from "../verify/index.ts";
import { type File, Target } from "./export-target.ts";
import { contentRank, writeRank, writeRanks } from "./write-rank.ts";

/** Result of an export. */
export interface ExportResult {
  /** Number of files and links in the directory that belong to the export, including unchanged ones. */
  readonly files: number;
  /** Bytes of content that were downloaded. */
  readonly bytes: number;
  /** Files that already had the right content. */
  readonly unchanged: number;
}

/** What an export reports while it runs. */
interface ExportProgress {
  /** Called with the number of finished files and links, and their total. */
  readonly onProgress?: (done: number, total: number) => void;
  /** Called with the bytes of all finished files, plus those received so far of the current large file. */
  readonly onBytes?: (done: number) => void;
  /** Called for what the file system cannot store, such as links. */
  readonly onWarning?: ((message: string) => void) | undefined;
}

/** With fewer medium files, a shared response saves less than resuming an interrupted download can. */
const mediumFilesMin = 4;
/** Files that are written at once. Each medium one waits for an fsync. */
const concurrentWrites = 8;

/**
 * Downloads `leaves` into `directory`, and skips files that are already up to date. Each file gets its name only after
 * its content is verified, and no write follows a symbolic link. Refuses names that would overwrite one another on a
 * file system that ignores case or Unicode form. Waits while another download owns the directory. It knows no tree or
 * state, so it applies no takedown notice and no waiting period: `download` does. Throws {@link ExportError},
 * {@link NoHonestServerError}.
 */
export async function exportTree(
  client: MirrorClient,
  leaves: ReadonlyMap<string, Leaf>,
  to: { readonly directory: string } & ExportProgress,
): Promise<ExportResult> {
  const [only] = leaves.size === 1 ? leaves.keys() : [];
  const { onWarning = (message) => process.emitWarning(message) } = to;
  return copyLeaves(client, leaves, { ...to, only, onWarning });
}

/** Like {@link exportTree}, with control over the ownership of the directory. */
export function copyLeaves(
  client: MirrorClient,
  leaves: ReadonlyMap<string, Leaf>,
  to: { readonly directory: string } & ExportProgress & DestinationOptions,
): Promise<ExportResult> {
  return withDestination(to.directory, to, async (destination) => {
    const groups = destination.abilities.has("names") ? [] : exportCollisions(leaves.keys());
    refuseCollisions(groups[0] && { first: groups[0], count: groups.length });
    const result = await fillTarget(client, leaves, new Target(destination), to);
    for (const warning of destination.leftOut.take(to.directory)) to.onWarning?.(warning);
    // Other partial files may belong to other leaves.
    if (to.only !== undefined) destination.discard({ keepsPartial: false });
    return result;
  });
}

/** Groups of paths that differ only in case or Unicode form: the first group, and their number. */
export interface Collisions {
  readonly first: readonly string[];
  readonly count: number;
}

/** A leaf that is not known to be in a target. */
export type MissingLeaf = readonly [path: string, leaf: Leaf];

/**
 * Writes the leaves that a target lacks, in the order of their write ranks. `defer` receives the missing links and
 * indices instead, if more content follows in another call.
 */
export async function fillTarget(
  client: MirrorClient,
  leaves: ReadonlyMap<string, Leaf>,
  target: Target,
  progress: ExportProgress,
  defer?: (missing: MissingLeaf, rank: number) => void,
): Promise<ExportResult> {
  const result = { files: 0, bytes: 0, unchanged: 0 };
  let unchangedBytes = 0;
  const count = (bytes: number): void => {
    result.files++;
    result.bytes += bytes;
    progress.onProgress?.(result.files, leaves.size);
    progress.onBytes?.(unchangedBytes + result.bytes);
  };
  const missing = await prepareLeaves(target, leaves, (local, isUnchanged) => {
    result.unchanged += Number(isUnchanged);
    unchangedBytes += local.size;
    count(0);
  });
  const onOffset = (offset: number): void =>
    progress.onBytes?.(unchangedBytes + result.bytes + offset);
  for (const [rank, ranked] of missing.entries())
    if (defer !== undefined && rank !== contentRank) for (const one of ranked) defer(one, rank);
    else if (ranked.length > 0) await writeLeaves(ranked, { client, target, count, onOffset });
  return result;
}

interface Writing {
  readonly client: MirrorClient;
  readonly target: Target;
  /** Called with the size of each finished leaf. */
  readonly count: (bytes: number) => void;
  /** Called with the bytes received so far of a large file. */
  readonly onOffset: (offset: number) => void;
}

/** Content that is not written yet → the files that have it. */
type Unwritten = Map<Digest, { readonly path: string; readonly file: File }[]>;

/** Writes small and medium files in bulk, then the other files singly, then the links. */
async function writeLeaves(missing: readonly MissingLeaf[], writing: Writing): Promise<void> {
  const { client, target, count, onOffset } = writing;
  const { unwritten, small, medium } = groupByContent(missing);
  await poolOf(client).sources.hints.during(unwritten, async () => {
    await writeBulk(client.smallBlobs([...small]), unwritten, writing);
    if (medium.size >= mediumFilesMin) {
      const resumable = target.partialNames();
      const untouched = new Map([...medium].filter(([digest]) => !resumable.has(digest)));
      await writeBulk(client.mediumBlobs(untouched), unwritten, writing);
    }
    for (const { path, file } of [...unwritten.values()].flat()) {
      await target.writeLarge({ client, path, file }, onOffset);
      count(file.size);
    }
  });
  for (const [path, leaf] of missing) {
    if (leaf.kind !== "link") continue;
    target.link(path, leaf.target);
    count(0);
  }
}

function groupByContent(missing: readonly MissingLeaf[]): {
  unwritten: Unwritten;
  small: Set<Digest>;
  medium: Map<Digest, number>;
} {
  const unwritten: Unwritten = new Map();
  const small = new Set<Digest>();
  const medium = new Map<Digest, number>();
  for (const [path, file] of missing) {
    if (file.kind !== "file") continue;
    const copies = unwritten.get(file.digest) ?? [];
    unwritten.set(file.digest, copies);
    copies.push({ path, file });
    if (file.size <= limits.packedBlobBytesMax) small.add(file.digest);
    else if (file.size <= mediumBytesMax) medium.set(file.digest, file.size);
  }
  return { unwritten, small, medium };
}

async function writeBulk(
  blobs: AsyncGenerator<BulkItem>,
  unwritten: Unwritten,
  { target, count }: Writing,
): Promise<void> {
  let yieldAtMs = 0;
  // They share the generator, so a failure of one ends all.
  const writers = Array.from({ length: concurrentWrites }, async () => {
    for await (const { digest, bytes } of blobs) {
      for (const { path, file } of unwritten.get(digest) ?? []) {
        await target.write(path, bytes, file);
        count(file.size);
        if (performance.now() < yieldAtMs) continue;
        await setImmediate();
        yieldAtMs = performance.now() + yieldIntervalMs;
      }
      unwritten.delete(digest);
    }
  });
  await Promise.allSettled(writers);
  await Promise.all(writers);
}

/** Creates directories. Returns the links, and the files whose content is still missing, by write rank. */
async function prepareLeaves(
  target: Target,
  leaves: ReadonlyMap<string, Leaf>,
  onLocal: (file: File, isUnchanged: boolean) => void,
): Promise<readonly (readonly MissingLeaf[])[]> {
  const missing = writeRanks.map((): MissingLeaf[] => []);
  let yieldAtMs = 0;
  for (const [path, leaf] of leaves) {
    if (performance.now() >= yieldAtMs) {
      await setImmediate();
      yieldAtMs = performance.now() + yieldIntervalMs;
    }
    target.prepare(path);
    const rank = writeRank(path, leaf);
    if (leaf.kind === "file" && (await target.has(path, leaf))) onLocal(leaf, true);
    else if (leaf.kind === "file" && rank === contentRank && (await target.reuse(path, leaf)))
      onLocal(leaf, false);
    else missing[rank]?.push([path, leaf]);
  }
  return missing;
}

/** Throws NAMES_COLLIDE if there are any. */
export function refuseCollisions(
  collisions: Collisions | undefined,
  advice = "fetch them one by one with: smalti cat TREE/PATH",
): void {
  if (collisions === undefined) return;
  const { first, count } = collisions;
  const others = count > 1 ? ` (and ${count - 1} more such groups)` : "";
  throw new ExportError(
    "NAMES_COLLIDE",
    `this file system ignores case or Unicode form, so these names collide: ${first.map((path) => JSON.stringify(path)).join(", ")}${others}; ${advice}`,
  );
}
