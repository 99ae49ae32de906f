import type { IncomingMessage } from "node:http";
import { MessageChannel, type MessagePort } from "node:worker_threads";

/** Smaller pieces may be part of a pool, and are not worth it. */
const freedBytesLeast = 32 * 1024;
let closed: MessagePort | undefined;

/**
 * Frees the memory of a piece of an HTTP body at once. The piece is empty afterwards. Node makes a new buffer for each,
 * and V8 would collect its whole heap whenever 64 MiB of them have piled up.
 */
export function free({ buffer, byteLength }: Uint8Array): void {
  if (byteLength < freedBytesLeast || byteLength !== buffer.byteLength) return;
  if (closed === undefined) {
    closed = new MessageChannel().port1;
    closed.close();
  }
  // What is transferred to a closed port is dropped. Node 20 has no `ArrayBuffer.transfer`.
  if (buffer instanceof ArrayBuffer) closed.postMessage(undefined, [buffer]);
}

/** Yields the pieces of a body. Each is valid only until the next one is requested. */
export async function* lent(body: IncomingMessage): AsyncGenerator<Uint8Array> {
  for await (const piece of body) {
    yield piece;
    free(piece);
  }
}
