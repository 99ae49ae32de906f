import type { RequestListener, Server } from "node:http";
import type { FastifyInstance } from "fastify";
import { LRUCache } from "lru-cache";
import type { Digest } from "../../../../core/base/index.ts";
import { answerBareRequests, headOf, type ReadyAnswers } from "./bare-requests.ts";
import type { TreeExchange, TreeHost } from "./tree-host.ts";

/** An answer as it was sent, and what it depends on. */
interface Sent {
  readonly height: number;
  readonly mirrors: readonly string[] | undefined;
  readonly digest: Digest;
  /** Names and values in turn. */
  readonly headers: string[];
  /** A view of `wire` once that exists, so that the content is in memory only once. */
  body: Buffer;
  /** Head and body, with the date of one second. */
  wire?: { readonly second: number; readonly bytes: Buffer };
}

const bytesMax = { all: 16 * 1024 * 1024, each: 64 * 1024 };
/** Memory of an answer besides its body and its URL. */
const entryBytes = 2048;

/**
 * Fields of a request on which the answer for a file does not depend, unless the client asks for JSON. Bound: constant:
 * eleven names.
 */
const ordinary: ReadonlySet<string> = new Set([
  ...["accept", "accept-encoding", "accept-language", "cache-control"],
  ...["connection", "host", "pragma", "user-agent"],
  ...["x-forwarded-for", "x-forwarded-proto", "x-real-ip"],
]);

function isOrdinary(fields: readonly string[]): boolean {
  let hosts = 0;
  for (let i = 0; i < fields.length; i += 2) {
    const name = fields[i]?.toLowerCase() ?? "";
    if (!ordinary.has(name) || (name === "accept" && fields[i + 1]?.includes("json") === true))
      return false;
    if (name === "host") hosts++;
  }
  return hosts === 1;
}

/** Repeats the answers for small files that are asked for often, before the framework sees the request. */
export class HotFiles implements ReadyAnswers {
  readonly isOrdinary = isOrdinary;
  readonly #answers = new LRUCache<string, Sent>({
    maxSize: bytesMax.all,
    maxEntrySize: bytesMax.each + entryBytes,
    sizeCalculation: ({ body }, url) => body.length + url.length + entryBytes,
  });
  readonly #server: Server;
  readonly #now: () => TreeHost;
  /** The host that made them: another one in each epoch. */
  #host: TreeHost | undefined;

  constructor(framework: FastifyInstance, now: () => TreeHost) {
    const { server } = framework;
    this.#server = server;
    this.#now = now;
    const others = server.listeners("request") as RequestListener[];
    server.removeAllListeners("request");
    server.on("request", (request, response) => {
      const { method, url = "", rawHeaders } = request;
      const sent = this.#find(url);
      // Without a socket, it waits for an earlier answer of its connection. The framework counts those.
      const isReady = sent !== undefined && method === "GET" && response.socket !== null;
      if (isReady && isOrdinary(rawHeaders)) response.writeHead(200, sent.headers).end(sent.body);
      else for (const other of others) other.call(server, request, response);
    });
    answerBareRequests(framework, this);
  }

  wireOf(url: string): Buffer | undefined {
    const sent = this.#find(url);
    const second = Math.floor(Date.now() / 1000);
    if (sent === undefined || sent.wire?.second === second) return sent?.wire?.bytes;
    // New bytes, since the old ones may still be on their way to a slow client.
    const head = headOf(this.#server, sent.headers, new Date(1000 * second).toUTCString());
    const bytes = Buffer.allocUnsafeSlow(head.length + sent.body.length);
    bytes.set(head);
    bytes.set(sent.body, head.length);
    sent.body = bytes.subarray(head.length);
    sent.wire = { second, bytes };
    return bytes;
  }

  /** Returns what remembers the answer that is about to be made for a whole file, once its bytes are read. */
  keeper(
    { host, request, reply }: TreeExchange & { readonly host: TreeHost },
    digest: Digest,
  ): (body: Buffer) => void {
    const of = { height: host.servedHeight, mirrors: host.duplicates?.(), digest };
    return (body) => {
      const { url = "", rawHeaders } = request.raw;
      // A proxy looks for a newer state first.
      if (host !== this.#host || host.bring !== undefined || url.includes("?")) return;
      if (!isOrdinary(rawHeaders)) return;
      const fields = Object.entries(reply.getHeaders());
      const headers = fields.flatMap(([name, value]) => [name, String(value)]);
      this.#answers.set(url, { ...of, headers, body });
    };
  }

  /** Finds the answer to an ordinary request, if it is the one that the framework would give. */
  #find(url: string): Sent | undefined {
    try {
      const host = this.#now();
      if (host !== this.#host) this.#answers.clear();
      this.#host = host;
      const sent = this.#answers.get(url);
      if (sent === undefined) return undefined;
      const isSame = sent.height === host.servedHeight && sent.mirrors === host.duplicates?.();
      if (isSame && host.blobs.has(sent.digest)) return sent;
      this.#answers.delete(url);
    } catch {
      // The framework meets the same error, and tells the client.
    }
    return undefined;
  }
}
