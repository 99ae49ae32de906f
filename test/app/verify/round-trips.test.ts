// Tier: quick
import assert from "node:assert/strict";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { describe, type TestContext, test } from "node:test";
import { rootOfLeaves } from "../../../src/app/client/local/local-root.ts";
import { FetchedNodes } from "../../../src/app/client/verify/read/fetched-nodes.ts";
import { ServerPool } from "../../../src/app/client/verify/read/server-pool.ts";
import { parseHint, relatedNodes } from "../../../src/app/host/gateway/api/related-nodes.ts";
import { relatedBytesMax } from "../../../src/app/shared/api/index.ts";
import { bulkHeader } from "../../../src/app/shared/http/index.ts";
import type { Digest } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";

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
