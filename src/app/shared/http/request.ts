import { setMaxListeners } from "node:events";
import { CodedError, type Digest, hasCode, limits, PieceList } from "../../../core/base/index.ts";
import { setTransferTimeout } from "./bandwidth.ts";
import { borrowPieces } from "./borrowed-buffers.ts";
import { exchange, type HttpResponse } from "./exchange.ts";
import { enforceMinimumRate, type MinimumRate } from "./minimum-rate.ts";
import type { Progress } from "./progress.ts";
import type { Body } from "./send-body.ts";
import { splitRecords } from "./split-records.ts";

/** A server responded with an error, or with something other than what was requested. */
export class ServerError extends CodedError {
  override readonly name = "ServerError";
  readonly status: number;
  readonly url: string;
  constructor(url: string, status: number, code: string, detail: string) {
    super(code, `${url}: ${detail}`);
    this.url = url;
    this.status = status;
  }
}

/** Whether this process raised an error with this code. A server may send any code. */
export function hasLocalCode(error: unknown, code: string): boolean {
  return hasCode(error, code) && !(error instanceof ServerError);
}

/** The default idle timeout: a request fails after this many milliseconds without a byte. */
export const defaultTimeoutMs = 15_000;

/**
 * Guards against server-side request forgery (SSRF): returns true if the server of this URL may be in a private
 * network. Otherwise the request fails with WITHIN_NETWORK if it resolves to a private address.
 */
export type SsrfGuard = (url: string) => boolean;

/** The content and the time limits of a request. */
export interface RequestOptions {
  readonly method?: "GET" | "POST" | "PUT" | "HEAD";
  /**
   * Whether repeating the request has no further effect. It is then sent again if the server has closed the pooled
   * connection. Default: true, except for POST.
   */
  readonly isIdempotent?: boolean | undefined;
  readonly headers?: Record<string, string>;
  readonly body?: Body;
  /** Milliseconds to wait for the headers, and between two pieces of the body. 0 waits forever. */
  readonly timeoutMs?: number;
  /**
   * Milliseconds until the whole response must have arrived. Default: twice the timeout. {@link sendRequest} ignores
   * it.
   */
  readonly deadlineMs?: number;
  /** Aborts a trickling response long before its deadline. {@link sendRequest} ignores it. */
  readonly minimumRate?: MinimumRate | undefined;
  /** Called with 0 for the headers, then with the length of each piece that `minimumRate` checks. */
  readonly onProgress?: ((bytes: number) => void) | undefined;
  readonly signal?: AbortSignal;
  /** The attempt of a `failOver` that this request belongs to. */
  readonly progress?: Progress | undefined;
  /** Required where untrusted parties choose the URL. By default, every server may be in a private network. */
  readonly ssrfGuard?: SsrfGuard | undefined;
}

/** Performs one HTTP exchange. Throws {@link ServerError} with the server's message if the status is not `2xx`. */
export async function sendRequest(
  url: string,
  options: RequestOptions = {},
): Promise<HttpResponse> {
  const response = await exchange(url, {
    method: options.method ?? "GET",
    headers: options.headers ?? {},
    body: options.body,
    timeoutMs: options.timeoutMs ?? defaultTimeoutMs,
    signal: options.signal,
    progress: options.progress,
    isIdempotent: options.isIdempotent ?? options.method !== "POST",
    allowPrivate: options.ssrfGuard?.(url) ?? true,
  });
  if (response.statusCode >= 200 && response.statusCode < 300) return response;
  const text = await readErrorText(response, url, 2 * (options.timeoutMs || defaultTimeoutMs));
  const { code, message } = parseError(text);
  throw new ServerError(
    url,
    response.statusCode,
    code,
    describeRefusal(response.statusCode, code, message),
  );
}

/** A host explains its own refusals, and gives them a code. A 413 without one comes from a reverse proxy. */
function describeRefusal(status: number, code: string, message: string | undefined): string {
  if (status !== 413 || code !== "HTTP") return message ?? `HTTP ${status}`;
  return "HTTP 413: a proxy in front of the host limits the size of a request body; raise that limit (nginx: client_max_body_size 0), or use the host's own address";
}

/**
 * Reads the body of an error response. Returns an empty string if it stalls or takes longer than `ms`: a server could
 * trickle it for days.
 */
async function readErrorText({ body }: HttpResponse, url: string, ms: number): Promise<string> {
  let hasTimedOut = false;
  const timer = setTimeout(() => {
    hasTimedOut = true;
    body.destroy();
  }, ms);
  try {
    return (await readAll(body, limits.requestBytesMax, url)).toString();
  } catch (error) {
    if (hasTimedOut || hasCode(error, "SILENT")) return "";
    throw error;
  } finally {
    clearTimeout(timer);
  }
}

function parseError(text: string): { readonly code: string; readonly message: string | undefined } {
  const { code, message } = parseJsonObject(text) ?? {};
  return {
    code: typeof code === "string" && /^[A-Z][A-Z0-9_]{0,63}$/.test(code) ? code : "HTTP",
    message: typeof message === "string" ? truncateMessage(message) : undefined,
  };
}

/** Truncates to a copy, because a slice would keep the whole message in memory for as long as the error lives. */
function truncateMessage(message: string): string {
  return Buffer.from(message).toString("utf8", 0, limits.errorMessageBytesMax);
}

/** Reads a body of at most `max` bytes. Throws as soon as it is longer. */
export async function readAll(
  body: AsyncIterable<Uint8Array>,
  max: number,
  url: string,
): Promise<Buffer> {
  return Buffer.concat(await readPieces(body, max, url));
}

async function readPieces(
  body: AsyncIterable<Uint8Array>,
  max: number,
  url: string,
): Promise<readonly Uint8Array[]> {
  const received = new PieceList();
  for await (const piece of body) {
    received.push(piece);
    if (received.length > max)
      throw new ServerError(url, 200, "TOO_LONG", `the response is longer than ${max} bytes`);
  }
  return received.pieces;
}

/** Requests a document of at most `max` bytes. The deadline covers the whole response, however slowly it arrives. */
export async function getBytes(
  url: string,
  max: number,
  options: RequestOptions = {},
): Promise<Buffer> {
  return Buffer.concat(await getPieces(url, max, options));
}

/**
 * Like {@link getBytes}, but returns the pieces as they arrived: joining a long response costs as much as hashing it.
 */
export async function getPieces(
  url: string,
  max: number,
  options: RequestOptions = {},
): Promise<readonly Uint8Array[]> {
  const stop = abortAfter(
    options.deadlineMs ?? 2 * (options.timeoutMs ?? defaultTimeoutMs),
    options.signal,
  );
  try {
    const { body } = await sendRequest(url, { ...options, signal: stop.signal });
    return await readPieces(withMinimumRate(body, options), max, url);
  } catch (error) {
    throw stop.causeOf(error);
  } finally {
    stop.end();
  }
}

/** Like {@link linkedAbort}, but also aborts with TOO_SLOW after `ms` milliseconds. */
function abortAfter(
  ms: number,
  signal: AbortSignal | undefined,
): { readonly signal: AbortSignal; causeOf(error: unknown): unknown; end(): void } {
  const stop = linkedAbort(signal);
  const cancel = setTransferTimeout(
    () => stop.abort(new CodedError("TOO_SLOW", `no complete response within ${ms} ms`)),
    ms,
  );
  return {
    signal: stop.signal,
    // The error of an aborted request does not carry the reason.
    causeOf: (error) => (stop.signal.reason instanceof CodedError ? stop.signal.reason : error),
    end: () => {
      cancel();
      stop.end();
    },
  };
}

function withMinimumRate(
  body: AsyncIterable<Uint8Array>,
  { minimumRate, onProgress }: RequestOptions,
): AsyncIterable<Uint8Array> {
  onProgress?.(0);
  return minimumRate === undefined ? body : enforceMinimumRate(body, minimumRate, onProgress);
}

/** Returns an abort controller that also aborts when `signal` does. */
export function linkedAbort(signal: AbortSignal | undefined): {
  readonly signal: AbortSignal;
  abort(reason?: unknown): void;
  /** Stops listening to the parent signal. */
  end(): void;
} {
  const controller = new AbortController();
  // Each request to a host adds a listener, and Node would warn from the eleventh on.
  setMaxListeners(0, controller.signal);
  const abort = (): void => controller.abort(signal?.reason);
  if (signal?.aborted === true) abort();
  signal?.addEventListener("abort", abort, { once: true });
  return {
    signal: controller.signal,
    abort: (reason) => controller.abort(reason),
    end: () => signal?.removeEventListener("abort", abort),
  };
}

/** A JSON object from another host. Each field may be missing, or of any type. */
export type JsonObject = Readonly<Record<string, unknown>>;

function isJsonObject(value: unknown): value is JsonObject {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Parses a JSON object. Returns `undefined` for anything else. */
export function parseJsonObject(text: string): JsonObject | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return isJsonObject(value) ? value : undefined;
  } catch {
    return undefined;
  }
}

/** Returns the objects among the first `max` items of an array; none if the value is not an array. */
export function objectsIn(value: unknown, max: number): readonly JsonObject[] {
  return Array.isArray(value) ? value.slice(0, max).filter(isJsonObject) : [];
}

/** Whether a value is a natural number that a double can hold exactly. */
export function isNatural(value: unknown): value is number {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
}

/** Requests a JSON object. Throws {@link ServerError} for an error status, or if the response is not a JSON object. */
export async function getJsonObject(
  url: string,
  options: RequestOptions = {},
): Promise<JsonObject> {
  const bytes = await getBytes(url, 4 * limits.requestBytesMax, options);
  const fields = parseJsonObject(bytes.toString());
  if (fields !== undefined) return fields;
  throw new ServerError(url, 200, "NOT_JSON", "the response is not a JSON object");
}

/** One item of a bulk body: digest (32 bytes) · length u32 · bytes. */
export interface BulkItem {
  readonly digest: Digest;
  readonly bytes: Buffer;
}

/** Splits a bulk body into items. Throws if it is malformed, or if an item is longer than `itemMax`. */
export async function* readBulk(
  body: AsyncIterable<Uint8Array>,
  itemMax: number,
): AsyncGenerator<BulkItem> {
  const format = {
    headBytes: bulkHeaderBytes,
    max: itemMax,
    lengthOf: (head: Buffer) => head.readUInt32BE(32),
  };
  for await (const { head, bytes } of splitRecords(body, format)) {
    yield { digest: head.toString("hex", 0, 32) as Digest, bytes };
  }
}

/** Splits a body into length-prefixed frames (u32 big-endian). */
export async function* readFrames(
  body: AsyncIterable<Uint8Array>,
  frameMax: number,
): AsyncGenerator<Buffer> {
  const format = { headBytes: 4, max: frameMax, lengthOf: (head: Buffer) => head.readUInt32BE(0) };
  for await (const { bytes } of splitRecords(body, format)) yield bytes;
}

/** Length of the header before each item of a bulk body. */
export const bulkHeaderBytes = 36;

/** Returns the header of a bulk item. */
export function bulkHeader(digest: Digest, length: number): Buffer {
  const head = Buffer.allocUnsafe(bulkHeaderBytes);
  writeBulkHeader(head, { digest, length });
  return head;
}

/** Writes a {@link bulkHeader} into the first bytes of `target`. */
export function writeBulkHeader(
  target: Buffer,
  { digest, length }: { readonly digest: Digest; readonly length: number },
): void {
  target.write(digest, 0, "hex");
  target.writeUInt32BE(length, 32);
}

/** The limits of a bulk request. */
export type BulkOptions = Pick<
  RequestOptions,
  "timeoutMs" | "deadlineMs" | "minimumRate" | "onProgress" | "progress" | "signal" | "ssrfGuard"
>;

/**
 * Requests many items by digest from one server, up to 32 MiB. The server sends those that it has, each once,
 * within `deadlineMs`. The caller must verify the bytes. An item that was not requested is an error, but not proof of
 * misbehaviour.
 */
export async function* requestBulk(
  url: string,
  {
    digests,
    itemBytesMax,
    extra,
  }: {
    readonly digests: ReadonlySet<Digest>;
    readonly itemBytesMax: number;
    /** Asks for `related` items, and accepts up to `bytesMax` of items that are not among `digests`. */
    readonly extra?: { readonly related: unknown; readonly bytesMax: number } | undefined;
  },
  options: BulkOptions,
): AsyncGenerator<BulkItem> {
  const { timeoutMs = defaultTimeoutMs, deadlineMs = 8 * defaultTimeoutMs, ssrfGuard } = options;
  const stop = abortAfter(deadlineMs, options.signal);
  try {
    const { body } = await sendRequest(url, {
      method: "POST",
      isIdempotent: true,
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ digests: [...digests], itemBytesMax, related: extra?.related }),
      timeoutMs,
      ssrfGuard,
      progress: options.progress,
      signal: stop.signal,
    });
    yield* requestedOnly(
      readBulk(withMinimumRate(borrowPieces(body), options), itemBytesMax),
      url,
      digests,
      extra?.bytesMax ?? 0,
    );
  } catch (error) {
    throw stop.causeOf(error);
  } finally {
    stop.end();
  }
}

/** Passes items through, and throws at the first one that is repeated or not requested, beyond `extraBytesMax`. */
async function* requestedOnly(
  items: AsyncIterable<BulkItem>,
  url: string,
  digests: ReadonlySet<Digest>,
  extraBytesMax: number,
): AsyncGenerator<BulkItem> {
  const outstanding = new Set(digests);
  let extraBytes = 0;
  for await (const item of items) {
    if (!outstanding.delete(item.digest)) extraBytes += Math.max(1, item.bytes.length);
    if (extraBytes > extraBytesMax)
      throw new ServerError(
        url,
        200,
        "UNEXPECTED_ANSWER",
        "the server sent an item that was not requested",
      );
    yield item;
  }
}
