// Tier: quick
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { Readable } from "node:stream";
import { type TestContext, test } from "node:test";
import { SimBlobStore } from "../../../sim/index.ts";
import { ContentFetcher } from "../../../src/app/host/content/content-fetcher.ts";
import { briefTimeouts } from "../../../src/app/host/content/fetch-options.ts";
import { LargeContent } from "../../../src/app/host/content/large-content.ts";
import { PrefetchService } from "../../../src/app/host/publishing/index.ts";
import { Author, CodedError } from "../../../src/core/base/index.ts";
import { encodeChanges, signFetchRequest } from "../../../src/core/mirror/index.ts";
import { initialState } from "../../../src/core/replica/index.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";
import { bytesOf, digestOf } from "../../support/storage/blob-rules.ts";
import { noTakedowns } from "../../support/storage/no-takedowns.ts";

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

const log = { debug: () => undefined } as never;
const onBytes = (): void => undefined;

function host(): { blobs: SimBlobStore; content: LargeContent } {
  const [blobs, { signal }] = [new SimBlobStore(), new AbortController()];
  return { blobs, content: new LargeContent({ blobs, log, signal, onBytes }) };
}

test("an early fetch from a cheater neither delays nor spoils the one from an honest writer", {
  timeout: 20_000,
}, async (t) => {
  const hanging = await sourceOf(t, (_, response) => void response.write(Buffer.alloc(1000)));
  const short = await sourceOf(t, (_, response) => void response.end(Buffer.alloc(1000)));
  const honest = await sourceOf(t, (_, response) => void response.end(bytes));
  honest.server.on("request", ({ headers }) => assert.equal(headers.range, undefined));
  const { blobs, content } = host();
  await content.fetchEarly(short.url, { ...blob, by: "short" }, 60_000);
  assert.equal(await blobs.partialSize(blob.digest, `shortsize${blob.size}`), 0);
  content.fetchEarly(hanging.url, { ...blob, by: "hanging" }, 60_000).catch(() => undefined);
  await once(hanging.server, "request");
  await content.fetch(honest.url, blob, briefTimeouts(60_000));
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
    content.fetchEarly(url, { ...blob, by: "p" }, 5000),
    content.fetch(url, blob, briefTimeouts(5000)),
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
  content.fetchEarly(url, { ...blob, size: 2 ** 40, by: "p" }, 60_000).catch(() => undefined);
  await once(server, "request");
  await content.fetch(url, blob, briefTimeouts(60_000));
  assert.ok(blobs.has(blob.digest));
});

test("an early fetch that fails says nothing about the source", async (t) => {
  let asked = 0;
  const { url } = await sourceOf(t, (_, response) => {
    if (asked++ === 0) response.writeHead(503).end();
    else response.end(bytes);
  });
  const { blobs, content } = host();
  const early = assert.rejects(content.fetchEarly(url, { ...blob, by: "p" }, 5000));
  await Promise.all([early, content.fetch(url, blob, briefTimeouts(5000))]);
  assert.ok(blobs.has(blob.digest));
});

test("a source that was too slow for an early fetch gets no second turn", async (t) => {
  const { url } = await sourceOf(t, (_, response) => void response.end(bytes));
  const { blobs, content } = host();
  const put = t.mock.method(blobs, "putLarge", () =>
    Promise.reject(new CodedError("TOO_SLOW", "")),
  );
  const both = [
    content.fetchEarly(url, { ...blob, by: "p" }, 5000),
    content.fetch(url, blob, briefTimeouts(5000)),
  ];
  await Promise.all(both.map((one) => assert.rejects(one, { code: "TOO_SLOW" })));
  assert.equal(put.mock.callCount(), 1);
});

test("a source cannot skip bytes by a range that nobody asked for", async (t) => {
  const { url } = await sourceOf(t, (_, response) => void response.writeHead(206).end(bytes));
  const { blobs, content } = host();
  await blobs.putPart({ ...blob, offset: 0 }, [Buffer.alloc(blob.size + 1)]);
  await content.fetch(url, blob, briefTimeouts(5000));
  assert.ok(blobs.has(blob.digest));
});

test("an update with a wrong size is not complete, although its blob arrives meanwhile", async (t) => {
  const { blobs } = host();
  const leaf = { kind: "file", ...blob, size: blob.size + 7, executable: false } as const;
  const changes = [{ path: "f", leaf, expect: "absent" }] as const;
  const list = encodeChanges({ tree: "t", baseHeight: 0, changes });
  const ref = { digest: digestOf(list), bytes: list.length };
  await blobs.putSmall([{ digest: ref.digest, bytes: list }]);
  const liar = await sourceOf(t, (_, response) => {
    void blobs.putLarge({ ...blob, offset: 0 }, Readable.from([bytes])).then(() => response.end());
  });
  const fetcher = new ContentFetcher({ blobs, log, sources: () => [liar.url], onBytes });
  await assert.rejects(fetcher.ensure(ref), { name: "WrongSizeError" });
  const parted = { ...leaf, chunks: ref.digest };
  assert.equal(await fetcher.chunked.finish(parted), false);
});

test("early fetches of one blob with two sizes have two partial files", async (t) => {
  const { url } = await sourceOf(t, (_, response) => void response.end(bytes.subarray(1)));
  const { blobs, content } = host();
  const put = t.mock.method(blobs, "putLarge");
  const sizes = [blob.size, blob.size + 1];
  await Promise.all(sizes.map((size) => content.fetchEarly(url, { ...blob, size, by: "p" }, 5000)));
  assert.equal(new Set(put.mock.calls.map(({ arguments: [one] }) => one?.by)).size, 2);
});

const { network, verifier, signer } = castOf();
const nameOf = (writer: number): string => network.writers[writer]?.name ?? "";

test("a writer fetches two files at a time for a publisher, eight in all, and none from a convict", async () => {
  const keys = [..."abcde"].map((name) => signer(name));
  const first = initialState(network);
  const publishers = keys.map(({ publicKey: key }, i) => ({ key, name: `p${i}`, trees: ["demo"] }));
  const state = {
    ...first,
    policy: { ...first.policy, publishers },
    convicted: new Set([Author(3)]),
  };
  const running: ((isComplete: boolean) => void)[] = [];
  const service = new PrefetchService({
    network,
    verifier,
    takedowns: noTakedowns,
    writer: { state, submitFault: undefined },
    nodeKey: { publicKey: network.writers[0]?.nodeKey ?? assert.fail() },
    fetcher: { fetchEarly: () => new Promise((done) => running.push(done)) },
  });
  const ask = async (publisher: number, from = 1): Promise<string> => {
    const key = keys[publisher] ?? assert.fail();
    const about = {
      group: network.group,
      publisher: key.publicKey,
      tree: "demo",
      atMs: Date.now(),
    };
    const said = await service.fetch(
      signFetchRequest({ ...about, ...blob, from: nameOf(from) }, key),
    );
    return said.ok ? "done" : said.error.code;
  };
  assert.equal(await ask(0, 3), "BAD_REQUEST");
  const begun = [0, 0].map((one) => ask(one));
  assert.equal(await ask(0), "BUSY");
  begun.push(...[1, 1, 2, 2, 3, 3].map((one) => ask(one)));
  assert.equal(await ask(4), "BUSY");
  for (const done of running.splice(0)) done(true);
  assert.deepEqual(await Promise.all(begun), Array(8).fill("done"));
  void ask(0);
  assert.equal(running.length, 1, "the places are free again");
});
