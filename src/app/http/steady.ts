import { CodedError } from "../../core/base/index.ts";

/** Minimum transfer rate (64 kB/s). A slower server is replaced. */
export const leastBytesPerMs = 64;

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
