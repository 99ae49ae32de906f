import { limits } from "../base/index.ts";

/** How far a header's time may be ahead of the clocks, and how far behind them besides the round's timeout. */
const toleranceMs = { ahead: 1000, behind: 5000 };

/** How far a leader moves its time back. It is within the tolerance, in case the earlier clocks are the wrong ones. */
const earlierMsMax = 3000;

/** An interval of time, POSIX milliseconds. */
export interface ClockRange {
  readonly low: number;
  readonly high: number;
}

/**
 * The clocks of the writers, without the f lowest and the f highest. `offsetsMs` says how far each linked peer is ahead
 * of this host. The range lies within the honest clocks, and contains their median on every host. So the writer with the
 * median clock can always propose. Time never goes back, so the range ends soon after this host's own clock: otherwise one
 * wrong clock and f liars could move it years ahead.
 */
export function clockRange(wallMs: number, offsetsMs: readonly number[], f: number): ClockRange {
  const sorted = [0, ...offsetsMs].sort((a, b) => a - b);
  // Among so few clocks, only the own one is known to be honest.
  if (sorted.length <= 2 * f) return { low: wallMs, high: wallMs };
  const clockOf = (offsetMs = 0): number => wallMs + Math.min(offsetMs, limits.clockAheadMs);
  return { low: clockOf(sorted[f]), high: clockOf(sorted.at(-1 - f)) };
}

/**
 * The time of a new header: the leader's clock, moved into the range. It never goes back. A faulty writer can make the
 * range end later here than on other hosts, but none ends before this one begins. So the time keeps close to that.
 */
export function proposedTime(wallMs: number, lastMs: number, { low, high }: ClockRange): number {
  const ownMs = Math.min(high, Math.max(low, wallMs));
  const earlierMs = Math.max(low + toleranceMs.ahead / 2, ownMs - earlierMsMax);
  return Math.max(lastMs, Math.floor(Math.min(ownMs, earlierMs)));
}

/** Whether a writer that has the requests of a new header now can vouch for its time. */
export function isTimely(
  tsMs: number,
  { low, high }: ClockRange,
  { lastMs, timeoutMs }: { readonly lastMs: number; readonly timeoutMs: number },
): boolean {
  const latestMs = Math.max(lastMs, high + toleranceMs.ahead);
  return tsMs <= latestMs && tsMs >= low - toleranceMs.behind - timeoutMs;
}
