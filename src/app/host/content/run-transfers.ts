import { CodedError } from "../../../core/base/index.ts";
import { linkedAbort, setTransferTimeout } from "../../shared/http/index.ts";

/** A transfer may take `times` as long as the fastest one would need for its bytes, plus `leadMs` milliseconds. */
const tolerance = { times: 8, leadMs: 3000 };

/** A transfer from one source. */
export interface Transfer {
  /** The bytes that it fetches; more than 0. */
  readonly weight: number;
  /** If true, it is never aborted for being slower than others. */
  readonly isExempt: boolean;
  /** Returns whether the source delivered. It must end soon after `signal` aborts. */
  run(signal: AbortSignal): Promise<boolean>;
}

/**
 * Runs transfers concurrently, and aborts those that are far slower than one that has succeeded, which shows that our
 * own link is not the cause. Otherwise a source could delay the round by sending just above the minimum rate.
 */
export async function runTransfers(
  transfers: readonly Transfer[],
  signal: AbortSignal | undefined,
): Promise<void> {
  const startedMs = performance.now();
  const abortable = transfers.map((transfer) => ({ ...transfer, stop: linkedAbort(signal) }));
  const timers: (() => void)[] = [];
  const setDeadlines = (finished: Transfer): void => {
    const elapsedMs = performance.now() - startedMs;
    for (const { weight, stop } of abortable.filter(({ isExempt }) => !isExempt)) {
      // A smaller transfer gets no less time, because a part of that time is the round trip.
      const deadlineMs =
        tolerance.leadMs + tolerance.times * elapsedMs * Math.max(1, weight / finished.weight);
      const abort = (): void =>
        stop.abort(new CodedError("ABORTED", "transfer aborted: other sources are much faster"));
      timers.push(setTransferTimeout(abort, Math.min(deadlineMs - elapsedMs, 2 ** 31 - 1)));
    }
  };
  const running = abortable.map(async (transfer) => {
    if (await transfer.run(transfer.stop.signal)) setDeadlines(transfer);
  });
  try {
    await Promise.all(running);
  } finally {
    // After an error, the others still run.
    for (const { stop } of abortable) stop.abort();
    await Promise.allSettled(running);
    for (const { stop } of abortable) stop.end();
    for (const cancel of timers) cancel();
  }
}
