import { CodedError, limits } from "../../core/base/index.ts";

/** A mirror must send this many bytes within this time. */
const minimum = { bytes: 16_384, ms: 30_000 };

/** Safari cannot read a response into a given buffer. Its reader ignores the argument, and allocates. */
function readerOf(body: ReadableStream): ReadableStreamBYOBReader {
  try {
    return body.getReader({ mode: "byob" });
  } catch {
    return body.getReader() as ReadableStreamBYOBReader;
  }
}

/** Cuts a body into chunks; the last may be shorter. They share one buffer, so that a large file leaves no garbage. */
async function* chunksOf(
  body: ReadableStream,
  count: (bytes: number) => void,
): AsyncGenerator<Uint8Array<ArrayBuffer>> {
  const reader = readerOf(body);
  const chunk = new Uint8Array(limits.blobChunkBytes);
  let filled = 0;
  let next = await reader.read(new Uint8Array(chunk.length));
  for (; !next.done; next = await reader.read(new Uint8Array(next.value.buffer)))
    for (let at = 0; at < next.value.length;) {
      const piece = next.value.subarray(at, at + chunk.length - filled);
      chunk.set(piece, filled);
      count(piece.length);
      at += piece.length;
      filled = (filled + piece.length) % chunk.length;
      if (filled === 0) yield chunk;
    }
  if (filled > 0) yield chunk.subarray(0, filled);
}

/** Yields the unverified chunks of a URL from the chunk at `offset` on. Each is valid until the next is requested. */
export async function* fetchChunks(
  url: string,
  offset = 0,
  signal?: AbortSignal,
  count?: (bytes: number) => void,
): AsyncGenerator<Uint8Array<ArrayBuffer>> {
  const stop = new AbortController();
  const abort = (): void => stop.abort(new CodedError("SILENT", "is too slow"));
  let timer: ReturnType<typeof setTimeout> | undefined;
  let owed = 0;
  const onBytes = (bytes: number): void => {
    owed -= bytes;
    if (owed > 0) return;
    owed = minimum.bytes;
    clearTimeout(timer);
    timer = setTimeout(abort, minimum.ms);
  };
  onBytes(0);
  signal?.addEventListener("abort", abort, { signal: stop.signal });
  try {
    const { body, ok, status } = await fetch(url, {
      cache: "no-store",
      headers: offset > 0 ? { range: `bytes=${offset}-` } : {},
      signal: stop.signal,
    });
    if (!ok || !body) throw new CodedError("UNEXPECTED_ANSWER", `responded with status ${status}`);
    let at = status === 206 ? offset : 0;
    const counted = (bytes: number): void => {
      onBytes(bytes);
      if (at >= offset) count?.(bytes);
    };
    for await (const chunk of chunksOf(body, counted)) {
      clearTimeout(timer);
      if (at >= offset) yield chunk;
      at += chunk.length;
      onBytes(owed);
    }
  } finally {
    clearTimeout(timer);
    stop.abort();
  }
}

/** Fetches a text of bounded length. */
export async function fetchText(url: string, lengthMax: number): Promise<string> {
  const decoder = new TextDecoder();
  let text = "";
  for await (const chunk of fetchChunks(url)) {
    text += decoder.decode(chunk, { stream: true });
    if (text.length > lengthMax) throw new CodedError("TOO_LONG", "sent too much");
  }
  return text;
}
