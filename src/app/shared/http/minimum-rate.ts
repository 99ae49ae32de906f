import { CodedError } from "../../../core/base/index.ts";
import { transferClock } from "./bandwidth.ts";

/** 64 kB/s. A slower server is compared with another one at once. */
export const minBytesPerMs = 64;

/** Below this rate, a transfer fails even if no other server is faster. */
export const lowestRate: MinimumRate = { bytesPerMs: 1, lagMs: 15_000 };

/** The limits of a response that may take any time, as long as it does not trickle. */
export const longResponse = { deadlineMs: 2 ** 31 - 1, minimumRate: lowestRate } as const;

/** Whether a transfer failed because data arrived too slowly. An idle timeout has another code. */
export function isTooSlow(error: unknown): boolean {
  const { code, cause } = error as { code?: unknown; cause?: { code?: unknown } };
  return code === "TOO_SLOW" || cause?.code === "TOO_SLOW";
}

/** The lowest acceptable transfer rate. */
export interface MinimumRate {
  readonly bytesPerMs: number;
  /** By how many milliseconds a server may lag behind that rate. */
  readonly lagMs: number;
}

/**
 * Passes a body through, and throws TOO_SLOW as soon as the server falls behind the minimum rate. Time spent in the
 * consumer or in our own rate limit does not count. `onProgress` receives the length of each piece.
 */
export async function* enforceMinimumRate(
  body: AsyncIterable<Uint8Array>,
  { bytesPerMs, lagMs }: MinimumRate,
  onProgress?: (bytes: number) => void,
): AsyncGenerator<Uint8Array> {
  const now = transferClock();
  let bytes = 0;
  let waitedMs = 0;
  let waitStartMs = now();
  for await (const piece of body) {
    bytes += piece.length;
    onProgress?.(piece.length);
    waitedMs += now() - waitStartMs;
    if (waitedMs > lagMs + bytes / bytesPerMs)
      throw new CodedError("TOO_SLOW", `only ${bytes} bytes within ${Math.round(waitedMs)} ms`);
    yield piece;
    waitStartMs = now();
  }
}
