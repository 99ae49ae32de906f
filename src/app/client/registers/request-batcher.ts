import { CodedError, limits } from "../../../core/base/index.ts";
import {
  bytes as bytesOf,
  encode,
  fields,
  list,
  read,
  type Shape,
  text,
} from "../../../core/codec/index.ts";

/** Concurrent HTTP exchanges with one server. Requests that arrive meanwhile are sent as one batch afterwards. */
const exchangesMax = 1;

interface PendingRequest {
  readonly request: Uint8Array;
  readonly signal: AbortSignal;
  readonly resolve: (response: Uint8Array) => void;
  readonly reject: (error: unknown) => void;
}

/** One response of a batch: its bytes, or a fault. */
type BatchItem = Uint8Array | { readonly code: string; readonly message: string };

const batchItemShape: Shape<BatchItem> = (value, what) => {
  if (value instanceof Uint8Array) return value;
  const [code, message] = fields(2)(value, what);
  return { code: text(64)(code, what), message: text(limits.requestBytesMax)(message, what) };
};

/** Encodes a server's responses to a batch, in the order of the requests. */
export function encodeResponses(items: readonly BatchItem[]): Uint8Array {
  return encode(
    items.map((item) => (item instanceof Uint8Array ? item : [item.code, item.message])),
  );
}

/** Decodes a batch of requests. Error codes: MALFORMED_*. */
export function decodeRequests(wire: Uint8Array): ReturnType<typeof read<readonly Uint8Array[]>> {
  return read(
    wire,
    list(bytesOf(limits.registerResponseBytesMax), limits.registersAtOnce),
    "requests",
  );
}

/** Sends requests to one server: one at a time under low load, in batches under high load. */
export class RequestBatcher {
  readonly #post: (body: Uint8Array, isBatch: boolean) => Promise<Uint8Array>;
  /**
   * Bound: this process's pending requests to one writer. Each is removed when it is sent, times out, or is cancelled
   * because a quorum has responded.
   */
  #queue: PendingRequest[] = [];
  #running = 0;

  constructor(post: (body: Uint8Array, isBatch: boolean) => Promise<Uint8Array>) {
    this.#post = post;
  }

  send(request: Uint8Array, signal: AbortSignal): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      const onAbort = (): void => reject(new CodedError("ABORTED", "the request was cancelled"));
      const removeListener = (): void => signal.removeEventListener("abort", onAbort);
      signal.addEventListener("abort", onAbort, { once: true });
      this.#queue.push({
        request,
        signal,
        resolve: (response) => {
          removeListener();
          resolve(response);
        },
        reject: (error) => {
          removeListener();
          reject(error);
        },
      });
      // Requests made in the same iteration of the event loop form one batch.
      if (this.#queue.length === 1) setImmediate(() => this.#flush());
    });
  }

  #flush(): void {
    this.#queue = this.#queue.filter(({ signal }) => !signal.aborted);
    if (this.#queue.length === 0 || this.#running >= exchangesMax) return;
    const batch = this.#queue.splice(0, limits.registersAtOnce);
    this.#running++;
    void this.#exchange(batch).finally(() => {
      this.#running--;
      this.#flush();
    });
  }

  async #exchange(batch: readonly PendingRequest[]): Promise<void> {
    try {
      const [only] = batch;
      if (batch.length === 1 && only !== undefined)
        return only.resolve(await this.#post(only.request, false));
      const response = await this.#post(encode(batch.map(({ request }) => request)), true);
      const items = read(response, list(batchItemShape, batch.length), "answers");
      for (const [i, { resolve, reject }] of batch.entries()) {
        const item = items.ok ? items.value[i] : undefined;
        if (item instanceof Uint8Array) resolve(item);
        else reject(toError(item));
      }
    } catch (error) {
      for (const { reject } of batch) reject(error);
    }
  }
}

/** Returns the error that the request would have got if it had been sent alone. */
function toError(fault: { readonly code: string; readonly message: string } | undefined): Error {
  const { code, message } = fault ?? {
    code: "MALFORMED",
    message: "the server's response is malformed",
  };
  return Object.assign(new CodedError(code, message), { status: 409 });
}
