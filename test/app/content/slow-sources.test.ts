// Tier: ci

import assert from "node:assert/strict";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { describe, type TestContext, test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { SimBlobStore } from "../../../sim/index.ts";
import { ContentClient } from "../../../src/app/client/verify/read/content-client.ts";
import { BlobFetcher } from "../../../src/app/host/content/blob-fetcher.ts";
import { type BlobNeed, bestEffort } from "../../../src/app/host/content/fetch-options.ts";
import { bulkHeader } from "../../../src/app/shared/http/index.ts";
import type { Digest } from "../../../src/core/base/index.ts";
import { createBodyServer } from "../../support/http/body-server.ts";
import { serveFor } from "../../support/http/local-server.ts";
import { bytesOf, digestOf } from "../../support/storage/blob-rules.ts";

const quiet = { info: () => undefined, warn: () => undefined, debug: () => undefined } as never;
const small = new Map(
  Array.from({ length: 40 }, (_, i) => bytesOf(i, 100)).map((bytes) => [digestOf(bytes), bytes]),
);
const wanted = new Map([...small].map(([digest, bytes]) => [digest, bytes.length]));

function drip(response: ServerResponse): void {
  response.write(bulkHeader(digestOf(bytesOf(0, 1)), 100_000));
  const timer = setInterval(() => response.write("."), 50);
  response.once("close", () => clearInterval(timer));
}

/** Starts a source of {@link small}. It sends this many of the requested blobs, then ends or trickles. */
async function sourceOf(t: TestContext, most: number, then: "ends" | "drips") {
  const asked: number[] = [];
  const server = createBodyServer((_, response, body) => {
    const { digests } = JSON.parse(String(body)) as { digests: Digest[] };
    asked.push(digests.length);
    for (const digest of digests.slice(0, most))
      response.write(
        Buffer.concat([bulkHeader(digest, 100), small.get(digest) ?? Buffer.alloc(0)]),
      );
    if (then === "ends") response.end();
    else drip(response);
  });
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  t.after(() => server.close().closeAllConnections());
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, asked };
}

async function fetchFrom(near: string, writer: string): Promise<void> {
  const blobs = new SimBlobStore();
  await new BlobFetcher({
    blobs,
    log: quiet,
    sources: () => [writer],
    onBytes: () => undefined,
    swarm: { neighbours: () => [near], writers: () => [writer] },
  }).fetch(wanted, {});
  assert.ok([...small.keys()].every((digest) => blobs.has(digest)));
}

test("a neighbour that trickles is dropped for a writer, and what it sent is kept", {
  timeout: 14_000,
}, async (t) => {
  const [near, writer] = [await sourceOf(t, 1, "drips"), await sourceOf(t, 40, "ends")];
  await fetchFrom(near.url, writer.url);
  assert.deepEqual(writer.asked, [40, 39], "a probe, and a request for the rest");
});

test("a neighbour that gives one blob at a time is not the only source for long", async (t) => {
  const [near, writer] = [await sourceOf(t, 1, "ends"), await sourceOf(t, 40, "ends")];
  await fetchFrom(near.url, writer.url);
  assert.deepEqual([near.asked, writer.asked], [[40, 39, 38], [37]]);
});

test("nor is one that gives just enough in each round", async (t) => {
  const [near, writer] = [await sourceOf(t, 3, "ends"), await sourceOf(t, 40, "ends")];
  await fetchFrom(near.url, writer.url);
  assert.deepEqual([near.asked.length, writer.asked], [13, [1]]);
});

test("a neighbour that gives a good part at a time spares the writers", async (t) => {
  const [near, writer] = [await sourceOf(t, 10, "ends"), await sourceOf(t, 40, "ends")];
  await fetchFrom(near.url, writer.url);
  assert.deepEqual(writer.asked, []);
});

test("a client drops a server that trickles for the next one", { timeout: 14_000 }, async (t) => {
  const sources = [await sourceOf(t, 1, "drips"), await sourceOf(t, 40, "ends")];
  const client = new ContentClient({ servers: sources.map(({ url }) => url) });
  for await (const { digest, bytes } of client.smallBlobs(small.keys()))
    assert.equal(digestOf(bytes), digest);
  assert.deepEqual(
    sources.map(({ asked }) => asked),
    [[40], [39]],
  );
});

/** Starts four honest sources behind a line of 20 kB/s. `asked` counts the requests. */
async function slowLineTo(t: TestContext, all: readonly Uint8Array[]) {
  const blobs = new Map(all.map((bytes) => [digestOf(bytes), bytes]));
  const line = { urls: [] as string[], asked: 0 };
  const bulkResponse = (body: string) =>
    Buffer.concat(
      (JSON.parse(body) as { digests: Digest[] }).digests.flatMap((digest) => {
        const bytes = blobs.get(digest) ?? Buffer.alloc(0);
        return [bulkHeader(digest, bytes.length), bytes];
      }),
    );
  for (let i = 0; i < 4; i++) {
    const server = createBodyServer(({ url = "" }, response, body) => {
      line.asked++;
      let rest = blobs.get(url.slice(-64) as Digest) ?? bulkResponse(String(body));
      const timer = setInterval(() => {
        response.write(rest.subarray(0, 1000));
        rest = rest.subarray(1000);
        if (rest.length > 0) return;
        clearInterval(timer);
        response.end();
      }, 50);
      response.once("close", () => clearInterval(timer));
    });
    await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
    t.after(() => server.close().closeAllConnections());
    line.urls.push(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  }
  return line;
}

test("a host on a slow line keeps its source, and probes one other for each fetch", async (t) => {
  const all = [bytesOf(1, 50_000), bytesOf(2, 50_000), bytesOf(3, 140_000)];
  const line = await slowLineTo(t, all);
  const parts = { blobs: new SimBlobStore(), log: quiet, onBytes: () => undefined };
  const fetcher = new BlobFetcher({ ...parts, sources: () => line.urls });
  for (const bytes of all)
    await fetcher.fetch([[digestOf(bytes), bytes.length]], { hint: line.urls[0] });
  assert.equal(line.asked, 2 * all.length);
});

test("the only source that has a blob gets its time, however long the others take to deny it", async (t) => {
  const bytes = bytesOf(1, 50_000);
  const line = await slowLineTo(t, [bytes]);
  const empty = createServer(
    (_, response) => void setTimeout(() => response.writeHead(404).end(), 400),
  );
  await new Promise<void>((done) => empty.listen(0, "127.0.0.1", done));
  t.after(() => empty.close().closeAllConnections());
  const others = [..."abc"].map(
    (name) => `http://127.0.0.1:${(empty.address() as AddressInfo).port}/${name}`,
  );
  const [hint = ""] = line.urls;
  const parts = { blobs: new SimBlobStore(), log: quiet, onBytes: () => undefined };
  const fetcher = new BlobFetcher({ ...parts, sources: () => [hint, ...others] });
  await fetcher.fetch([[digestOf(bytes), bytes.length]], { hint, isNeeded: bestEffort });
  assert.deepEqual([parts.blobs.has(digestOf(bytes)), line.asked], [true, 1]);
});

test("a writer drops a source that trickles once another one has the content", {
  timeout: 14_000,
}, async (t) => {
  const hint = (await sourceOf(t, 0, "drips")).url;
  let requests = 0;
  const other = createBodyServer((_, response, body) => {
    const { digests } = JSON.parse(String(body)) as { digests: Digest[] };
    // The publisher's upload arrives after the second probe.
    for (const [digest, bytes] of ++requests > 2 ? small : [])
      if (digests.includes(digest)) response.write(Buffer.concat([bulkHeader(digest, 100), bytes]));
    response.end();
  });
  await new Promise<void>((done) => other.listen(0, "127.0.0.1", done));
  t.after(() => other.close().closeAllConnections());
  const sources = [hint, `http://127.0.0.1:${(other.address() as AddressInfo).port}`];
  const parts = { blobs: new SimBlobStore(), log: quiet, onBytes: () => undefined };
  const fetcher = new BlobFetcher({ ...parts, sources: () => sources });
  t.after(() => fetcher.stop());
  await fetcher.fetch(wanted, { hint });
  assert.ok([...small.keys()].every((digest) => parts.blobs.has(digest)));
});

/** Starts a writer that answers every request with `answer`. */
async function claimant(t: TestContext, answer: (response: ServerResponse) => void) {
  const writer = { url: "", asked: 0 };
  const server = createServer((_, response) => {
    writer.asked++;
    answer(response);
  });
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  t.after(() => server.close().closeAllConnections());
  writer.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return writer;
}

const one = bytesOf(1, 100);
const afterSilence = (ms: number) => (response: ServerResponse) => {
  const whole = Buffer.concat([bulkHeader(digestOf(one), one.length), one]);
  const timer = setTimeout(() => response.end(whole), ms);
  response.once("close", () => clearTimeout(timer));
};
const nothing = (response: ServerResponse) => response.end();

async function fetchOne(t: TestContext, writers: readonly { url: string }[], isNeeded?: BlobNeed) {
  const parts = { blobs: new SimBlobStore(), log: quiet, onBytes: () => undefined };
  const fetcher = new BlobFetcher({ ...parts, sources: () => writers.map(({ url }) => url) });
  t.after(() => fetcher.stop());
  const how = { hint: writers[0]?.url, isNeeded };
  await fetcher.fetch([[digestOf(one), one.length]], how);
  assert.ok(parts.blobs.has(digestOf(one)));
}

// Without a comparison, a source that trickles is dropped after 15 s. The shorter timeout below would notice that.
describe("slow writers take turns", { concurrency: true, timeout: 30_000 }, () => {
  test("a source that is slow to respond is tried, although the first one trickles", async (t) => {
    const [hint, honest] = [await claimant(t, drip), await claimant(t, afterSilence(1500))];
    await fetchOne(t, [hint, honest]);
    assert.ok(hint.asked <= 3, `${hint.asked} requests`);
  });

  test("a source that trickles does not keep its precedence over an honest one", {
    timeout: 14_000,
  }, async (t) => {
    await fetchOne(t, [await claimant(t, afterSilence(1500)), await claimant(t, drip)]);
  });

  test("a source that lacks the content makes nobody give up a slow one", async (t) => {
    const writers = [await claimant(t, afterSilence(4500)), await claimant(t, nothing)];
    await fetchOne(t, writers, bestEffort);
  });

  test("the only source is not interrupted", async (t) => {
    const only = await claimant(t, afterSilence(1500));
    await fetchOne(t, [only]);
    assert.equal(only.asked, 1);
  });
});

for (const [broken, requests] of [
  [1, 5],
  [2, 9],
] as const)
  test(`with ${broken} of 4 sources broken, three dropped files take ${requests} rounds`, async (t) => {
    const fail = (response: ServerResponse) => response.writeHead(500).end();
    const writers = await Promise.all(
      [0, 1, 2, 3].map((i) => claimant(t, i < broken ? fail : nothing)),
    );
    const parts = { blobs: new SimBlobStore(), log: quiet, onBytes: () => undefined };
    const fetcher = new BlobFetcher({ ...parts, sources: () => writers.map(({ url }) => url) });
    for (let i = 0; i < 3; i++)
      await fetcher.fetch([[digestOf(bytesOf(i, 100)), 100]], { isNeeded: bestEffort });
    assert.equal(writers[3]?.asked, requests);
  });

test("the only source of old content is used as soon as it has recovered, and then gets long timeouts again", async (t) => {
  let respond = (response: ServerResponse): void => void response.destroy();
  const writers = await Promise.all(
    [0, 1, 2, 3].map((i) => claimant(t, i === 0 ? (response) => respond(response) : nothing)),
  );
  const parts = { blobs: new SimBlobStore(), log: quiet, onBytes: () => undefined };
  const fetcher = new BlobFetcher({ ...parts, sources: () => writers.map(({ url }) => url) });
  const stored: boolean[] = [];
  for (const next of [respond, afterSilence(0), afterSilence(2000)]) {
    respond = next;
    await parts.blobs.remove([digestOf(one)]);
    await fetcher.fetch([[digestOf(one), one.length]], { isNeeded: bestEffort });
    stored.push(parts.blobs.has(digestOf(one)));
  }
  assert.deepEqual(stored, [false, true, true]);
});

test("a reader does not keep asking for offers of content that all hosts may have dropped", async (t) => {
  const writer = await claimant(t, nothing);
  const sources = () => [writer.url];
  const parts = { blobs: new SimBlobStore(), log: quiet, onBytes: () => undefined, sources };
  const fetcher = new BlobFetcher({ ...parts, swarm: { neighbours: () => [], writers: sources } });
  const [digest, size] = [digestOf(one), one.length];
  const update = { changes: digest, pieces: [{ digest, size }] };
  await fetcher.fetch([[digest, size]], { update, isNeeded: bestEffort });
  assert.equal(writer.asked, 4, "three requests for offers, and one for the content");
});

test("a client on a slow link tries one other server, and stays with the first", async (t) => {
  const all = Array.from({ length: 150 }, (_, i) => bytesOf(i, 1000));
  const line = await slowLineTo(t, all);
  const missing = new Set(all.map(digestOf));
  for await (const { digest } of new ContentClient({ servers: line.urls }).smallBlobs([...missing]))
    missing.delete(digest);
  assert.deepEqual([missing.size, line.asked], [0, 2]);
});

test("a fetch without sources ends once the blob has arrived by an upload", {
  timeout: 14_000,
}, async (t) => {
  const blobs = new SimBlobStore();
  const sources = t.mock.fn((): string[] => []);
  const fetcher = new BlobFetcher({ blobs, log: quiet, onBytes: () => undefined, sources });
  t.after(() => fetcher.stop());
  const fetched = fetcher.fetch([[digestOf(one), one.length]], {});
  while (sources.mock.callCount() < 2) await turn();
  await blobs.putSmall([{ digest: digestOf(one), bytes: one }]);
  await assert.doesNotReject(fetched);
});

test("files that would fit a bulk response arrive from a source whose connections keep breaking", {
  timeout: 14_000,
}, async (t) => {
  const all = new Map(
    [1, 2].map((i) => bytesOf(i, 300_000)).map((bytes) => [digestOf(bytes), bytes]),
  );
  const source = await serveFor(t, ({ url = "", headers: { range } }, response) => {
    const bytes = all.get(url.slice(-64) as Digest);
    const start = Number(/\d+/.exec(range ?? "")?.[0] ?? 0);
    if (bytes === undefined) response.destroy();
    else response.writeHead(range ? 206 : 200).end(bytes.subarray(start, start + 200_000));
  });
  const parts = { blobs: new SimBlobStore(), log: quiet, onBytes: () => undefined };
  const fetcher = new BlobFetcher({ ...parts, sources: () => [source] });
  t.after(() => fetcher.stop());
  await fetcher.fetch(
    [...all].map(([digest, { length }]) => [digest, length] as const),
    {},
  );
  assert.ok([...all.keys()].every((digest) => parts.blobs.has(digest)));
});
