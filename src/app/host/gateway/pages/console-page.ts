import { readFile } from "node:fs/promises";
import { promisify } from "node:util";
import { brotliCompress, gzip } from "node:zlib";
import type { FastifyInstance } from "fastify";
import Negotiator from "negotiator";

type Encoding = "br" | "gzip" | "identity";

const encoders: Readonly<Record<Encoding, (page: Buffer) => Promise<Buffer>>> = {
  br: promisify(brotliCompress),
  gzip: promisify(gzip),
  identity: (page) => Promise.resolve(page),
};

/** Serves the console: a page that asks all hosts and verifies their answers itself. The build puts it beside this file. */
export function consolePage(server: FastifyInstance): void {
  const made = new Map<Encoding, Promise<Buffer>>();
  const pageIn = (encoding: Encoding): Promise<Buffer> => {
    const known =
      made.get(encoding) ??
      readFile(new URL("./console.html", import.meta.url)).then(encoders[encoding]);
    made.set(encoding, known);
    return known;
  };
  server.get("/.smalti/console.html", async (request, reply) => {
    const offered: readonly Encoding[] = ["br", "gzip", "identity"];
    const [wished] = new Negotiator(request).encodings([...offered]);
    const encoding = offered.find((one) => one === wished) ?? "identity";
    if (encoding !== "identity") reply.header("content-encoding", encoding);
    return reply
      .header("cache-control", "no-cache")
      .header("vary", "accept-encoding")
      .type("text/html; charset=utf-8")
      .send(await pageIn(encoding));
  });
}
