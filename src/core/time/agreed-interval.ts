import { assert } from "../base/index.ts";

/** A closed interval of time, milliseconds. */
export interface TimeInterval {
  readonly fromMs: number;
  readonly toMs: number;
}

/**
 * Returns an interval that contains the true value if at most `faults` of the given ones do not (Marzullo 1984). It
 * drops the bounds that this many faulty sources can have shifted. `undefined` if more of them must be wrong, or if
 * there are too few.
 */
export function agreedInterval(
  intervals: readonly TimeInterval[],
  faults: number,
): TimeInterval | undefined {
  if (intervals.length <= 2 * faults) return undefined;
  const ascending = (bounds: readonly number[]): readonly number[] =>
    [...bounds].sort((a, b) => a - b);
  const fromMs = ascending(intervals.map((interval) => interval.fromMs))[
    intervals.length - 1 - faults
  ];
  const toMs = ascending(intervals.map((interval) => interval.toMs))[faults];
  assert(fromMs !== undefined && toMs !== undefined, "there are more intervals than faults");
  return fromMs <= toMs ? { fromMs, toMs } : undefined;
}
