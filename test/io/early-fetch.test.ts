import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { SimBlobStore } from "../../sim/index.ts";
import { LargeContent } from "../../src/app/replication/large-content.ts";
import { bytesOf, digestOf } from "../support/blob-rules.ts";

const bytes = bytesOf(1, 500_000);
const blob = { digest: digestOf(bytes), size: bytes.length, base: undefined };

async function sourceOf(t: TestContext, answer: RequestListener) {
  const server = createServer(answer).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => {
    server.closeAllConnections();
    server.close();
  });
  return { server, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };
}

function host(): { blobs: SimBlobStore; content: LargeContent } {
  const [blobs, { signal }] = [new SimBlobStore(), new AbortController()];
  const log = { debug: () => undefined } as never;
  return { blobs, content: new LargeContent({ blobs, log, signal, onBytes: () => undefined }) };
}

test("an early fetch from a cheater neither delays nor spoils the one from an honest writer", {
  timeout: 20_000,
}, async (t) => {
  const hanging = await sourceOf(t, (_, response) => void response.write(Buffer.alloc(1000)));
  const short = await sourceOf(t, (_, response) => void response.end(Buffer.alloc(1000)));
  const honest = await sourceOf(t, (_, response) => void response.end(bytes));
  honest.server.on("request", ({ headers }) => assert.equal(headers.range, undefined));
  const { blobs, content } = host();
  await content.early(short.url, { ...blob, by: "short" }, 60_000);
  assert.equal(await blobs.partialSize(blob.digest, "short"), 0);
  content.early(hanging.url, { ...blob, by: "hanging" }, 60_000).catch(() => undefined);
  await once(hanging.server, "request");
  await content.fetch(honest.url, blob, 60_000);
  assert.ok(blobs.has(blob.digest));
});

test("the same source is not asked twice", async (t) => {
  let asked = 0;
  const { url } = await sourceOf(t, (_, response) => {
    asked++;
    response.end(bytes);
  });
  const { blobs, content } = host();
  await Promise.all([
    content.early(url, { ...blob, by: "p" }, 5000),
    content.fetch(url, blob, 5000),
  ]);
  assert.deepEqual([blobs.has(blob.digest), asked], [true, 1]);
});

test("nobody waits for an early fetch of another size", { timeout: 20_000 }, async (t) => {
  let asked = 0;
  const { url, server } = await sourceOf(t, (_, response) => {
    if (asked++ === 0) response.write("endless");
    else response.end(bytes);
  });
  const { blobs, content } = host();
  content.early(url, { ...blob, size: 2 ** 40, by: "p" }, 60_000).catch(() => undefined);
  await once(server, "request");
  await content.fetch(url, blob, 60_000);
  assert.ok(blobs.has(blob.digest));
});
