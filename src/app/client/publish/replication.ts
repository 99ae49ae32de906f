import { setTimeout as sleep } from "node:timers/promises";
import type { Digest } from "../../../core/base/index.ts";
import { call, type StoredContent, storedContentEndpoint } from "../../shared/api/index.ts";

/** The first sample is taken after this many milliseconds. Most updates are published before. */
const firstSampleMs = 1500;
const timeoutMs = 5000;

/** An ordered update whose content the writers are fetching. */
export interface Replication {
  readonly id: Digest;
  /** Size of its change list and all its blobs. No writer can claim more. */
  readonly totalBytes: number;
  readonly writers: readonly string[];
  /** How many writers must have the content. */
  readonly quorum: number;
}

/** When replication counts as stalled. */
export interface StallLimits {
  /** Time until the first check, and between later ones, milliseconds. */
  readonly firstMs: number;
  readonly everyMs: number;
  readonly minBytesPerMs: number;
}

/** What each writer reported at a time. */
export interface Sample {
  readonly atMs: number;
  readonly reports: readonly (StoredContent | undefined)[];
}

/**
 * Resolves at the first check at which the writers are no longer fetching an update: because too few make progress, or
 * because enough have it. Rejects when `signal` aborts. Writers before 0.3.0 report nothing, which counts as stalled.
 */
export async function untilStalled(
  replication: Replication,
  { firstMs, everyMs, minBytesPerMs }: StallLimits,
  signal: AbortSignal,
): Promise<void> {
  const firstCheckMs = performance.now() + firstMs;
  await sleep(firstSampleMs, undefined, { signal });
  let before = await takeSample(replication, signal);
  for (let ms = firstCheckMs - performance.now(); ; ms = everyMs) {
    await sleep(Math.min(Math.max(0, ms), 2 ** 31 - 1), undefined, { signal });
    const after = await takeSample(replication, signal);
    if (!isAdvancing([before, after], { quorum: replication.quorum, minBytesPerMs })) return;
    before = after;
  }
}

/** Whether a quorum lacked the content at first, and a quorum has it now or is fetching it at the minimum rate. */
export function isAdvancing(
  [before, after]: readonly [Sample, Sample],
  { quorum, minBytesPerMs }: { readonly quorum: number; readonly minBytesPerMs: number },
): boolean {
  const minBytes = Math.max(1, minBytesPerMs * (after.atMs - before.atMs));
  const advancing = after.reports.filter(
    (report, i) =>
      report !== undefined &&
      (report.isComplete || report.storedBytes - (before.reports[i]?.storedBytes ?? 0) >= minBytes),
  );
  const completeBefore = before.reports.filter((report) => report?.isComplete === true);
  return advancing.length >= quorum && completeBefore.length < quorum;
}

async function takeSample(
  { id, totalBytes, writers }: Replication,
  signal: AbortSignal,
): Promise<Sample> {
  const reports = writers.map(async (writer) => {
    const options = { timeoutMs, signal };
    const report = await call(writer, storedContentEndpoint, { id }, options).catch(
      () => undefined,
    );
    return report && { ...report, storedBytes: Math.min(report.storedBytes, totalBytes) };
  });
  return { atMs: performance.now(), reports: await Promise.all(reports) };
}
