import { CodedError } from "../../../core/base/index.ts";

/** Minimum transfer rate (64 kB/s). A slower server is replaced. */
export const leastBytesPerMs = 64;

/**
 * A source that lags is left after a moment, to try another one. Once so many `sources` have lagged, the own line is
 * probably the cause, and sources get their time for `ms` milliseconds.
 */
export const slowLine = { sources: 2, ms: 600_000 } as const;

/** Whether bytes came, but too few. Silence is another fault. */
export function isTooSlow(error: unknown): boolean {
  const { code, cause } = error as { code?: unknown; cause?: { code?: unknown } };
  return code === "TOO_SLOW" || cause?.code === "TOO_SLOW";
}

/** The slowest transfer that is waited for. */
export interface Pace {
  readonly bytesPerMs: number;
  /** By how many milliseconds a server may lag behind that rate. */
  readonly lagMs: number;
}

/**
 * Passes on a body. Throws TOO_SLOW as soon as its server has fallen behind the pace. The time that the reader takes does
 * not count.
 */
export async function* steadily(
  body: AsyncIterable<Uint8Array>,
  { bytesPerMs, lagMs }: Pace,
): AsyncGenerator<Uint8Array> {
  let [bytes, waitedMs, askedMs] = [0, 0, performance.now()];
  for await (const piece of body) {
    bytes += piece.length;
    waitedMs += performance.now() - askedMs;
    if (waitedMs > lagMs + bytes / bytesPerMs)
      throw new CodedError("TOO_SLOW", `only ${bytes} bytes within ${Math.round(waitedMs)} ms`);
    yield piece;
    askedMs = performance.now();
  }
}
