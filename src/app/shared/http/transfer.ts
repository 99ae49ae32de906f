import { CodedError, type Digest, limits } from "../../../core/base/index.ts";
import { type Answer, exchange } from "./exchange.ts";
import { type Pace, steadily } from "./steady.ts";

/** A server answered with an error, or not with what was requested. */
export class ServerError extends Error {
  override readonly name = "ServerError";
  readonly status: number;
  readonly code: string;
  readonly url: string;
  // biome-ignore lint/complexity/useMaxParams: an error has these four facts
  constructor(url: string, status: number, code: string, detail: string) {
    super(`${url}: ${detail}`);
    this.url = url;
    this.status = status;
    this.code = code;
  }
}

/** Milliseconds without a byte after which a request is given up. */
export const stallMs = 15_000;

type Body = Uint8Array | string | AsyncIterable<Uint8Array>;

/** Decides whether the server of a URL may be in a private network. */
export type Reach = (url: string) => boolean;

/** How to ask, and how long to wait. */
export interface Ask {
  readonly method?: "GET" | "POST" | "PUT" | "HEAD";
  readonly headers?: Record<string, string>;
  readonly body?: Body;
  /** Milliseconds to wait for the headers, and between two pieces of the body. 0 waits for ever. */
  readonly timeoutMs?: number;
  /** Milliseconds until the whole answer must have arrived. Default: twice the patience. {@link ask} ignores it. */
  readonly deadlineMs?: number;
  /** Ends an answer that drips long before its deadline. {@link ask} ignores it. */
  readonly pace?: Pace | undefined;
  readonly signal?: AbortSignal;
  /** Default: every server may be in a private network. Needed where strangers choose URLs. */
  readonly reach?: Reach | undefined;
}

/** Performs one HTTP exchange. Throws {@link ServerError} with the server's message if the status is not `2xx`. */
export async function ask(url: string, options: Ask = {}): Promise<Answer> {
  const response = await exchange(url, {
    method: options.method ?? "GET",
    headers: options.headers ?? {},
    body: options.body,
    timeoutMs: options.timeoutMs ?? stallMs,
    signal: options.signal,
    mayBeInside: options.reach?.(url) ?? true,
  });
  if (response.statusCode >= 200 && response.statusCode < 300) return response;
  const text = await textOf(response, url, 2 * (options.timeoutMs || stallMs));
  const { code, message } = errorOf(text);
  throw new ServerError(url, response.statusCode, code, message ?? `HTTP ${response.statusCode}`);
}

/** Reads the text of an error. If it stalls or takes longer than `ms`, it has none: a server could drip it for days. */
async function textOf({ body }: Answer, url: string, ms: number): Promise<string> {
  let isLate = false;
  const timer = setTimeout(() => {
    isLate = true;
    body.destroy();
  }, ms);
  try {
    return (await readAll(body, limits.requestBytesMax, url)).toString();
  } catch (error) {
    if (isLate || (error instanceof CodedError && error.code === "SILENT")) return "";
    throw error;
  } finally {
    clearTimeout(timer);
  }
}

function errorOf(text: string): { readonly code: string; readonly message: string | undefined } {
  const { code, message } = fieldsOf(text) ?? {};
  return {
    code: typeof code === "string" && /^[A-Z][A-Z0-9_]{0,63}$/.test(code) ? code : "HTTP",
    message: typeof message === "string" ? beginningOf(message) : undefined,
  };
}

/** Returns a copy, because a slice would keep the whole message in memory for as long as somebody keeps the error. */
function beginningOf(message: string): string {
  return Buffer.from(message).toString("utf8", 0, limits.errorMessageBytesMax);
}

/** Reads a body of at most `max` bytes. Throws as soon as it is longer. */
export async function readAll(
  body: AsyncIterable<Uint8Array>,
  max: number,
  url: string,
): Promise<Buffer> {
  return Buffer.concat(await piecesOf(body, max, url));
}

async function piecesOf(
  body: AsyncIterable<Uint8Array>,
  max: number,
  url: string,
): Promise<readonly Uint8Array[]> {
  const pieces: Uint8Array[] = [];
  let length = 0;
  for await (const piece of body) {
    length += piece.length;
    if (length > max)
      throw new ServerError(url, 200, "TOO_LONG", `the answer is longer than ${max} bytes`);
    pieces.push(piece);
  }
  return pieces;
}

/** Requests a document of at most `max` bytes. The deadline covers the whole answer, however slowly it arrives. */
export async function askBytes(url: string, max: number, options: Ask = {}): Promise<Buffer> {
  return Buffer.concat(await askPieces(url, max, options));
}

/** Like {@link askBytes}, but returns the pieces as they arrived: joining a long answer costs as much as hashing it. */
export async function askPieces(
  url: string,
  max: number,
  options: Ask = {},
): Promise<readonly Uint8Array[]> {
  const stop = stopWithin(options.deadlineMs ?? 2 * (options.timeoutMs ?? stallMs), options.signal);
  try {
    const { body } = await ask(url, { ...options, signal: stop.signal });
    return await piecesOf(paced(body, options), max, url);
  } catch (error) {
    throw stop.causeOf(error);
  } finally {
    stop.end();
  }
}

/** Like {@link stopWith}, and aborts with TOO_SLOW after `ms` milliseconds. */
function stopWithin(
  ms: number,
  signal: AbortSignal | undefined,
): { readonly signal: AbortSignal; causeOf(error: unknown): unknown; end(): void } {
  const stop = stopWith(signal);
  const timer = setTimeout(
    () => stop.abort(new CodedError("TOO_SLOW", `no complete answer within ${ms} ms`)),
    ms,
  );
  return {
    signal: stop.signal,
    // An aborted request says only that it was aborted.
    causeOf: (error) => (stop.signal.reason instanceof CodedError ? stop.signal.reason : error),
    end: () => {
      clearTimeout(timer);
      stop.end();
    },
  };
}

function paced(body: AsyncIterable<Uint8Array>, { pace }: Ask): AsyncIterable<Uint8Array> {
  return pace === undefined ? body : steadily(body, pace);
}

/**
 * Returns a signal that also aborts with another one. `AbortSignal.any` with a time-out signal is no alternative:
 * nothing references that signal, and after a garbage collection it never fires (Node 20).
 */
export function stopWith(signal: AbortSignal | undefined): {
  readonly signal: AbortSignal;
  abort(reason?: unknown): void;
  /** Stops listening to the other signal. */
  end(): void;
} {
  const own = new AbortController();
  const abort = (): void => own.abort(signal?.reason);
  if (signal?.aborted === true) abort();
  signal?.addEventListener("abort", abort, { once: true });
  return {
    signal: own.signal,
    abort: (reason) => own.abort(reason),
    end: () => signal?.removeEventListener("abort", abort),
  };
}

/** A JSON object from another host. Each field may be missing, or of any type. */
export type Fields = Readonly<Record<string, unknown>>;

function isFields(value: unknown): value is Fields {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Parses a JSON object. Returns `undefined` for anything else. */
function fieldsOf(text: string): Fields | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return isFields(value) ? value : undefined;
  } catch {
    return undefined;
  }
}

/** Returns the objects among the first `most` items of a list; none if the value is not a list. */
export function rowsOf(value: unknown, most: number): readonly Fields[] {
  return Array.isArray(value) ? value.slice(0, most).filter(isFields) : [];
}

/** Whether a value is a natural number that a double can hold exactly. */
export function isNatural(value: unknown): value is number {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
}

/** Requests a JSON object. Throws ServerError, also if the answer is anything else. */
export async function askFields(url: string, options: Ask = {}): Promise<Fields> {
  const bytes = await askBytes(url, 4 * limits.requestBytesMax, options);
  const fields = fieldsOf(bytes.toString());
  if (fields !== undefined) return fields;
  throw new ServerError(url, 200, "NOT_JSON", "the answer is not a JSON object");
}

/** Like {@link askFields}, but takes the types of the fields on trust. Only for commands that show an answer to people. */
export async function askJson<T>(url: string, options: Ask = {}): Promise<T> {
  return (await askFields(url, options)) as T;
}

/** One item of a bulk body: digest (32 bytes) · length u32 · bytes. */
export interface BulkItem {
  readonly digest: Digest;
  readonly bytes: Buffer;
}

/** Splits a byte stream into records: a header of fixed size, then `lengthOf(header)` bytes. */
async function* cut(
  body: AsyncIterable<Uint8Array>,
  form: {
    readonly headBytes: number;
    readonly max: number;
    readonly lengthOf: (head: Buffer) => number;
  },
): AsyncGenerator<{ readonly head: Buffer; readonly bytes: Buffer }> {
  let pending: Buffer[] = [];
  let length = 0;
  let needed = form.headBytes;
  for await (const piece of body) {
    pending.push(Buffer.from(piece.buffer, piece.byteOffset, piece.byteLength));
    length += piece.length;
    if (length < needed) continue;
    let buffer = Buffer.concat(pending);
    for (needed = form.headBytes; buffer.length >= needed; needed = form.headBytes) {
      const head = buffer.subarray(0, form.headBytes);
      const size = form.lengthOf(head);
      if (size > form.max)
        throw new CodedError("MALFORMED", `a record of ${size} bytes, more than ${form.max}`);
      needed += size;
      if (buffer.length < needed) break;
      yield { head, bytes: buffer.subarray(form.headBytes, needed) };
      buffer = buffer.subarray(needed);
    }
    pending = [buffer];
    length = buffer.length;
  }
  if (length > 0) throw new CodedError("MALFORMED", "the body ended inside a record");
}

/** Splits a bulk body into items. Throws if it is malformed, or if an item is longer than `itemMax`. */
export async function* readBulk(
  body: AsyncIterable<Uint8Array>,
  itemMax: number,
): AsyncGenerator<BulkItem> {
  const form = {
    headBytes: bulkHeadBytes,
    max: itemMax,
    lengthOf: (head: Buffer) => head.readUInt32BE(32),
  };
  for await (const { head, bytes } of cut(body, form)) {
    yield { digest: head.toString("hex", 0, 32) as Digest, bytes };
  }
}

/** Splits a body into length-prefixed frames (u32 big-endian). */
export async function* readFrames(
  body: AsyncIterable<Uint8Array>,
  frameMax: number,
): AsyncGenerator<Buffer> {
  const form = { headBytes: 4, max: frameMax, lengthOf: (head: Buffer) => head.readUInt32BE(0) };
  for await (const { bytes } of cut(body, form)) yield bytes;
}

/** Length of the header before each item of a bulk body. */
export const bulkHeadBytes = 36;

/** Returns the header of a bulk item. */
export function bulkHead(digest: Digest, length: number): Buffer {
  const head = Buffer.allocUnsafe(bulkHeadBytes);
  writeBulkHead(head, { digest, length });
  return head;
}

/** Writes a {@link bulkHead} into the first bytes of `room`. */
export function writeBulkHead(
  room: Buffer,
  { digest, length }: { readonly digest: Digest; readonly length: number },
): void {
  room.write(digest, 0, "hex");
  room.writeUInt32BE(length, 32);
}

/** Yields the distinct items in groups of at most `count`. */
export function* groupsOf<T>(items: Iterable<T>, count: number): Generator<ReadonlySet<T>> {
  const seen = new Set<T>();
  let group = new Set<T>();
  for (const item of items) {
    if (seen.has(item)) continue;
    seen.add(item);
    if (group.add(item).size < count) continue;
    yield group;
    group = new Set();
  }
  if (group.size > 0) yield group;
}

/**
 * Requests many small items by digest from one server, up to 32 MiB. The server sends those that it has, each once,
 * within `deadlineMs`. The caller must verify the bytes. An item that was not requested is an error but no lie: it
 * proves nothing.
 */
// biome-ignore lint/complexity/useMaxParams: a question has these three facts, and its time
export async function* askBulk(
  base: string,
  kind: "blobs" | "nodes",
  digests: ReadonlySet<Digest>,
  options: Pick<Ask, "timeoutMs" | "deadlineMs" | "pace" | "signal" | "reach"> = {},
): AsyncGenerator<BulkItem> {
  const { timeoutMs = stallMs, deadlineMs = 8 * stallMs, reach } = options;
  const url = `${base}/.smalti/v1/${kind}`;
  const stop = stopWithin(deadlineMs, options.signal);
  try {
    const { body } = await ask(url, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ digests: [...digests] }),
      ...{ timeoutMs, reach },
      signal: stop.signal,
    });
    yield* askedOnly(
      readBulk(
        paced(body, options),
        kind === "blobs" ? limits.packedBlobBytesMax : limits.requestBytesMax,
      ),
      { url, digests },
    );
  } catch (error) {
    throw stop.causeOf(error);
  } finally {
    stop.end();
  }
}

/** Passes on items that were requested, each once. */
async function* askedOnly(
  items: AsyncIterable<BulkItem>,
  { url, digests }: { readonly url: string; readonly digests: ReadonlySet<Digest> },
): AsyncGenerator<BulkItem> {
  const owed = new Set(digests);
  for await (const item of items) {
    if (!owed.delete(item.digest))
      throw new ServerError(
        url,
        200,
        "UNEXPECTED_ANSWER",
        "the server sent an item that was not requested",
      );
    yield item;
  }
}
