import { pipeline, type Transform } from "node:stream";
import { Agent, type Dispatcher, ProxyAgent, request } from "undici";
import { authorityAdvice } from "../../../io/dial/index.ts";
import { currentBandwidth, transferClock } from "../http/index.ts";
import { decoderFor } from "./content-coding.ts";
import { authorizationOf, withoutLogin } from "./login.ts";
import { proxyOf } from "./proxy.ts";
import { isImplausiblySlow, minBytesPerS } from "./retries.ts";
import { SourceError, TransientError } from "./source-error.ts";
import { connectionOptions, http1Only, type SourceSsrfGuard } from "./ssrf-guard.ts";

/** Idle timeout, milliseconds. */
const idleTimeoutMs = 60_000;
const redirectsMax = 5;
/** Concurrent requests to one archive, to limit the load on it. */
export const concurrentRequestsMax = 6;

/** Error codes of the failures of a request that a retry cannot overcome: certificates, TLS versions, and invalid URLs. */
const permanentCodes = /CERT|UNABLE_TO_|^ERR_SSL_(WRONG|UNSUPPORTED)|INVALID_/;
/** Those from 520 on are how a CDN reports that it cannot reach its origin. */
const transientStatuses: readonly number[] = [
  408, 425, 429, 500, 502, 503, 504, 520, 521, 522, 523, 524,
];

/** A file turned out to be a directory: it redirects to its own URL with a trailing slash. */
export class DirectoryError extends SourceError {}

export interface ArchiveRequestOptions {
  readonly method?: "GET" | "HEAD";
  /** Throw {@link DirectoryError} rather than return the listing of a directory. */
  readonly isFile?: boolean;
  readonly headers?: Readonly<Record<string, string>>;
}

export interface ArchiveResponse extends Dispatcher.ResponseData {
  /** The URL after redirects. */
  readonly url: string;
  readonly requestedUrl: string;
  /** Present if the bytes of the body are not those of the resource. */
  readonly createDecoder?: (() => Transform) | undefined;
}

/** Sends requests to an archive, through the proxies of the environment, and follows redirects. */
export class ArchiveTransport {
  readonly #guard: SourceSsrfGuard;
  /**
   * Proxy → its connection pool; `""` for direct connections. Bound: one entry per proxy in the environment, plus one.
   */
  readonly #dispatchers = new Map<string, Dispatcher>();
  readonly #aborted = new AbortController();

  constructor(guard: SourceSsrfGuard) {
    this.#guard = guard;
  }

  /** Aborts with {@link abort}. */
  get signal(): AbortSignal {
    return this.#aborted.signal;
  }

  /** Makes the running requests and all later ones throw {@link SourceError}. */
  abort(): void {
    this.#aborted.abort(new SourceError("another request has failed"));
    for (const dispatcher of this.#dispatchers.values())
      void dispatcher.destroy(this.signal.reason);
    this.#dispatchers.clear();
  }

  /**
   * Returns the response to one request, with any status except a redirect or a transient failure. The caller must read
   * or dump its body. Throws {@link SourceError}.
   */
  async request(url: string, options: ArchiveRequestOptions = {}): Promise<ArchiveResponse> {
    let currentUrl = url;
    for (let redirects = 0; redirects <= redirectsMax; redirects++) {
      const response = await this.#send(currentUrl, options);
      const { statusCode } = response;
      const isFinal = !isTransient(response) && (statusCode < 300 || statusCode >= 400);
      const createDecoder = decoderFor(url, response.headers);
      if (isFinal) return { ...response, url: currentUrl, requestedUrl: url, createDecoder };
      await response.body.dump();
      if (isTransient(response))
        throw new TransientError(`${url}: HTTP ${statusCode}`, retryAfterMs(response));
      currentUrl = redirectTarget(response, currentUrl);
      if (options.isFile === true && isDirectoryOf(currentUrl, url)) throw new DirectoryError(url);
    }
    throw new SourceError(
      `${url}: more than ${redirectsMax} redirects; the last leads to ${currentUrl}`,
    );
  }

  async #send(
    url: string,
    { method = "GET", headers = {} }: ArchiveRequestOptions,
  ): Promise<Dispatcher.ResponseData> {
    try {
      return await request(url, {
        method,
        headersTimeout: idleTimeoutMs,
        bodyTimeout: idleTimeoutMs,
        dispatcher: await this.#dispatcherFor(new URL(url)),
        headers: {
          "user-agent": "smalti-import",
          "accept-encoding": "identity",
          ...headers,
          ...this.#guard.headersFor(url),
        },
      });
    } catch (error) {
      throw toSourceError(url, error);
    }
  }

  async #dispatcherFor(url: URL): Promise<Dispatcher> {
    const proxy = proxyOf(url);
    if (proxy !== undefined) await this.#guard.checkProxiedHost(url);
    this.signal.throwIfAborted();
    const existing = this.#dispatchers.get(proxy ?? "");
    if (existing !== undefined) return existing;
    const options = { connections: concurrentRequestsMax };
    const dispatcher =
      proxy === undefined
        ? new Agent({ ...options, connect: this.#guard.connector })
        : new ProxyAgent({
            ...options,
            ...proxyOptions(proxy),
            ...http1Only,
            connectTimeout: idleTimeoutMs,
            requestTls: connectionOptions("https:"),
            // With these, the client would speak TLS to a SOCKS proxy too.
            ...(/^https:/i.test(proxy) && { proxyTls: connectionOptions("https:") }),
            proxyTunnel: false,
          });
    this.#dispatchers.set(proxy ?? "", dispatcher);
    return dispatcher;
  }

  async close(): Promise<void> {
    for (const dispatcher of this.#dispatchers.values()) await dispatcher.close();
  }
}

/** Returns the target URL of a redirect. */
function redirectTarget({ statusCode, headers }: Dispatcher.ResponseData, from: string): string {
  const { location } = headers;
  if (typeof location !== "string" || !URL.canParse(location, from))
    throw new SourceError(`${from}: HTTP ${statusCode} without a valid Location header`);
  const next = new URL(location, from).href;
  if (/^https?:/.test(next)) return next;
  throw new SourceError(`${from} redirects to ${next}, which is not HTTP`);
}

/** Splits a proxy's URL into the address and the credentials, which may lack a password. */
function proxyOptions(proxy: string): { readonly uri: string; readonly token?: string } {
  // The client reads the login of a SOCKS proxy itself.
  if (!/^https?:/i.test(proxy)) return { uri: proxy };
  const { url, login } = withoutLogin("http", proxy);
  return login === undefined ? { uri: proxy } : { uri: url, token: authorizationOf(login) };
}

/** Whether the status is that of a transient failure. Some services signal a rate limit with 403. */
function isTransient({ statusCode, headers }: Dispatcher.ResponseData): boolean {
  const isRateLimit = statusCode === 403 && headers["retry-after"] !== undefined;
  return isRateLimit || transientStatuses.includes(statusCode);
}

function isDirectoryOf(address: string, file: string): boolean {
  return new URL(address).pathname === `${new URL(file).pathname}/`;
}

/** Converts what the HTTP client throws. Once a body has begun, any failure may be a broken transfer. */
function toSourceError(url: string, error: unknown, { isInBody = false } = {}): SourceError {
  if (error instanceof TransientError) return error;
  if (error instanceof SourceError)
    return error.message.includes(url) ? error : new SourceError(`${url}: ${error.message}`);
  const { code = "", message = String(error) } = error as { code?: string; message?: string };
  if (/Proxy.*\b407\b/i.test(message))
    return new SourceError(
      `${url}: the proxy requires a password; set http_proxy=http://USER:PASSWORD@HOST:PORT`,
    );
  const detail = `${url}: ${message}${code === "" || message.includes(code) ? "" : ` (${code})`}`;
  return isInBody || !permanentCodes.test(code)
    ? new TransientError(detail)
    : new SourceError(detail + authorityAdvice(code));
}

function decodeBody({ createDecoder, body: raw }: ArchiveResponse): AsyncIterable<Uint8Array> {
  const { inbound } = currentBandwidth();
  const body = inbound.bytesPerSecond === 0 ? raw : inbound.pace(raw);
  return createDecoder === undefined ? body : pipeline(body, createDecoder(), () => undefined);
}

/** Closes a response without reading its body. */
export function discardBody({ body }: ArchiveResponse): void {
  body.on("error", () => undefined).destroy();
}

/** Yields the body of a response. Throws {@link SourceError} if it is interrupted or never ends. */
export async function* readBody(response: ArchiveResponse): AsyncGenerator<Buffer> {
  const { url } = response;
  const body = decodeBody(response);
  const now = transferClock();
  const startedMs = now();
  let length = 0;
  try {
    for await (const piece of body) {
      yield piece as Buffer;
      length += (piece as Buffer).length;
      if (isImplausiblySlow(length, now() - startedMs))
        throw new SourceError(`it sends less than ${minBytesPerS} bytes a second`);
    }
  } catch (error) {
    throw toSourceError(url, error, { isInBody: true });
  }
}

/** Reads `Retry-After` (RFC 9110 §10.2.3): seconds or a date. */
function retryAfterMs({ headers }: Dispatcher.ResponseData): number | undefined {
  const header = headers["retry-after"];
  if (typeof header !== "string") return undefined;
  const ms = /^\d+$/.test(header) ? Number(header) * 1000 : Date.parse(header) - Date.now();
  return Number.isNaN(ms) ? undefined : Math.max(0, ms);
}
