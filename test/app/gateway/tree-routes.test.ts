// Tier: quick
import assert from "node:assert/strict";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import { afterEach, beforeEach, describe, test } from "node:test";
import Fastify, { type FastifyInstance } from "fastify";
import { treeRoutes } from "../../../src/app/host/gateway/index.ts";
import { MemoryHost } from "../../support/mirror/memory-host.ts";

const depth = 120;
const linksMax = 8;

describe("serving files of a tree over HTTP", () => {
  let server: FastifyInstance;
  let memory: MemoryHost;
  const deep = "d/".repeat(depth);
  const packument = { versions: { "1": { dist: { tarball: "https://elsewhere/p/-/p-1.tgz" } } } };

  beforeEach(() => {
    const links = Array.from({ length: linksMax }, (_, i): [string, string] => [
      `${deep}link${i}`,
      `${"../".repeat(depth)}${deep}${i === 0 ? "file" : `link${i - 1}`}`,
    ]);
    const files = {
      [`${deep}file`]: "deep",
      "p/index.json": JSON.stringify(packument),
      "p/-/p-1.tgz": "tarball",
      empty: "",
    };
    memory = new MemoryHost(files, Object.fromEntries(links));
    server = Fastify();
    const { host } = memory;
    treeRoutes(server, () => host);
  });
  afterEach(() => server.close());

  test("redirects and metalinks are right below the path of a proxy, too", async () => {
    const externalUrl = "https://host.example/mirror";
    const host = { ...memory.host, externalUrl, healthyMirrors: () => ["https://other.example"] };
    const behind = Fastify();
    treeRoutes(behind, () => host);
    try {
      const location = async (url: string, headers = {}): Promise<string> =>
        new URL(
          String((await behind.inject({ url, headers })).headers.location),
          `${externalUrl}${url}`,
        ).href;
      assert.equal(await location("/t/p"), `${externalUrl}/t/p/`);
      assert.equal(await location("/@3"), `${externalUrl}/@3/`);
      const date = { "accept-datetime": new Date(5000).toUTCString() };
      assert.equal(await location("/t/p/-/p-1.tgz", date), `${externalUrl}/@5/t/p/-/p-1.tgz`);
      const { body } = await behind.inject("/t/p/-/p-1.tgz.meta4");
      const urls = [...body.matchAll(/<url[^>]*>([^<]*)/g)].map(([, url]) => url);
      assert.deepEqual(urls, [
        `${externalUrl}/t/p/-/p-1.tgz`,
        "https://other.example/t/p/-/p-1.tgz",
      ]);
    } finally {
      await behind.close();
    }
    assert.equal((await server.inject("/t/p")).headers.location, "/t/p/");
  });

  test("a range of an empty file is the empty file", async () => {
    const answer = await server.inject({ url: "/t/empty", headers: { range: "bytes=0-" } });
    assert.deepEqual([answer.statusCode, answer.body], [200, ""]);
  });

  test("each directory on a path is read once, and once more for each link", async () => {
    for (const [name, hops] of [
      ["file", 0],
      ["none", 0],
      [`link${linksMax - 1}`, linksMax],
    ] as const) {
      memory.nodesRead = 0;
      const answer = await server.inject(`/t/${deep}${name}`);
      assert.equal(answer.statusCode, name === "none" ? 404 : 200);
      assert.ok(memory.nodesRead <= (hops + 1) * (depth + 3), `${name}: ${memory.nodesRead} nodes`);
    }
  });

  test("all spellings of a URL share one cached response", async () => {
    await server.inject("/t/p/-/p-1.tgz");
    memory.nodesRead = 0;
    const answer = await server.inject("/%74/%70/-%2fp%2d1.tgz");
    assert.equal(answer.body, "tarball");
    assert.equal(memory.nodesRead, 0);
  });

  test("what is asked for often is answered alike, until anything about it changes", async () => {
    let mirrors = ["https://one.example"];
    const { blobs, ...rest } = memory.host;
    const host = { ...rest, blobs: { ...blobs }, healthyMirrors: () => mirrors };
    const hot = Fastify();
    treeRoutes(hot, () => host);
    try {
      const base = await hot.listen({ host: "127.0.0.1", port: 0 });
      const path = "/t/p/-/p-1.tgz";
      // Fetch sends fields that curl does not.
      const ask = async (field = "User-Agent: curl"): Promise<string> => {
        const socket = connect(Number(new URL(base).port), "127.0.0.1");
        socket.end(`GET ${path} HTTP/1.1\r\nHost: a\r\n${field}\r\nConnection: close\r\n\r\n`);
        const lines = (await text(socket)).toLowerCase().split("\r\n");
        return lines
          .filter((line) => !line.startsWith("date:"))
          .sort()
          .join("\n");
      };
      const first = await ask();
      assert.match(first, /http\/1.1 200 ok/);
      assert.match(first, /^tarball$/m);
      assert.equal(await ask(), first);
      memory.blobsRead = 0;
      assert.equal(await ask(), first);
      assert.equal(memory.blobsRead, 0, "it was kept");
      assert.match(await ask("Range: bytes=0-2"), /http\/1.1 206/);
      const [, etag = ""] = /etag: (.*)/.exec(first) ?? [];
      assert.match(await ask(`If-None-Match: ${etag}`), /http\/1.1 304/);
      // The framework tells the client what is wrong.
      const { has } = host.blobs;
      host.blobs.has = () => {
        throw new Error("damaged");
      };
      assert.match(await ask(), /http\/1.1 500/);
      host.blobs.has = has;
      mirrors = ["https://two.example"];
      // A new height is served while the answer for the last one is made.
      const { stream } = host.blobs;
      host.blobs.stream = (...of) => {
        Object.assign(host, { servedHeight: 21 });
        return stream(...of);
      };
      assert.match(await ask(), /two\.example/);
      assert.match(await ask(), /smalti-height: 21/i);
    } finally {
      await hot.close();
    }
  });

  test("a packument is scanned once for all heights and all spellings of them", async () => {
    for (const pin of ["", "/@17", "/@017", "/@3", "/@1970-01-01"]) {
      const headers = { accept: "application/json", host: "mirror" };
      const { body } = await server.inject({ url: `${pin}/t/p`, headers });
      const { versions } = JSON.parse(body) as typeof packument;
      assert.equal(versions["1"].dist.tarball, `http://mirror${pin}/t/p/-/p-1.tgz`);
    }
    assert.equal(memory.blobsRead, 1);
  });
});
