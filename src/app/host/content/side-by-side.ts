import { setMaxListeners } from "node:events";
import { CodedError } from "../../../core/base/index.ts";
import { stopWith } from "../../shared/http/index.ts";

/** A transfer may take `times` as long as the fastest one would for its bytes, and `leadMs` milliseconds more. */
const allowed = { times: 8, leadMs: 3000 };

/** A transfer from one source. */
export interface Transfer {
  /** What it brings, in bytes; more than 0. */
  readonly weight: number;
  /** Whether it is never aborted for being slower than others. */
  readonly isSpared: boolean;
  /** Returns whether the source delivered. It must end soon after `signal` aborts. */
  run(signal: AbortSignal): Promise<boolean>;
}

/**
 * Runs transfers at once, and aborts those that are far slower than one that has succeeded. That one shows that the own
 * line is not the cause. Without it, a source could hold the others up by sending just fast enough.
 */
export async function sideBySide(
  transfers: readonly Transfer[],
  signal: AbortSignal | undefined,
): Promise<void> {
  const startedMs = performance.now();
  const all = transfers.map((transfer) => ({ ...transfer, stop: stopWith(signal) }));
  const timers: NodeJS.Timeout[] = [];
  const limitBy = (done: Transfer): void => {
    const tookMs = performance.now() - startedMs;
    for (const { weight, stop } of all.filter(({ isSpared }) => !isSpared)) {
      // Less to send takes no less time: a part of it is the way there and back.
      const dueMs = allowed.leadMs + allowed.times * tookMs * Math.max(1, weight / done.weight);
      const cut = (): void => stop.abort(new CodedError("ABORTED", "other sources are far faster"));
      timers.push(setTimeout(cut, Math.min(dueMs - tookMs, 2 ** 31 - 1)));
    }
  };
  const running = all.map(async (one) => {
    setMaxListeners(0, one.stop.signal);
    if (await one.run(one.stop.signal)) limitBy(one);
  });
  try {
    await Promise.all(running);
  } finally {
    // After an error, the others still run.
    for (const { stop } of all) stop.abort();
    await Promise.allSettled(running);
    for (const { stop } of all) stop.end();
    for (const timer of timers) clearTimeout(timer);
  }
}
