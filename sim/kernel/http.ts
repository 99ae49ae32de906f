import type { CallOptions, call, Endpoint } from "../../src/app/shared/api/index.ts";
import { ServerError } from "../../src/app/shared/http/index.ts";
import { CodedError } from "../../src/core/base/index.ts";
import type { Flow, Lines } from "./lines.ts";
import type { Scheduler } from "./scheduler.ts";

/** A request as a server sees it. */
export interface HttpRequest {
  /** The host that sends it. */
  readonly from: string;
  readonly route: string;
  readonly params: unknown;
  readonly body: Uint8Array | undefined;
}

/** What a server does with a request. */
export type HttpReply =
  /** With `spreadMs`, the bytes leave evenly over that time. It may be infinite. */
  { readonly body: Uint8Array; readonly spreadMs?: number } | { readonly code: string } | "silence";

export type HttpServer = (request: HttpRequest) => Promise<HttpReply>;

/** Sees the traffic of all hosts. */
interface HttpObserver {
  onRequest(from: string): void;
  /** A server begins to send a response. */
  onReply(from: string, request: HttpRequest, reply: HttpReply): void;
  /** Returns what to give to the client in place of a body that has arrived. */
  onBody(from: string, to: string, body: Uint8Array): Uint8Array;
}

/** The paths between hosts. */
interface Paths {
  /** Draws a one-way delay, milliseconds. */
  delayMs(): number;
  isCut(from: string, to: string): boolean;
}

/** What the headers of a request or a response add, bytes. */
const headerBytes = 150;
/** Interval at which a blocked path is tried again, and at which a response that is spread sends a byte, milliseconds. */
const retryMs = 1000;

/** HTTP between simulated hosts, over their lines. The host `ID` has the URL `http://ID`. */
export class SimHttp {
  readonly #deps: { readonly scheduler: Scheduler; readonly lines: Lines; readonly paths: Paths };
  readonly #servers = new Map<string, HttpServer>();
  readonly #exchanges = new Set<Exchange>();
  observer: HttpObserver | undefined;

  constructor(deps: {
    readonly scheduler: Scheduler;
    readonly lines: Lines;
    readonly paths: Paths;
  }) {
    this.#deps = deps;
  }

  listen(id: string, server: HttpServer): void {
    this.#servers.set(id, server);
  }

  /** Returns a server that responds as the host `id` would. */
  copyOf(id: string): HttpServer {
    return async (request) => this.#servers.get(id)?.(request) ?? "silence";
  }

  /** Ends a host's process, and with it all its connections. */
  close(id: string): void {
    this.#servers.delete(id);
    for (const exchange of this.#exchanges)
      if (exchange.from === id || exchange.to === id) exchange.fail("ECONNRESET");
  }

  /** Returns what a host uses instead of {@link call}. */
  clientOf(from: string): typeof call {
    return async (url, endpoint, params, options = {}) => {
      const to = url.replace("http://", "");
      const exchange = new Exchange(this.#deps, { from, to, options });
      this.#exchanges.add(exchange);
      this.observer?.onRequest(from);
      const body = options.body instanceof Uint8Array ? options.body : undefined;
      exchange.start(body, () => this.#serve(to, { from, route: endpoint.route, params, body }));
      const reply = await exchange.reply.finally(() => this.#exchanges.delete(exchange));
      if ("code" in reply) throw new ServerError(url, 400, reply.code, "refused");
      return parse(
        { url, endpoint, params },
        this.observer?.onBody(to, from, reply.body) ?? reply.body,
      );
    };
  }

  async #serve(id: string, request: HttpRequest): Promise<HttpReply | undefined> {
    const reply = await this.#servers.get(id)?.(request);
    if (reply !== undefined) this.observer?.onReply(id, request, reply);
    return reply;
  }
}

function parse<Params, Reply>(
  request: { readonly url: string; readonly endpoint: Endpoint<Params, Reply>; params: Params },
  body: Uint8Array,
): Reply {
  const { url, endpoint, params } = request;
  if (body.length > endpoint.replyBytesMax(params))
    throw new ServerError(url, 200, "TOO_LONG", "the response is too long");
  const parsed = endpoint.parse(body);
  if (parsed.ok) return parsed.value;
  throw new ServerError(url, 200, parsed.error.code, parsed.error.detail);
}

/** One request and its response, with the time limits of the real client. */
class Exchange {
  readonly from: string;
  readonly to: string;
  readonly reply: Promise<Exclude<HttpReply, "silence">>;
  readonly #scheduler: Scheduler;
  readonly #paths: Paths;
  readonly #options: CallOptions;
  readonly #flows: { readonly request: Flow; readonly response: Flow };
  readonly #timers = new Set<() => void>();
  #settle: (reply: Exclude<HttpReply, "silence"> | Error) => void = () => undefined;
  #heardMs: number;
  #hasHeaders = false;
  #isOver = false;

  constructor(
    { scheduler, lines, paths }: ConstructorParameters<typeof SimHttp>[0],
    { from, to, options }: { from: string; to: string; options: CallOptions },
  ) {
    [this.from, this.to, this.#options] = [from, to, options];
    [this.#scheduler, this.#paths, this.#heardMs] = [scheduler, paths, scheduler.nowMs];
    this.#flows = { request: lines.open(from, to), response: lines.open(to, from) };
    this.reply = new Promise((resolve, reject) => {
      this.#settle = (reply) => (reply instanceof Error ? reject(reply) : resolve(reply));
    });
  }

  start(body: Uint8Array | undefined, serve: () => Promise<HttpReply | undefined>): void {
    const { signal, timeoutMs = 15_000, deadlineMs = 2 * timeoutMs } = this.#options;
    if (signal?.aborted === true) return this.fail("ABORT_ERR");
    signal?.addEventListener("abort", this.#onAbort);
    // A cancelled timer stays in the queue until its time.
    if (deadlineMs < 86_400_000) this.#after(deadlineMs, () => this.fail("TOO_SLOW"));
    this.#watchIdle(timeoutMs);
    this.#flows.request.send(headerBytes + (body?.length ?? 0), (inMs, isLast) => {
      if (isLast) this.#travel(inMs, () => void serve().then((reply) => this.#respond(reply)));
    });
  }

  readonly #onAbort = (): void => this.fail("ABORT_ERR");

  fail(code: string): void {
    this.#end(new CodedError(code, `the request to ${this.to} has failed`));
  }

  #end(result: Exclude<HttpReply, "silence"> | Error): void {
    this.#isOver = true;
    this.#options.signal?.removeEventListener("abort", this.#onAbort);
    for (const cancel of this.#timers) cancel();
    for (const flow of Object.values(this.#flows)) flow.close();
    this.#settle(result);
  }

  #after(ms: number, run: () => void): void {
    if (this.#isOver) return;
    const cancel = this.#scheduler.after(ms, () => {
      this.#timers.delete(cancel);
      run();
    });
    this.#timers.add(cancel);
  }

  #watchIdle(timeoutMs: number): void {
    const leftMs = this.#heardMs + timeoutMs - this.#scheduler.nowMs;
    if (leftMs < 0.001) this.fail("SILENT");
    else this.#after(leftMs, () => this.#watchIdle(timeoutMs));
  }

  /** Runs `arrive` once something that has passed the lines in `inMs` has also passed the path. */
  #travel(inMs: number, arrive: () => void): void {
    this.#after(inMs + this.#paths.delayMs(), () => {
      if (this.#paths.isCut(this.from, this.to)) this.#travel(retryMs, arrive);
      else arrive();
    });
  }

  #respond(reply: HttpReply | undefined): void {
    if (reply === "silence" || this.#isOver) return;
    if (reply === undefined) return this.#travel(0, () => this.fail("ECONNREFUSED"));
    const { body, spreadMs = 0 } = "body" in reply ? reply : { body: [] };
    if (spreadMs > 0) {
      this.#travel(0, () => this.#onBytes());
      const pauseMs = Math.min(spreadMs, 5 * retryMs);
      return this.#after(pauseMs, () => this.#respond({ ...reply, spreadMs: spreadMs - pauseMs }));
    }
    this.#flows.response.send(headerBytes + body.length, (inMs, isLast) =>
      this.#travel(inMs, () => {
        if ("body" in reply) this.#onBytes();
        if (isLast) this.#end(reply);
      }),
    );
  }

  #onBytes(): void {
    this.#heardMs = this.#scheduler.nowMs;
    if (!this.#hasHeaders) this.#options.onProgress?.(0);
    this.#hasHeaders = true;
  }
}
