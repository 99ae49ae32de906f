import type { IncomingMessage, ServerResponse } from "node:http";
import { limits } from "../../../../core/base/index.ts";
import { ConnectionBudget } from "./connection-budget.ts";

/** The memory of Node's objects, besides the text or bytes in them. */
const overheadBytes = { request: 3072, field: 64, chunk: 512 };
/** Empty blobs take this many times their bytes in a batch. */
const batchGrowthMax = 8;
const streamedType = /^application\/vnd\.smalti\.stream\s*(;|$)/i;

function weightOf(fields: readonly string[]): number {
  return fields.reduce((sum, { length }) => sum + length + overheadBytes.field, 0);
}

/** Bounds the memory of requests by closing connections, because Node's parser undoes any pause. */
export class RequestMemory {
  readonly #unread = new ConnectionBudget(limits.httpRequestMemoryBytesMax);
  /** What handlers have read of streams, and may not have stored yet. */
  readonly #batched = new ConnectionBudget(limits.httpStreamMemoryBytesMax);

  /** Charges a request and what arrives of its body, until its response ends. */
  meter(request: IncomingMessage, response: ServerResponse): void {
    const { socket, url = "", rawHeaders, headers, push } = request;
    const headBytes = overheadBytes.request + url.length + weightOf(rawHeaders);
    // A handler consumes a stream as it arrives. The framework keeps any other body whole.
    const isStreamed = streamedType.test(headers["content-type"] ?? "");
    const chargeFor = this.#unread.account(socket);
    const chargeBatch = isStreamed ? this.#batched.account(socket) : undefined;
    let [bodyBytes, unreadBytes, batchBytes] = [0, 0, 0];
    request.push = (chunk: Buffer | null): boolean => {
      const length = chunk?.length ?? weightOf(request.rawTrailers);
      if (isStreamed && request.readableLength < unreadBytes)
        bodyBytes = Math.ceil((bodyBytes * request.readableLength) / unreadBytes);
      unreadBytes = request.readableLength + length;
      bodyBytes += length + overheadBytes.chunk;
      chargeFor(headBytes + bodyBytes);
      batchBytes = Math.min(limits.uploadBatchBytes, batchBytes + batchGrowthMax * length);
      chargeBatch?.(batchBytes);
      return push.call(request, chunk);
    };
    response.once("close", () => {
      request.push = push;
      chargeFor(0);
      chargeBatch?.(0);
    });
    chargeFor(headBytes);
  }
}
