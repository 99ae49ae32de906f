// Tier: quick
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { type TestContext, test } from "node:test";
import { SimBlobStore } from "../../../sim/kernel/blob-store.ts";
import { BlobFetcher } from "../../../src/app/host/content/blob-fetcher.ts";
import { briefTimeouts } from "../../../src/app/host/content/fetch-options.ts";
import { LargeContent } from "../../../src/app/host/content/large-content.ts";
import { limits } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { serveFor } from "../../support/http/local-server.ts";
import { tier } from "../../support/scope.ts";
import { until } from "../../support/until.ts";

const content = randomBytes(4_500_000);
const digest = sha256(content);
const ignore = (): undefined => undefined;

/** A fetcher with an honest source, and a hinted one that sends `bytes` at 100 kB/s. */
async function setUp(t: TestContext, bytes: Uint8Array, size: number) {
  const seen = { streams: 0, sent: 0 };
  const slow = await serveFor(t, ({ method }, response) => {
    if (method === "HEAD") return void response.end();
    seen.streams++;
    response.writeHead(200, { "content-length": size });
    let offset = 0;
    const timer = setInterval(() => {
      response.write(bytes.subarray(offset, offset + 10_000));
      offset += 10_000;
      seen.sent = Math.max(seen.sent, offset);
      if (offset >= size) response.end();
    }, 100);
    response.on("close", () => clearInterval(timer));
  });
  const honest = await serveFor(t, (_, response) => response.end(content));
  const blobs = new SimBlobStore();
  const log = { debug: ignore, info: ignore, warn: ignore };
  const fetcher = new BlobFetcher({
    blobs,
    log,
    onBytes: ignore,
    sources: () => [slow, honest],
  } as never);
  t.after(() => fetcher.stop());
  return { blobs, fetcher, slow, honest, seen };
}

test("a transfer for a false size delays no other fetch of that digest", {
  timeout: 14_000,
}, async (t) => {
  const { blobs, fetcher, slow, honest, seen } = await setUp(t, Buffer.alloc(2 ** 23), 1e12);
  fetcher.fetch([[digest, 1e12]], { hint: slow }).catch(ignore);
  await until(async () => seen.streams > 0, 5000, "the endless transfer runs");
  await fetcher.fetch([[digest, content.length]], { hint: honest });
  assert.ok(blobs.has(digest));
});

test(
  "a source just above the minimum rate gives way to another that has the blob",
  tier("ci"),
  async (t) => {
    // It never sends the last byte, but stays fast enough for 45 s.
    const { blobs, fetcher, slow, seen } = await setUp(t, content.subarray(0, -1), content.length);
    await fetcher.fetch([[digest, content.length]], { hint: slow });
    assert.deepEqual([blobs.has(digest), seen.streams], [true, 1]);
    assert.ok(seen.sent < content.length - 1, "it was dropped while it was still sending");
  },
);

const [decoy, update] = [sha256(Buffer.from("decoy")), sha256(Buffer.from("update"))];

test("a transfer for another update delays a fetch only briefly, and cannot spoil it", {
  timeout: 14_000,
}, async (t) => {
  const { blobs, fetcher, slow, honest, seen } = await setUp(
    t,
    Buffer.alloc(2 ** 23),
    content.length,
  );
  const decoyFetch = fetcher.fetch([[digest, content.length]], { hint: slow, changes: decoy });
  await until(async () => seen.sent > 0, 5000, "the decoy's transfer runs");
  await fetcher.fetch([[digest, content.length]], { hint: honest, changes: update });
  assert.ok(blobs.has(digest));
  await decoyFetch;
});

test("a source is not blamed for the wrong bytes of an earlier one", async (t) => {
  const ranges: unknown[] = [];
  const source = await serveFor(t, ({ headers: { range } }, response) => {
    ranges.push(range);
    if (range === undefined) return void response.end(content);
    const headers = { "content-range": `bytes 1-${content.length - 1}/${content.length}` };
    response.writeHead(206, headers).end(content.subarray(1));
  });
  const blobs = new SimBlobStore();
  await blobs.putPart({ digest, size: content.length, offset: 0 }, [
    Buffer.from([(content[0] ?? 0) ^ 1]),
  ]);
  const large = new LargeContent({ blobs, onBytes: ignore, signal: t.signal } as never);
  await large.fetch(source, { digest, size: content.length, base: undefined }, briefTimeouts(5000));
  assert.deepEqual([blobs.has(digest), ranges.map(Boolean)], [true, [true, false]]);
});

test("a slow transfer of the same update does not hold up a fetch", tier("ci"), async (t) => {
  const { blobs, fetcher, slow, honest, seen } = await setUp(
    t,
    content.subarray(0, -1),
    content.length,
  );
  const patient = new Map([
    [decoy, 1e12],
    [digest, content.length],
  ]);
  fetcher.fetch(patient, { hint: slow, changes: update }).catch(ignore);
  await until(async () => seen.streams > 1, 5000, "both transfers run");
  await fetcher.fetch([[digest, content.length]], { hint: honest, changes: update });
  assert.ok(blobs.has(digest));
  assert.ok(seen.sent < content.length - 1, "it was dropped while it was still sending");
});

test(
  "an attempt ends once its blob is no longer needed, though no other source has it",
  tier("ci"),
  async (t) => {
    const { fetcher, slow, seen } = await setUp(t, Buffer.alloc(2 ** 23), 1e12);
    const isNeeded = (): boolean => seen.streams === 0;
    await fetcher.fetch([[decoy, 1e12]], { hint: slow, isNeeded });
    assert.ok(seen.sent < 2 ** 22, "it was dropped at the first check");
  },
);

test("updates that fetch a file from one source share the transfer", async (t) => {
  const small = content.subarray(0, limits.packedBlobBytesMax + 1);
  const { blobs, fetcher, slow, seen } = await setUp(t, small, small.length);
  const wanted = [[sha256(small), small.length]] as const;
  await Promise.all(
    [decoy, update].map((changes) => fetcher.fetch(wanted, { hint: slow, changes })),
  );
  assert.deepEqual([blobs.has(sha256(small)), seen.streams], [true, 1]);
});

test("a source that adds wrong bytes to a partial file erases an honest one's progress only once", async (t) => {
  /** Sends a part of what is requested. */
  const sourceOf = (bytes: Uint8Array, most: number) =>
    serveFor(t, ({ headers: { range } }, response) => {
      const start = Number(/\d+/.exec(range ?? "")?.[0] ?? 0);
      response.writeHead(range ? 206 : 200).end(bytes.subarray(start, start + most));
    });
  const [honest, liar] = [
    await sourceOf(content, 1_000_000),
    await sourceOf(Buffer.alloc(2 ** 23), 1),
  ];
  const blobs = new SimBlobStore();
  const large = new LargeContent({ blobs, onBytes: ignore, signal: t.signal } as never);
  const blob = { digest, size: content.length, base: undefined };
  let rounds = 0;
  for (; !blobs.has(digest) && rounds < 20; rounds++)
    for (const source of [liar, honest]) await large.fetch(source, blob, briefTimeouts(5000));
  assert.equal(rounds, 9);
});
