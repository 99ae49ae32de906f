import { setTimeout as sleep } from "node:timers/promises";
import type { Digest } from "../../../core/base/index.ts";
import { call, type StoredContent, storedContentEndpoint } from "../../shared/api/index.ts";
import { linkedAbort } from "../../shared/http/index.ts";

/** Each writer is polled after `firstMs`, then ever more rarely. Most updates are published before. Milliseconds. */
const polling = { firstMs: 1000, growth: 1.1, longestMs: 10_000, timeoutMs: 5000 };

/** An ordered update whose content the writers are fetching. */
export interface Replication {
  readonly id: Digest;
  /** Size of its change list and all its blobs. No writer can claim more. */
  readonly totalBytes: number;
  readonly writers: readonly string[];
  /** How many writers must have the content. */
  readonly quorum: number;
}

/**
 * Resolves once a quorum of writers has the content of an update, or `signal` aborts. `onProgress` gets the further
 * bytes that a quorum has stored, so faulty writers can neither feign progress nor hide it. Writers before 0.3.0 report
 * nothing.
 */
export async function untilReplicated(
  { id, totalBytes, writers, quorum }: Replication,
  onProgress: (bytes: number) => void,
  parent: AbortSignal,
): Promise<void> {
  const { signal, abort, end } = linkedAbort(parent);
  /** Infinite for a writer that has everything. */
  const stored = writers.map(() => 0);
  let reached = 0;
  const onReport = (index: number, { isComplete, storedBytes }: StoredContent): void => {
    stored[index] = isComplete ? Number.POSITIVE_INFINITY : storedBytes;
    const byQuorum = stored.toSorted((a, b) => (a < b ? 1 : -1))[quorum - 1] ?? 0;
    const bytes = Math.max(reached, Math.min(totalBytes, byQuorum));
    if (bytes > reached) onProgress(bytes - reached);
    reached = bytes;
    if (byQuorum === Number.POSITIVE_INFINITY) abort();
  };
  const poll = async (writer: string, index: number): Promise<never> => {
    for (let ms = polling.firstMs; ; ms = Math.min(polling.longestMs, polling.growth * ms)) {
      await sleep(ms, undefined, { signal });
      const options = { timeoutMs: polling.timeoutMs, signal };
      const report = await call(writer, storedContentEndpoint, { id }, options).catch(
        () => undefined,
      );
      if (report !== undefined) onReport(index, report);
    }
  };
  await Promise.allSettled(writers.map(poll));
  end();
}
