import { listingNames } from "../../../core/mirror/index.ts";
import { DelayedView, expeditedTree } from "../../client/waiting-period/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import type { Archive } from "../store/index.ts";
import type { Heads } from "../sync/index.ts";

/** Returns what a waiting period selects now among the heights that this host serves. */
export function storedView(archive: Archive, heads: Heads, periodMs: number): DelayedView {
  const { servedHeight: height, leaseS } = heads;
  const timeOf = (other: number): number => archive.publishedMs(other) ?? 0;
  const expedited = async (tree: string): Promise<readonly string[]> => {
    const record = archive.height(height);
    const entry = record && archive.entry(record, expeditedTree, [tree]);
    if (entry?.kind !== "directory") return [];
    return (await runInSlices(listingNames(archive.directories, entry.root))) ?? [];
  };
  const newest = { height, leaseS, tsMs: timeOf(height) };
  return new DelayedView(
    { newest, timeOf, expedited, heightAt: (tsMs) => archive.heightAt(tsMs, height) },
    periodMs,
  );
}
