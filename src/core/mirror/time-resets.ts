// Order time goes back only when administrators reset it, with the first messages of an epoch. That batch gets a height
// of its own, and the writers vouch for its time as for any other. Whatever was dated later than that batch counts as
// done in it. So nothing becomes older than it really is, whichever time the administrators chose.

import { bigEndian, concatBytes, readBigEndian } from "../base/index.ts";
import { stateKeys } from "./keys.ts";

/** The height with which order time went back, and its time in POSIX milliseconds. */
export interface TimeReset {
  readonly height: number;
  readonly tsMs: number;
}

type Get = (key: string) => Uint8Array | undefined;

export function encodeTimeReset({ height, tsMs }: TimeReset): Uint8Array {
  return concatBytes([bigEndian(height, 6), bigEndian(tsMs, 6)]);
}

/** Reads what {@link encodeTimeReset} wrote. */
export function decodeTimeReset(value: Uint8Array): TimeReset {
  return { height: readBigEndian(value.subarray(0, 6)), tsMs: readBigEndian(value.subarray(6)) };
}

/** Returns the resets in a store, the oldest first. Bound: one per epoch that administrators ended with a reset. */
export function timeResets(get: Get): readonly TimeReset[] {
  const resets: TimeReset[] = [];
  for (;;) {
    const stored = get(stateKeys.timeReset(resets.length));
    if (stored === undefined) return resets;
    resets.push(decodeTimeReset(stored));
  }
}

/** Returns the time of something at a height, lowered to that of each later reset. It never falls as heights rise. */
export function correctedMs(resets: readonly TimeReset[], { height, tsMs }: TimeReset): number {
  return resets.reduce(
    (ms, reset) => (reset.height > height ? Math.min(ms, reset.tsMs) : ms),
    tsMs,
  );
}
