// Tier: ci
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer, get } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, type TestContext, test } from "node:test";
import { hashChunks as listOf } from "../../../src/app/client/local/hash-file.ts";
import { ChunkedDownloads } from "../../../src/app/host/content/chunked-downloads.ts";
import { briefTimeouts } from "../../../src/app/host/content/fetch-options.ts";
import { LargeIntake } from "../../../src/app/host/content/index.ts";
import { LargeContent } from "../../../src/app/host/content/large-content.ts";
import { blobRoutes } from "../../../src/app/host/gateway/api/blob-routes.ts";
import {
  configureServer,
  listenOn,
  type NeighbourHost,
  neighbourRoutes,
} from "../../../src/app/host/gateway/index.ts";
import { decodeCopies, rangesBetween } from "../../../src/app/shared/api/index.ts";
import { cutBitsFor, cutContent } from "../../../src/app/shared/chunk-sums/index.ts";
import { chunksDigest } from "../../../src/core/mirror/index.ts";
import { openBlobStore, openStateStore } from "../../../src/io/storage/index.ts";
import { bytesOf, digestOf, inPieces } from "../../support/storage/blob-rules.ts";

const MiB = 2 ** 20;
const content = bytesOf(1, 5 * MiB + 1234);
const whole = { digest: digestOf(content), size: content.length, offset: 0 };

async function storeOf(t: TestContext) {
  const directory = await mkdtemp(join(tmpdir(), "smalti-intake-"));
  const index = await openStateStore(join(directory, "state"));
  const blobs = await openBlobStore(join(directory, "blobs"), index);
  t.after(async () => {
    await blobs.close();
    await index.close();
    await rm(directory, { recursive: true, force: true });
  });
  return blobs;
}

/** Serves what `answer` returns for a request. */
async function sourceOf(
  t: TestContext,
  answer: (url: URL, range: string | undefined) => Uint8Array | string,
): Promise<string> {
  const server = createServer(({ url = "", headers: { range } }, response) =>
    response.writeHead(range ? 206 : 200).end(answer(new URL(url, "http://x"), range)),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    server.closeAllConnections();
    server.close();
  });
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

describe("the list of chunks of a blob that arrives whole", () => {
  test("is made on the way, but only for followers", async (t) => {
    for (const hasFollowers of [true, false]) {
      const intake = new LargeIntake(await storeOf(t), () => hasFollowers);
      assert.equal(await intake.putLarge(whole, inPieces(content, 100_000)), true);
      assert.deepEqual(intake.chunkList(whole.digest), hasFollowers ? listOf(content) : undefined);
    }
  });

  test("is never that of other bytes, or of a part", async (t) => {
    const intake = new LargeIntake(await storeOf(t), () => true);
    const other = bytesOf(2, content.length);
    await assert.rejects(intake.putLarge(whole, inPieces(other)), { code: "BLOB_CORRUPT" });
    assert.equal(await intake.putLarge(whole, inPieces(content.subarray(0, MiB))), false);
    assert.equal(intake.chunkList(whole.digest), undefined);
    const rest = inPieces(content.subarray(MiB));
    assert.equal(await intake.putLarge({ ...whole, offset: MiB }, rest), true);
    assert.equal(await intake.putLarge(whole, inPieces(other)), true, "it is stored already");
    assert.equal(intake.chunkList(whole.digest), undefined);
  });
});

describe("a new version of a stored blob", () => {
  const at = 2 * MiB + 17;
  const next = Buffer.concat([content.subarray(0, at), bytesOf(3, 1000), content.subarray(at)]);
  const right = { digest: whole.digest, prefix: at, suffix: content.length - at };

  /** Fetches it from a source that states `splice`. Returns the bytes fetched, and whether it compared them itself. */
  async function fetched(t: TestContext, splice: unknown) {
    const [there, blobs] = [await storeOf(t), await storeOf(t)];
    const blob = { digest: digestOf(next), size: next.length };
    await there.putLarge({ ...blob, offset: 0 }, inPieces(next));
    await blobs.putLarge(whole, inPieces(content));
    const { chunkBytes, sums = [] } = (await there.sums(blob.digest)) ?? {};
    const said = { ...blob, chunkBytes, sums: Buffer.from(sums).toString("base64"), splice };
    const source = await sourceOf(t, ({ pathname }, range) => {
      if (pathname.endsWith("/sums")) return JSON.stringify(said);
      const [start = 0, last = next.length] = range?.slice(6).split("-").map(Number) ?? [];
      return next.subarray(start, last + 1);
    });
    const lend = t.mock.method(blobs, "lend");
    let bytes = 0;
    const onBytes = (_: string, more: number): void => {
      bytes += more;
    };
    const [log, { signal }] = [{ debug: () => undefined } as never, new AbortController()];
    const fetcher = new LargeContent({ blobs, log, signal, onBytes });
    const fetch = () =>
      fetcher.fetch(source, { ...blob, base: whole.digest }, briefTimeouts(20_000));
    // A wrong delta ends the first attempt.
    await fetch().catch(fetch);
    assert.ok(next.equals(await blobs.read(blob.digest)));
    return { bytes, hasCompared: lend.mock.callCount() > 0, tells: blobs.spliceOf(blob.digest) };
  }

  test("is not compared if the source says what they share, which it then says too", async (t) => {
    assert.deepEqual(await fetched(t, right), { bytes: 1000, hasCompared: false, tells: right });
  });

  test("is compared if the source says nothing of use", async (t) => {
    for (const splice of [
      undefined,
      "text",
      { ...right, digest: digestOf(next) },
      { ...right, prefix: at + 1 },
      { ...right, suffix: -1 },
      { ...right, prefix: MiB },
      { ...right, prefix: 0.5 },
    ]) {
      const { bytes, hasCompared } = await fetched(t, splice);
      assert.ok(hasCompared && bytes < MiB, JSON.stringify(splice));
    }
  });

  test("is fetched whole if what the source says is false", async (t) => {
    const { bytes, tells } = await fetched(t, {
      ...right,
      prefix: at + 1,
      suffix: right.suffix - 1,
    });
    assert.deepEqual([bytes, tells], [next.length, undefined]);
  });
});

test("a source that lies about copies costs one attempt, and never a wrong blob", async (t) => {
  const next = Buffer.concat([content.subarray(MiB), bytesOf(3, 1000), content.subarray(0, MiB)]);
  const blob = { digest: digestOf(next), size: next.length };
  const there = await storeOf(t);
  await there.putLarge({ ...blob, offset: 0 }, inPieces(next));
  const { chunkBytes, sums = [] } = (await there.sums(blob.digest)) ?? {};
  const cutsOf = async (bytes: Buffer): Promise<Buffer> => {
    const numbers = (await cutContent(inPieces(bytes), cutBitsFor(bytes.length))).flatMap((cut) => [
      cut.length,
      cut.sum,
    ]);
    return Buffer.from(Uint32Array.from(numbers).buffer).swap32();
  };
  const cuts = await cutsOf(next);
  const lies: Record<string, { cuts?: Buffer; rest?: (bytes: Buffer) => Buffer }> = {
    none: {},
    "a malformed list": { cuts: Buffer.from("not a list") },
    "another blob's list": { cuts: await cutsOf(Buffer.concat([content, Buffer.alloc(1000)])) },
    "wrong bytes": { rest: (bytes) => Buffer.alloc(bytes.length) },
    "too many bytes": { rest: (bytes) => Buffer.concat([bytes, bytes]) },
  };
  for (const [name, lie] of Object.entries(lies)) {
    const source = await sourceOf(t, ({ pathname, searchParams }) => {
      if (pathname.endsWith("/sums"))
        return JSON.stringify({ ...blob, chunkBytes, sums: Buffer.from(sums).toString("base64") });
      if (pathname.endsWith("/cuts")) return lie.cuts ?? cuts;
      const copies = decodeCopies(searchParams.get("copies"));
      if (copies === undefined) return next;
      const ranges = rangesBetween(copies, next.length);
      const rest = Buffer.concat(ranges.map(({ start, end }) => next.subarray(start, end)));
      return lie.rest?.(rest) ?? rest;
    });
    const blobs = await storeOf(t);
    await blobs.putLarge(whole, inPieces(content));
    let bytes = 0;
    const onBytes = (_: string, more: number): void => {
      bytes += more;
    };
    const [log, { signal }] = [{ debug: () => undefined } as never, new AbortController()];
    const fetcher = new LargeContent({ blobs, log, signal, onBytes });
    const fetch = () =>
      fetcher.fetch(source, { ...blob, base: whole.digest }, briefTimeouts(20_000));
    // A wrong delta ends the first attempt.
    await fetch().catch(fetch);
    assert.ok(next.equals(await blobs.read(blob.digest)), name);
    assert.ok(name === "none" ? bytes < 100_000 : bytes === next.length, `${name}: ${bytes}`);
  }
});

test("parts are sent right through shared buffers, of a stored blob and of an arriving one", async (t) => {
  const blob = { ...whole, chunks: chunksDigest(listOf(content)) };
  const source = await sourceOf(t, ({ searchParams }) => {
    const range = searchParams.get("bytes")?.split("-").map(Number);
    return range === undefined ? listOf(content) : content.subarray(...range);
  });
  const arriving = new ChunkedDownloads(await storeOf(t));
  const server = configureServer();
  const buffers = new Set<Buffer>();
  const host: Pick<NeighbourHost, "part"> = {
    part: (...asked) => {
      const read = arriving.read(...asked) ?? assert.fail("the part is here");
      return (buffer) => {
        buffers.add(buffer);
        return read(buffer);
      };
    },
  };
  neighbourRoutes(server, () => host as NeighbourHost);
  const port = await listenOn(server, { host: "127.0.0.1", port: 0 });
  t.after(() => server.close());
  const isSent = async (_: unknown, i: number): Promise<boolean> => {
    // More answers than get a large buffer, and none begins or ends with a chunk.
    const [start, end] = [
      i * 65_001,
      Math.min(whole.size, i * 65_001 + (i % 8 === 1 ? 2 * MiB : 300_000)),
    ];
    const url = `http://127.0.0.1:${port}/.smalti/v1/blobs/${blob.digest}/part?bytes=${start}-${end}`;
    // A connection of its own: on a busy machine, the server may close an idle one just when it is used again.
    const [answer] = await once(get(url, { agent: false }), "response");
    return content.subarray(start, end).equals(Buffer.concat(await answer.toArray()));
  };
  const areSent = async (): Promise<boolean> =>
    (await Promise.all(Array.from({ length: 40 }, isSent))).every(Boolean);
  for (let start = 0; start < whole.size; start += 2 * MiB) {
    const part = { blob, start, end: Math.min(whole.size, start + 2 * MiB) };
    await arriving.fetchPart(source, part, { base: undefined, ...briefTimeouts(20_000) });
  }
  assert.ok((await areSent()) && (await areSent()), "while it arrives");
  const [meanwhile, isStored] = await Promise.all([areSent(), arriving.finish(blob)]);
  assert.ok(meanwhile && isStored, "while it is completed");
  assert.ok(await areSent(), "once it is stored");
  const before = buffers.size;
  for (let i = 0; i < 10; i++) assert.ok(await isSent(undefined, i));
  assert.ok(buffers.size < before + 3, "one answer after the other needs no new buffers");
});

test("a false list of chunks is not cached, nor passed on once the true blob is stored", async (t) => {
  const other = bytesOf(2, content.length);
  const blob = { ...whole, chunks: chunksDigest(listOf(other)) };
  const source = await sourceOf(t, ({ search }) =>
    search ? other.subarray(0, MiB) : listOf(other),
  );
  const blobs = await storeOf(t);
  const arriving = new ChunkedDownloads(blobs);
  await arriving.fetchPart(
    source,
    { blob, start: 0, end: MiB },
    { base: undefined, ...briefTimeouts(20_000) },
  );
  const server = configureServer();
  const neighbours = { chunksOf: arriving.chunkList.bind(arriving) };
  blobRoutes(server, () => ({ blobs, neighbours }) as never);
  const port = await listenOn(server, { host: "127.0.0.1", port: 0 });
  t.after(() => server.close());
  const asked = async () => {
    const answer = await fetch(`http://127.0.0.1:${port}/.smalti/v1/blobs/${blob.digest}/chunks`);
    const isCached = answer.headers.get("cache-control") !== "no-store";
    return { isCached, list: new Uint8Array(await answer.arrayBuffer()) };
  };
  assert.deepEqual(await asked(), { isCached: false, list: listOf(other) });
  await blobs.putLarge(whole, inPieces(content));
  assert.deepEqual(await asked(), { isCached: true, list: listOf(content) });
});
