import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { describe, type TestContext, test } from "node:test";
import { rootOfLeaves } from "../../../src/app/client/trees/publish/local-root.ts";
import { ContentClient } from "../../../src/app/client/trees/read/content-client.ts";
import { FetchedNodes } from "../../../src/app/client/trees/read/fetched-nodes.ts";
import { ServerPool } from "../../../src/app/client/trees/read/server-pool.ts";
import { SourceShares } from "../../../src/app/client/trees/read/source-shares.ts";
import { parseHint, relatedNodes } from "../../../src/app/host/gateway/api/related-nodes.ts";
import { relatedBytesMax } from "../../../src/app/shared/api/index.ts";
import { ChunkSums } from "../../../src/app/shared/chunk-sums/index.ts";
import { bulkHeader } from "../../../src/app/shared/http/index.ts";
import { type Digest, limits } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { chunksDigest } from "../../../src/core/mirror/index.ts";

async function serve(t: TestContext, listener: RequestListener): Promise<string> {
  const server = createServer(listener);
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

describe("requests for the directories along a path", () => {
  const nodes = new Map<Digest, Uint8Array>();
  const leaf = { kind: "file", digest: sha256(Buffer.of(1)), size: 1, executable: false } as const;
  const paths = [300, 5000].flatMap((count) =>
    Array.from({ length: count }, (_, i) => `t/a/b/c/${count}/f${i}`),
  );
  const root = rootOfLeaves(new Map(paths.map((path) => [path, { leaf }])), nodes) as Digest;
  const read = (digest: Digest) => nodes.get(digest);
  type Related = (digests: Digest[], hint: unknown) => readonly Digest[];
  const honest: Related = (digests, hint) =>
    relatedNodes(read, digests, parseHint(hint) ?? "directories");

  /** Lists a directory, and returns the number of requests, which are all sequential. */
  async function list(t: TestContext, related: Related, stored = read) {
    let requests = 0;
    const url = await serve(t, async (request, response) => {
      requests++;
      const body = (await json(request)) as { digests: Digest[]; related: unknown };
      for (const digest of [...body.digests, ...related(body.digests, body.related)]) {
        const node = stored(digest) ?? Buffer.of();
        response.write(Buffer.concat([bulkHeader(digest, node.length), node]));
      }
      response.end();
    });
    const pool = new ServerPool({ servers: [url] });
    const fetched = new FetchedNodes(pool);
    const entry = await fetched.entry(root, ["t", "a", "b", "c", "300"]);
    assert.ok(entry?.kind === "directory");
    await fetched.load(entry.root, false);
    assert.equal(fetched.store.list(entry.root).length, 300);
    return { requests, pool };
  }

  test("one request lists a directory five levels deep", async (t) => {
    assert.equal((await list(t, honest)).requests, 1);
  });

  test("a host that ignores the hint gets a request per level", async (t) => {
    assert.ok((await list(t, () => [])).requests >= 6);
  });

  test("a forged related node is rejected", async (t) => {
    const forged = sha256(Buffer.of(2));
    const { pool } = await list(
      t,
      (digests, hint) => [...honest(digests, hint), forged],
      (digest) => read(digest === forged ? root : digest),
    ).catch((error: { code: string }) => ({ pool: error.code }));
    assert.equal(pool, "VERIFICATION_FAILED");
  });

  test("a client stops reading an excess of related nodes", async (t) => {
    const { pool } = await list(t, () => [...nodes.keys()]);
    assert.ok(pool.isAvoided(pool.servers[0] ?? ""));
  });

  test("a host bounds the related nodes, and ignores a malformed hint", () => {
    const related = relatedNodes(read, [root], { root, path: ["t", "a", "b", "c", "5000"] });
    const bytes = related.reduce((sum, digest) => sum + (read(digest)?.length ?? 0), 0);
    assert.ok(bytes > relatedBytesMax / 2 && bytes <= relatedBytesMax);
    for (const path of [[""], ["\ud800", ".."], ["t", "x".repeat(4096)]])
      relatedNodes(read, [root], { root, path });
    for (const hint of [null, 1, { root }, { root, path: [1] }, { root: "", path: [] }])
      assert.equal(parseHint(hint), undefined);
  });
});

describe("a download from several distant servers", () => {
  class DistantClient extends ContentClient {
    override get distantSources(): readonly string[] {
      return this.standings.filter(({ isAvoided }) => !isAvoided).map(({ url }) => url);
    }
  }
  type Kind = "honest" | "lying" | "hanging" | "dripping";

  async function download(
    t: TestContext,
    kinds: readonly Kind[],
    { start = 0, isListWrong = false } = {},
  ) {
    const content = randomBytes(40 * limits.blobChunkBytes + 5);
    const sums = new ChunkSums();
    sums.update(isListWrong ? Buffer.alloc(content.length) : content);
    const list = sums.list();
    const sent = kinds.map(() => 0);
    const listenerOf =
      (kind: Kind, i: number): RequestListener =>
      (request, response) => {
        if (request.url?.endsWith("/chunks")) return void response.end(list);
        const [, from, to] = /bytes=(\d+)-(\d*)/.exec(request.headers.range ?? "") ?? [];
        const part = content.subarray(Number(from ?? 0), to ? Number(to) + 1 : undefined);
        sent[i] = (sent[i] ?? 0) + part.length;
        if (kind === "hanging") return;
        response.writeHead(from === undefined ? 200 : 206);
        if (kind !== "dripping")
          return void response.end(kind === "lying" ? Buffer.alloc(part.length) : part);
        const timer = setInterval(() => response.write("x"), 100);
        response.on("close", () => clearInterval(timer));
      };
    const servers = await Promise.all(kinds.map((kind, i) => serve(t, listenerOf(kind, i))));
    const client = new DistantClient({ servers, timeoutMs: 2000 });
    let pieces: Uint8Array[] = [content.subarray(0, start)];
    await client.large(
      { digest: sha256(content), size: content.length, chunks: chunksDigest(list) },
      {
        offset: async () => Buffer.concat(pieces).length,
        hash: async () => createHash("sha256").update(Buffer.concat(pieces)),
        write: async (piece) => void pieces.push(Buffer.from(piece)),
        reset: async () => {
          pieces = [];
        },
      },
    );
    assert.ok(Buffer.concat(pieces).equals(content));
    const liars = client.lies.map(({ server }) => kinds[servers.indexOf(server)]);
    return { sent, liars, size: content.length };
  }

  test("every server sends a part, and no byte is sent twice", async (t) => {
    const { sent, size } = await download(t, ["honest", "honest", "honest", "honest"]);
    assert.ok(sent.every((bytes) => bytes > 0));
    assert.equal(
      sent.reduce((a, b) => a + b),
      size,
    );
  });

  test("it resumes within a chunk", async (t) => {
    const start = 3 * limits.blobChunkBytes;
    const { sent, size } = await download(t, ["honest", "honest"], { start: start + 7 });
    assert.equal(
      sent.reduce((a, b) => a + b),
      size - start,
    );
  });

  test("it survives lying, hanging and dripping servers, and blames only the liar", async (t) => {
    const { liars } = await download(t, ["honest", "lying", "hanging", "dripping"]);
    assert.deepEqual(liars, ["lying"]);
  });

  test("a publisher's wrong chunk list neither stops it nor blames a server", async (t) => {
    assert.deepEqual((await download(t, ["honest", "honest"], { isListWrong: true })).liars, []);
  });

  test("servers get requests in proportion to their speed", () => {
    const shares = new SourceShares();
    shares.begin("slow")(1000, 1);
    shares.begin("fast")(3100, 1);
    const chosen = Array.from({ length: 8 }, () => {
      const server = shares.choose(["slow", "fast"]) ?? "";
      shares.begin(server);
      return server;
    });
    assert.equal(chosen.filter((server) => server === "slow").length, 2);
    assert.equal(shares.hasRoom, false);
  });
});
