import type { AcceptedBatch } from "../../../core/consensus/index.ts";
import type { HostStore } from "../store/index.ts";
import type { Log, Metrics } from "../telemetry/index.ts";

/**
 * Reads batches from the write-ahead log that execution did not keep in memory. Returns none if they cannot be read;
 * execution then requests them again.
 */
export async function readBack(
  {
    store,
    metrics,
    log,
  }: { readonly store: HostStore; readonly metrics: Metrics; readonly log: Log },
  range: { readonly after: number; readonly until: number },
): Promise<readonly AcceptedBatch[]> {
  try {
    return await store.batches.batches(range.after, range.until);
  } catch (error) {
    metrics.dropped.inc({ code: "STORAGE_LOG_CORRUPT" });
    log.error(
      { reason: String(error) },
      "cannot read the batches to execute from the write-ahead log",
    );
    return [];
  }
}
