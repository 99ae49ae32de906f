import http from "node:http";
import { syncBuiltinESMExports } from "node:module";
import net from "node:net";
import { Duplex } from "node:stream";
import { type Event, hold, type Life, life, plan, trueMs } from "./events.ts";
import { someMs } from "./time.ts";

/** Least delay of a message, and what chance adds, milliseconds. */
const delayMs = { least: 1, chance: 4 };
/** Bytes on their way before the sender has to wait. */
const windowBytes = 256 * 1024;

/** Whether messages between two processes arrive now. Those that do not are repeated, as TCP does. */
let isConnected: (one: Life, other: Life) => boolean = () => true;
const repeatMs = 200;

export function connectOnly(rule: typeof isConnected): void {
  isConnected = rule;
}

let favoured: string | undefined;

/** Makes the lines of one host a little faster than all others, which are equally fast, until there is a new network. */
export function favour(host: string): void {
  favoured = host;
}

let fixedDelayMs: number | undefined;

/** Gives all lines the same delay in each direction, until there is a new network. */
export function delayAll(ms: number): void {
  fixedDelayMs = ms;
}

/** Name of a process → the line on which it receives. Its connections take turns, a segment each. */
const downlinks = new Map<string, { readonly bytesPerMs: number; freeAtMs: number }>();
const segmentBytes = 8192;

/** Limits the rate at which a process receives from sockets, until there is a new network. */
export function limitDownlink(name: string, bytesPerMs: number): void {
  downlinks.set(name, { bytesPerMs, freeAtMs: 0 });
}

let usualBytesPerMs: number | undefined;

/** Limits the rate at which every process receives from others, until there is a new network. */
export function limitAllDownlinks(bytesPerMs: number): void {
  usualBytesPerMs = bytesPerMs;
}

function downlinkOf(from: Life, to: Life | undefined): ReturnType<typeof downlinks.get> {
  if (to === undefined || to === from) return undefined;
  if (usualBytesPerMs !== undefined && !downlinks.has(to.name))
    limitDownlink(to.name, usualBytesPerMs);
  return downlinks.get(to.name);
}

/** Name of a process → bytes that it has written to sockets since it was last cleared. */
export const sentBytes = new Map<string, number>();

function delayBetween(from: Life, to: Life): number {
  if (fixedDelayMs !== undefined) return fixedDelayMs;
  if (favoured === undefined) return delayMs.least + someMs(delayMs.chance);
  return from.name === favoured || to.name === favoured ? 0.6 * delayMs.least : delayMs.least;
}

/** Delivers messages from one process to another, in their order. */
export class Way {
  readonly #from: Life;
  readonly #to: Life;
  readonly #waiting: (() => void)[] = [];
  #lastMs = 0;

  constructor(from: Life, to: Life) {
    this.#from = from;
    this.#to = to;
  }

  send(deliver: () => void): void {
    this.#waiting.push(deliver);
    const atMs = trueMs() + delayBetween(this.#from, this.#to);
    this.#lastMs = Math.max(this.#lastMs, atMs);
    this.#plan(this.#lastMs - trueMs());
  }

  #plan(ms: number): void {
    const arrive = (): void => {
      if (isConnected(this.#from, this.#to)) this.#waiting.shift()?.();
      else this.#plan(repeatMs);
    };
    plan(ms, arrive, this.#to);
  }
}

const broken = (code: string, syscall: string): Error =>
  Object.assign(new Error(`${syscall} ${code}`), { code, syscall });

interface End {
  readonly life: Life;
  readonly port: number;
  readonly allowHalfOpen: boolean;
}

/** One end of a connection in memory, with what Node's HTTP code expects of a socket. */
export class MemorySocket extends Duplex {
  readonly life: Life;
  readonly remoteAddress = "127.0.0.1";
  readonly remoteFamily = "IPv4";
  readonly localAddress = "127.0.0.1";
  readonly localPort: number;
  remotePort = 0;
  connecting = true;
  bytesRead = 0;
  bytesWritten = 0;
  timeout = 0;
  #other: MemorySocket | undefined;
  #way: Way | undefined;
  #release: () => void = () => undefined;
  #idle: Event | undefined;
  #sending = 0;
  /** Continues the sender, which waits for room. */
  #advance: (() => void) | undefined;
  /** Bytes that arrived while nobody read. */
  #unread = 0;
  #isBroken = false;

  constructor({ life: of, port, allowHalfOpen }: End) {
    super({ allowHalfOpen });
    this.life = of;
    this.localPort = port;
    this.#release = of.atEnd(() => this.#vanish());
  }

  /** Connects both ends. */
  join(other: MemorySocket): void {
    this.#other = other;
    this.remotePort = other.localPort;
    this.#way = new Way(this.life, other.life);
    this.connecting = false;
    this.emit("connect");
    this.emit("ready");
  }

  #send(deliver: (to: MemorySocket) => void): void {
    const other = this.#other;
    if (other !== undefined) this.#way?.send(() => deliver(other));
  }

  override _write(piece: Buffer, _: BufferEncoding, done: (error?: Error) => void): void {
    if (this.connecting) return void this.once("connect", () => this._write(piece, _, done));
    if (this.#isBroken) return done(broken("EPIPE", "write"));
    const line = downlinkOf(this.life, this.#other?.life);
    // Node ends a request with an empty write, and mixes up connections if that outlasts the response.
    if (line === undefined || piece.length === 0) return this.#transmit(piece, done);
    const [segment, rest] = [piece.subarray(0, segmentBytes), piece.subarray(segmentBytes)];
    const next = (): void =>
      rest.length === 0 || this.destroyed ? done() : this._write(rest, _, done);
    line.freeAtMs = Math.max(line.freeAtMs, trueMs()) + segment.length / line.bytesPerMs;
    plan(line.freeAtMs - trueMs(), () => this.#transmit(segment, next), this.life);
  }

  #transmit(piece: Buffer, done: () => void): void {
    this.#touch();
    const bytes = Buffer.from(piece);
    this.bytesWritten += bytes.length;
    sentBytes.set(this.life.name, (sentBytes.get(this.life.name) ?? 0) + bytes.length);
    this.#sending += bytes.length;
    this.#send((to) => to.#receive(bytes));
    if (this.#sending < windowBytes) done();
    else this.#advance = done;
  }

  #receive(bytes: Buffer): void {
    if (this.destroyed) return;
    this.#touch();
    this.bytesRead += bytes.length;
    if (this.push(bytes)) this.#taken(bytes.length);
    else this.#unread += bytes.length;
  }

  #taken(bytes: number): void {
    this.#send((to) => {
      to.#sending -= bytes;
      const advance = to.#advance;
      if (advance === undefined || to.#sending >= windowBytes) return;
      to.#advance = undefined;
      advance();
    });
  }

  override _read(): void {
    const bytes = this.#unread;
    this.#unread = 0;
    if (bytes > 0) this.#taken(bytes);
  }

  override _final(done: (error?: Error) => void): void {
    if (this.connecting) return void this.once("connect", () => this._final(done));
    this.#send((to) => void to.push(null));
    done();
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    this.#release();
    this.setTimeout(0);
    this.#send((to) => to.#breakOff());
    done(error);
  }

  /** The process is over. Only the other end learns of it: here, no code may run any more. */
  #vanish(): void {
    // Node keeps idle connections for later requests, unless they cannot be written, and parsers with their sockets.
    Reflect.set(this, "writable", false);
    this.emit("agentRemove");
    const { parser } = this as { readonly parser?: object | null };
    if (parser) for (const name of Reflect.ownKeys(parser)) Reflect.set(parser, name, null);
    this.removeAllListeners();
    this.setTimeout(0);
    this.#send((to) => to.#breakOff());
    this.#other = undefined;
  }

  /** The other end is gone. */
  #breakOff(): void {
    this.#isBroken = true;
    const advance = this.#advance;
    this.#advance = undefined;
    advance?.();
    if (!this.readableEnded && !this.destroyed) this.push(null);
  }

  // ── what a socket has besides ──

  /** The process at the other end, unless it has closed the connection. */
  get peer(): Life | undefined {
    return this.#other?.destroyed === false ? this.#other.life : undefined;
  }

  get pending(): boolean {
    return this.connecting;
  }

  setTimeout(ms: number, onTimeout?: () => void): this {
    this.timeout = ms;
    if (this.#idle !== undefined) this.#idle.isCancelled = true;
    this.#idle = undefined;
    if (onTimeout !== undefined)
      if (ms > 0) this.once("timeout", onTimeout);
      else this.off("timeout", onTimeout);
    this.#touch();
    return this;
  }

  #touchedMs = 0;

  #touch(): void {
    this.#touchedMs = trueMs();
    if (this.timeout > 0 && this.#idle === undefined) this.#watch(this.timeout);
  }

  #watch(ms: number): void {
    const look = (): void => {
      this.#idle = undefined;
      const leftMs = this.#touchedMs + this.timeout - trueMs();
      if (leftMs > 0) this.#watch(leftMs);
      else this.emit("timeout");
    };
    this.#idle = plan(ms, look, this.life);
  }

  destroySoon(): void {
    if (this.writable) this.end();
    if (this.writableFinished) this.destroy();
    else this.once("finish", () => this.destroy());
  }

  resetAndDestroy(): this {
    return this.destroy();
  }

  address(): object {
    return { address: this.localAddress, port: this.localPort, family: "IPv4" };
  }

  setNoDelay(): this {
    return this;
  }

  setKeepAlive(): this {
    return this;
  }

  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }
}

interface Listener {
  readonly server: net.Server;
  readonly life: Life;
}

/** `port` or path → who listens there. All addresses are those of one machine. */
const listeners = new Map<string, Listener>();
const firstPort = 10_000;
let ports = firstPort;
/** Ports of clients, which are used again. */
const clientPorts = { from: 40_000, count: 25_000 };
let clients = 0;

/** Begins with a new machine, on which nobody listens. */
export function newNetwork(): void {
  favoured = undefined;
  fixedDelayMs = undefined;
  downlinks.clear();
  usualBytesPerMs = undefined;
  sentBytes.clear();
  listeners.clear();
  ports = firstPort;
  clients = 0;
}

/** Returns a port that nobody else got. */
export const newPort = (): number => ports++;

interface Place {
  readonly port?: number | string | undefined;
  readonly path?: string;
}
const stopTimer = clearInterval;

/**
 * Ends the timer of the real machine with which Node looks for slow requests. It would close connections at moments that
 * no seed decides, and keep the server in memory.
 */
function stopWatching(server: net.Server): void {
  const name = Object.getOwnPropertySymbols(server).find(
    ({ description }) => description === "http.server.connectionsCheckingInterval",
  );
  if (name !== undefined) stopTimer(Reflect.get(server, name) as NodeJS.Timeout);
}

type PlaceArgument = number | string | Place | (() => void) | undefined;

/** Reads the arguments of `listen` and `connect`: a port, a path or options, and a callback. */
function placeOf(given: readonly PlaceArgument[]): Place {
  const [at] = given;
  if (typeof at === "object") return at;
  return typeof at === "string" && Number.isNaN(Number(at)) ? { path: at } : { port: Number(at) };
}

function listen(this: net.Server, ...given: PlaceArgument[]): net.Server {
  const about = placeOf(given);
  const place = about.path ?? String(Number(about.port) > 0 ? about.port : newPort());
  const onListening = given.find((one) => typeof one === "function");
  if (typeof onListening === "function") this.once("listening", onListening);
  const server = this as net.Server & { _handle: unknown };
  const who = life();
  plan(0, () => {
    if (listeners.has(place))
      return void server.emit("error", broken("EADDRINUSE", `listen ${place}:`));
    listeners.set(place, { server, life: who });
    const release = who.atEnd(() => void listeners.delete(place));
    server._handle = {
      getsockname: (into: object) => {
        Object.assign(into, { address: "127.0.0.1", port: Number(place), family: "IPv4" });
        return 0;
      },
      close: () => {
        release();
        listeners.delete(place);
      },
      ref: () => undefined,
      unref: () => undefined,
    };
    server.emit("listening");
    stopWatching(server);
  });
  return this;
}

/** Connects to a port or path of this machine. */
function connect(...given: PlaceArgument[]): MemorySocket {
  const about = placeOf(given);
  const port = clientPorts.from + (clients++ % clientPorts.count);
  const client = new MemorySocket({ life: life(), port, allowHalfOpen: false });
  const onConnect = given.find((one) => typeof one === "function");
  if (typeof onConnect === "function") client.once("connect", onConnect);
  const place = about.path ?? String(about.port);
  const found = listeners.get(place);
  const refuse = (): void => void client.destroy(broken("ECONNREFUSED", `connect ${place}:`));
  if (found === undefined) {
    plan(delayMs.least, refuse);
    return client;
  }
  const there = new Way(client.life, found.life);
  there.send(() => {
    if (client.destroyed) return;
    const server = new MemorySocket({
      life: found.life,
      port: Number(place),
      allowHalfOpen: true,
    });
    server.join(client);
    found.server.emit("connection", server);
    new Way(found.life, client.life).send(() => {
      if (!client.destroyed) client.join(server);
    });
  });
  found.life.atEnd(() => {
    if (client.connecting) plan(0, refuse, client.life);
  });
  return client;
}

/** Fetches with Node's own HTTP client. It reads whole answers. */
async function simpleFetch(url: string | URL, options: RequestInit = {}): Promise<Response> {
  const { signal, method = "GET", body } = options;
  const headers = Object.fromEntries(new Headers(options.headers));
  const answer = await new Promise<http.IncomingMessage>((resolve, reject) => {
    const asked = http.request(url, { method, headers, ...(signal ? { signal } : {}) });
    asked.once("response", resolve).once("error", reject).end(body);
  });
  const bytes = Buffer.concat(await answer.toArray());
  const { statusCode: status = 0 } = answer;
  const fields = Object.entries(answer.headers).map(([name, value]) => [name, String(value)]);
  const isEmpty = [204, 205, 304].includes(status);
  return new Response(isEmpty ? null : bytes, { status, headers: new Headers(fields as never) });
}

/** Makes time stand still while the real machine does work that these objects give to other threads. */
function holdWork(): void {
  const wait = (on: object, names: readonly string[]): void => {
    for (const name of names) {
      const work = Reflect.get(on, name) as (...args: unknown[]) => Promise<unknown>;
      const value = function (this: unknown, ...args: unknown[]): Promise<unknown> {
        return hold(work.apply(this, args));
      };
      Object.defineProperty(on, name, { value });
    }
  };
  wait(Object.getPrototypeOf(crypto.subtle), ["digest", "importKey", "sign"]);
  wait(Response.prototype, ["arrayBuffer", "text", "json"]);
  wait(Blob.prototype, ["arrayBuffer", "text"]);
}

/** Replaces the network in this process, for all code that is loaded from now on. */
export function replaceNetwork(): void {
  net.Server.prototype.listen = listen as typeof net.Server.prototype.listen;
  Object.assign(net, { connect, createConnection: connect });
  const { prototype } = http.Agent as unknown as { prototype: Record<string, unknown> };
  const nameOf = prototype["getName"] as (options: object) => string;
  // Connections are kept for each process.
  prototype["getName"] = (options: object) => `${nameOf(options)}:${life().id}`;
  prototype["createConnection"] = connect;
  globalThis.fetch = simpleFetch as typeof fetch;
  holdWork();
  syncBuiltinESMExports();
}
