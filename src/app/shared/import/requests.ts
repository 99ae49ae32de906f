import { pipeline, type Readable, type Transform } from "node:stream";
import { createBrotliDecompress, createGunzip, createInflate } from "node:zlib";
import { Agent, type Dispatcher, ProxyAgent, request } from "undici";
import { authorizationOf, withoutLogin } from "./login.ts";
import { proxyOf } from "./proxy.ts";
import type { Reach } from "./reach.ts";
import { SourceError } from "./source.ts";

/** Longest time without any byte, milliseconds. */
const stallMs = 60_000;
const redirectsMax = 5;
/** Concurrent requests to one archive, to limit the load on it. */
export const atOnceMax = 6;

/** Errors that a later attempt may not meet. A closed connection is one of them. */
const passingErrors =
  /^(ECONN|EPIPE|ETIMEDOUT|EAI_AGAIN|ENOTFOUND|ENETDOWN|ENETUNREACH|EHOSTDOWN|EHOSTUNREACH|UND_ERR_(SOCKET|\w*TIMEOUT|ABORTED))/;
const passingStatus: readonly number[] = [408, 425, 429, 500, 502, 503, 504];

/** A failure that a later attempt may not meet. */
export class PassingError extends SourceError {
  /** Time that the server asks to wait, milliseconds. */
  readonly waitMs: number | undefined;

  constructor(message: string, waitMs?: number) {
    super(message);
    this.waitMs = waitMs;
  }
}

/** A file turned out to be a directory: it redirects to its own address with a slash. */
export class DirectoryError extends SourceError {}

export interface Asked {
  readonly method?: "GET" | "HEAD";
  /** Throw {@link DirectoryError} rather than answer with the page of a directory. */
  readonly isFile?: boolean;
  readonly headers?: Readonly<Record<string, string>>;
}

export interface Answer extends Dispatcher.ResponseData {
  /** The address that answered, after redirects. */
  readonly url: string;
}

/** Sends requests to an archive, through the proxies of the environment, and follows redirects. */
export class Requests {
  readonly #reach: Reach;
  /**
   * Proxy → its connections; `""` for direct ones. Bound: one import or check: one for each proxy in the environment,
   * and one without; constant.
   */
  readonly #dispatchers = new Map<string, Dispatcher>();

  constructor(reach: Reach) {
    this.#reach = reach;
  }

  /**
   * Returns the answer to one request, of any status except that of a redirect or of a transient failure. Its body must
   * be read, or dumped. Throws {@link SourceError}.
   */
  async ask(url: string, asked: Asked = {}): Promise<Answer> {
    let at = url;
    for (let redirects = 0; redirects <= redirectsMax; redirects++) {
      const answer = await this.#once(at, asked);
      const { statusCode } = answer;
      const isAnswer = !isPassing(answer) && (statusCode < 300 || statusCode >= 400);
      if (isAnswer) return { ...answer, url: at };
      await answer.body.dump();
      if (isPassing(answer)) throw new PassingError(`${url}: HTTP ${statusCode}`, waitIn(answer));
      at = nextOf(answer, at);
      if (asked.isFile === true && isDirectoryOf(at, url)) throw new DirectoryError(url);
    }
    throw new SourceError(`${url}: more than ${redirectsMax} redirects; the last leads to ${at}`);
  }

  async #once(
    url: string,
    { method = "GET", headers = {} }: Asked,
  ): Promise<Dispatcher.ResponseData> {
    try {
      return await request(url, {
        method,
        dispatcher: await this.#dispatcherFor(new URL(url)),
        headers: {
          ...{ "user-agent": "smalti-import", "accept-encoding": "identity" },
          ...headers,
          ...this.#reach.headersFor(url),
        },
      });
    } catch (error) {
      throw failureOf(url, error);
    }
  }

  async #dispatcherFor(url: URL): Promise<Dispatcher> {
    const proxy = proxyOf(url);
    if (proxy !== undefined) await this.#reach.checkName(url);
    const known = this.#dispatchers.get(proxy ?? "");
    if (known !== undefined) return known;
    const options = { connections: atOnceMax, headersTimeout: stallMs, bodyTimeout: stallMs };
    const made =
      proxy === undefined
        ? new Agent({ ...options, connect: this.#reach.connector })
        : new ProxyAgent({ ...options, ...addressOf(proxy), proxyTunnel: false });
    this.#dispatchers.set(proxy ?? "", made);
    return made;
  }

  async close(): Promise<void> {
    for (const dispatcher of this.#dispatchers.values()) await dispatcher.close();
  }
}

/** Returns the address to which a redirect leads. */
function nextOf({ statusCode, headers }: Dispatcher.ResponseData, from: string): string {
  const { location } = headers;
  if (typeof location !== "string" || !URL.canParse(location, from))
    throw new SourceError(`${from}: HTTP ${statusCode} without an address to go to`);
  const next = new URL(location, from).href;
  if (/^https?:/.test(next)) return next;
  throw new SourceError(`${from} leads to ${next}, which is not HTTP`);
}

/** Returns the address of a proxy, and what it gets as login, which may lack a password. */
function addressOf(proxy: string): { readonly uri: string; readonly token?: string } {
  // The client reads the login of a SOCKS proxy itself.
  if (!/^https?:/i.test(proxy)) return { uri: proxy };
  const { url, login } = withoutLogin("http", proxy);
  return login === undefined ? { uri: proxy } : { uri: url, token: authorizationOf(login) };
}

/** Whether the status is that of a transient failure. Some services limit their clients with 403. */
function isPassing({ statusCode, headers }: Dispatcher.ResponseData): boolean {
  const isLimit = statusCode === 403 && headers["retry-after"] !== undefined;
  return isLimit || passingStatus.includes(statusCode);
}

function isDirectoryOf(address: string, file: string): boolean {
  return new URL(address).pathname === `${new URL(file).pathname}/`;
}

/** Converts what the HTTP client throws, also while a body is read. */
function failureOf(url: string, error: unknown): SourceError {
  if (error instanceof PassingError) return error;
  if (error instanceof SourceError)
    return error.message.includes(url) ? error : new SourceError(`${url}: ${error.message}`);
  const { code = "", message = String(error) } = error as { code?: string; message?: string };
  if (/Proxy.*\b407\b/i.test(message))
    return new SourceError(
      `${url}: the proxy asks for a password; set http_proxy=http://USER:PASSWORD@HOST:PORT`,
    );
  const said = `${url}: ${message}${code === "" || message.includes(code) ? "" : ` (${code})`}`;
  return passingErrors.test(code) ? new PassingError(said) : new SourceError(said);
}

/** Time that an answer may take whatever its length, milliseconds. */
const freeMs = 60 * 60_000;
/** Slowest mean rate after that time, bytes per second. It bounds a source that sends for ever. */
const slowestBytesPerS = 1024;

/** Codings that servers apply although nobody asked for them, and the names that say the same. */
const codings: readonly (readonly [RegExp, () => Transform, RegExp])[] = [
  [/^(x-)?gzip$/, createGunzip, /\.(gz|tgz|svgz)$/i],
  [/^br$/, createBrotliDecompress, /\.br$/i],
  [/^deflate$/, createInflate, /\.zz$/i],
];

/** Decodes a body that is sent in a coding, unless the name of the file says that it is stored so. */
function decoded({ url, headers, body }: Answer): Readable {
  const coding = String(headers["content-encoding"] ?? "identity").toLowerCase();
  const [, make, stored] = codings.find(([name]) => name.test(coding)) ?? [];
  if (make === undefined || stored?.test(new URL(url).pathname) === true) return body;
  return pipeline(body, make(), () => undefined);
}

/** Yields the body of an answer. Throws {@link SourceError} if it breaks off, or never ends. */
export async function* piecesOf(answer: Answer): AsyncGenerator<Buffer> {
  const { url } = answer;
  const body = decoded(answer);
  const startedMs = performance.now();
  let length = 0;
  try {
    for await (const piece of body) {
      yield piece as Buffer;
      length += (piece as Buffer).length;
      if (performance.now() - startedMs > freeMs + (length / slowestBytesPerS) * 1000)
        throw new SourceError(`it sends less than ${slowestBytesPerS} bytes a second`);
    }
  } catch (error) {
    throw failureOf(url, error);
  }
}

/** Reads `Retry-After` (RFC 9110 §10.2.3): seconds or a date. */
function waitIn({ headers }: Dispatcher.ResponseData): number | undefined {
  const said = headers["retry-after"];
  if (typeof said !== "string") return undefined;
  const ms = /^\d+$/.test(said) ? Number(said) * 1000 : Date.parse(said) - Date.now();
  return Number.isNaN(ms) ? undefined : Math.max(0, ms);
}
