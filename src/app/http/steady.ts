import { CodedError } from "../../core/base/index.ts";

/** Minimum transfer rate (64 kB/s). A slower server is replaced. */
export const leastBytesPerMs = 64;

/**
 * Passes on a body. Throws TOO_SLOW as soon as its server is more than `leadMs` milliseconds behind one that sends `pace`
 * bytes per millisecond. The time that the reader takes does not count.
 */
export async function* steadily(
  body: AsyncIterable<Uint8Array>,
  {
    leadMs,
    pace = leastBytesPerMs,
  }: { readonly leadMs: number; readonly pace?: number | undefined },
): AsyncGenerator<Uint8Array> {
  let [bytes, waitedMs, askedMs] = [0, 0, performance.now()];
  for await (const piece of body) {
    bytes += piece.length;
    waitedMs += performance.now() - askedMs;
    if (waitedMs > leadMs + bytes / pace)
      throw new CodedError("TOO_SLOW", `only ${bytes} bytes within ${Math.round(waitedMs)} ms`);
    yield piece;
    askedMs = performance.now();
  }
}
