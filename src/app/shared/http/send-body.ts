import type { ClientRequest } from "node:http";
import { currentBandwidth } from "./bandwidth.ts";
import type { Progress } from "./progress.ts";

/** The body of a request. */
export type Body = Uint8Array | string | AsyncIterable<Uint8Array>;

/**
 * The idle timeout and the progress see only whole writes. So a write doubles while it takes less than `quickMs`, and
 * halves once it takes more than `slowMs`. Bytes, and milliseconds.
 */
const writeSize = { min: 16 * 1024, max: 1024 * 1024, quickMs: 50, slowMs: 400 };

export function isStream(body: Body | undefined): body is AsyncIterable<Uint8Array> {
  return body !== undefined && typeof body !== "string" && !(body instanceof Uint8Array);
}

/**
 * Sends a body at the current rate limit, and ends the request. It pulls the next piece of a stream only once the
 * kernel has the last one, so the pieces may share a buffer.
 */
export async function sendBody(
  body: Body | undefined,
  outgoing: ClientRequest,
  progress: Progress | undefined,
): Promise<void> {
  const { outbound } = currentBandwidth();
  if (body === undefined) return void outgoing.end();
  if (isStream(body)) return writeAll(outbound.pace(body), outgoing, progress);
  const isMeasured = progress?.counts === "sent" && body.length > writeSize.min;
  if (outbound.bytesPerSecond === 0 && !isMeasured) return void outgoing.end(body);
  const bytes = typeof body === "string" ? Buffer.from(body) : body;
  outgoing.setHeader("content-length", bytes.length);
  return writeAll(outbound.pace([bytes]), outgoing, progress);
}

async function writeAll(
  pieces: AsyncIterable<Uint8Array>,
  outgoing: ClientRequest,
  progress: Progress | undefined,
): Promise<void> {
  let wake: () => void = () => undefined;
  outgoing.once("close", () => wake());
  let size = writeSize.min;
  const write = async (slice: Uint8Array): Promise<void> => {
    const startedMs = performance.now();
    const written = new Promise<void>((done) => {
      wake = done;
      outgoing.write(slice, () => done());
    });
    await (progress?.waitFor(written) ?? written);
    if (progress?.counts === "sent" && !outgoing.destroyed) progress.add(slice.length);
    size = nextWriteSize(size, performance.now() - startedMs);
  };
  for await (const piece of pieces) {
    for (let rest = piece; rest.length > 0 && !outgoing.destroyed;) {
      const slice = rest.subarray(0, size);
      await write(slice);
      rest = rest.subarray(slice.length);
    }
    if (outgoing.destroyed) return;
  }
  outgoing.end();
}

function nextWriteSize(size: number, tookMs: number): number {
  if (tookMs < writeSize.quickMs) return Math.min(writeSize.max, 2 * size);
  return tookMs > writeSize.slowMs ? Math.max(writeSize.min, size / 2) : size;
}
