import type { IncomingMessage } from "node:http";
import { finished } from "node:stream";

/** Smaller pieces may belong to Node's buffer pool, and are not worth freeing. */
const freeBytesMin = 32 * 1024;

/**
 * Frees the memory of a piece of an HTTP body immediately. The piece is empty afterwards. Node allocates a buffer for
 * each piece, and V8 would run a full garbage collection whenever 64 MiB of them have piled up.
 */
export function freeBuffer({ buffer, byteLength }: Uint8Array): void {
  if (byteLength < freeBytesMin || byteLength !== buffer.byteLength) return;
  if (buffer instanceof ArrayBuffer && !buffer.detached) buffer.transfer(0);
}

/** Yields the pieces of a body as borrowed buffers: each is valid only until the next one is requested. */
export async function* borrowPieces(body: IncomingMessage): AsyncGenerator<Uint8Array> {
  for await (const piece of body) {
    yield piece;
    freeBuffer(piece);
  }
}

/** Iterates over a body as its pieces arrived. Node's iterator joins those that wait, and leaves them as garbage. */
export async function* unjoinedPieces(body: IncomingMessage): AsyncGenerator<Buffer, undefined> {
  const waiting: Buffer[] = [];
  let end: { readonly error: unknown } | undefined;
  let wake = (): void => undefined;
  body.on("data", (piece: Buffer) => {
    if (waiting.push(piece) > 1) body.pause();
    wake();
  });
  finished(body, (error) => {
    end = { error };
    wake();
  });
  try {
    while (end === undefined || waiting.length > 0) {
      const piece = waiting.shift();
      if (piece !== undefined) yield piece;
      else
        await new Promise<void>((resolve) => {
          wake = resolve;
          body.resume();
        });
    }
    if (end.error) throw end.error;
  } finally {
    body.destroy();
  }
}
