import { readFile } from "node:fs/promises";
import { promisify } from "node:util";
import { brotliCompress, gzip } from "node:zlib";
import type { FastifyInstance } from "fastify";
import Negotiator from "negotiator";
import { consoleRoute } from "../../../shared/api/index.ts";

type Encoding = "br" | "gzip" | "identity";

const encoders: Readonly<Record<Encoding, (page: Buffer) => Promise<Buffer>>> = {
  br: promisify(brotliCompress),
  gzip: promisify(gzip),
  identity: (page) => Promise.resolve(page),
};

/**
 * Serves the console: a page that queries all hosts and verifies their responses itself. The build puts it beside this
 * file.
 */
export function consolePage(server: FastifyInstance): void {
  const cache = new Map<Encoding, Promise<Buffer>>();
  const encodedPage = (encoding: Encoding): Promise<Buffer> => {
    const page =
      cache.get(encoding) ??
      readFile(new URL("./console.html", import.meta.url)).then(encoders[encoding]);
    cache.set(encoding, page);
    return page;
  };
  server.get(consoleRoute.route, async (request, reply) => {
    const offered: readonly Encoding[] = ["br", "gzip", "identity"];
    const [preferred] = new Negotiator(request).encodings([...offered]);
    const encoding = offered.find((candidate) => candidate === preferred) ?? "identity";
    if (encoding !== "identity") reply.header("content-encoding", encoding);
    return reply
      .header("cache-control", "no-cache")
      .header("vary", "accept-encoding")
      .type("text/html; charset=utf-8")
      .send(await encodedPage(encoding));
  });
}
