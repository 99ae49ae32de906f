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

/** Concurrent exchanges with one server. Requests that arrive meanwhile are sent together afterwards. */
const exchangesMax = 1;

interface Asked {
  readonly request: Uint8Array;
  readonly signal: AbortSignal;
  readonly resolve: (answer: Uint8Array) => void;
  readonly reject: (error: unknown) => void;
}

/** One of many answers: its bytes, or a fault. */
type Said = Uint8Array | { readonly code: string; readonly message: string };

const saidShape: Shape<Said> = (value, what) => {
  if (value instanceof Uint8Array) return value;
  const [code, message] = fields(2)(value, what);
  return { code: text(64)(code, what), message: text(limits.requestBytesMax)(message, what) };
};

/** Encodes a server's answers to many requests, in the order of the requests. */
export function encodeAnswers(all: readonly Said[]): Uint8Array {
  return encode(all.map((one) => (one instanceof Uint8Array ? one : [one.code, one.message])));
}

/** Decodes many requests that were sent together. Faults: MALFORMED_*. */
export function decodeRequests(wire: Uint8Array): ReturnType<typeof read<readonly Uint8Array[]>> {
  return read(
    wire,
    list(bytesOf(limits.registerAnswerBytesMax), limits.registersAtOnce),
    "requests",
  );
}

/** Sends requests to one server: one at a time under low load, many together under high load. */
export class Batches {
  readonly #post: (body: Uint8Array, isMany: boolean) => Promise<Uint8Array>;
  /**
   * Bound: this program's requests to one writer; each leaves with its answer, with its time-out, or once a quorum
   * answered without it.
   */
  #waiting: Asked[] = [];
  #running = 0;

  constructor(post: (body: Uint8Array, isMany: boolean) => Promise<Uint8Array>) {
    this.#post = post;
  }

  ask(request: Uint8Array, signal: AbortSignal): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      const callOff = (): void => reject(new CodedError("ABORTED", "the request was cancelled"));
      const settled = (): void => signal.removeEventListener("abort", callOff);
      signal.addEventListener("abort", callOff, { once: true });
      this.#waiting.push({
        request,
        signal,
        resolve: (answer) => {
          settled();
          resolve(answer);
        },
        reject: (error) => {
          settled();
          reject(error);
        },
      });
      // Requests of the same turn of the event loop are sent together.
      if (this.#waiting.length === 1) setImmediate(() => this.#more());
    });
  }

  #more(): void {
    this.#waiting = this.#waiting.filter(({ signal }) => !signal.aborted);
    if (this.#waiting.length === 0 || this.#running >= exchangesMax) return;
    const some = this.#waiting.splice(0, limits.registersAtOnce);
    this.#running++;
    void this.#exchange(some).finally(() => {
      this.#running--;
      this.#more();
    });
  }

  async #exchange(some: readonly Asked[]): Promise<void> {
    try {
      const [only] = some;
      if (some.length === 1 && only !== undefined)
        return only.resolve(await this.#post(only.request, false));
      const answer = await this.#post(encode(some.map(({ request }) => request)), true);
      const said = read(answer, list(saidShape, some.length), "answers");
      for (const [i, { resolve, reject }] of some.entries()) {
        const one = said.ok ? said.value[i] : undefined;
        if (one instanceof Uint8Array) resolve(one);
        else reject(refusalOf(one));
      }
    } catch (error) {
      for (const { reject } of some) reject(error);
    }
  }
}

/** Returns the error that the request would get if it was sent alone. */
function refusalOf(said: { readonly code: string; readonly message: string } | undefined): Error {
  const { code, message } = said ?? {
    code: "MALFORMED",
    message: "the server's answer cannot be read",
  };
  return Object.assign(new CodedError(code, message), { status: 409 });
}
