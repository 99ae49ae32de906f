// Tier: quick
import assert from "node:assert/strict";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { after, before, describe, test } from "node:test";
import { SimBlobStore } from "../../../sim/index.ts";
import { ChunkedDownloads } from "../../../src/app/host/content/chunked-downloads.ts";
import { briefTimeouts } from "../../../src/app/host/content/fetch-options.ts";
import { piecesOf } from "../../../src/app/host/content/pieces.ts";
import { ChunkSums } from "../../../src/app/shared/chunk-sums/index.ts";
import { limits } from "../../../src/core/base/index.ts";
import { chunksDigest } from "../../../src/core/mirror/index.ts";
import { bytesOf, digestOf, inPieces } from "../../support/storage/blob-rules.ts";

const content = bytesOf(3, 5_000_001);
const digest = digestOf(content);
const listOf = (bytes: Uint8Array): Uint8Array => {
  const sums = new ChunkSums();
  sums.update(bytes);
  return sums.list();
};

function partsOf(chunks = chunksDigest(listOf(content))) {
  const leaf = { kind: "file", digest, size: content.length, executable: false, chunks } as const;
  const changes = [{ path: "a", leaf, expect: "anything" } as const];
  return piecesOf({ tree: "t", baseHeight: 0, changes }).flatMap(({ part }) => part ?? []);
}

describe("a large blob fetched in parts", () => {
  /** The content that the source serves as the blob. */
  let given = content;

  /** Bytes that the source has sent. */
  let sent = 0;
  let server: Server;
  let source: string;
  const by = { base: undefined, ...briefTimeouts(60_000) };

  before(async () => {
    server = createServer(({ url = "" }, response) => {
      if (url.endsWith("/chunks")) return void response.end(listOf(given));
      const [, start, end] = /bytes=(\d+)-(\d+)/.exec(url) ?? [];
      sent += Number(end) - Number(start);
      response.end(given.subarray(Number(start), Number(end)));
    });
    await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
    source = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  });
  after(() => server.close());

  test("parts arrive in any order, are readable at once, and are verified", async () => {
    const blobs = new SimBlobStore();
    const arriving = new ChunkedDownloads(blobs);
    const parts = partsOf().toReversed();
    assert.equal(parts.length, 3);
    for (const [i, part] of parts.entries()) {
      const { start, end } = part;
      assert.equal(arriving.has(digest, start, end), false);
      assert.equal(await arriving.finish(part.blob), false);
      assert.equal(await arriving.fetchPart(source, part, by), end - start);
      const read: Uint8Array[] = [];
      const pieces = arriving.read(digest, start, end)?.(Buffer.alloc(2 ** 18)) ?? [];
      for await (const piece of pieces) read.push(Buffer.from(piece));
      assert.ok(Buffer.concat(read).equals(content.subarray(start, end)), `part ${i}`);
      assert.equal(await arriving.fetchPart(source, part, by), 0, "the part is stored already");
    }
    const beyond = content.length + 1;
    assert.equal(arriving.has(digest, 0, beyond), false);
    const [{ blob } = assert.fail("no parts")] = parts;
    assert.equal(await arriving.finish(blob), true);
    assert.equal(arriving.has(digest, 0, beyond), false);
    assert.ok(Buffer.from(await blobs.read(digest)).equals(content));
    assert.ok(arriving.has(digest, 0, 10) && arriving.chunkList(digest) === undefined);
  });

  test("a wrong chunk is refused and not served, and earlier parts survive a restart", async () => {
    const blobs = new SimBlobStore();
    const [first, second] = partsOf();
    assert.ok(first !== undefined && second !== undefined);
    const arriving = new ChunkedDownloads(blobs);
    await arriving.fetchPart(source, first, by);
    given = Buffer.from(content);
    given.writeUInt8((given.at(second.end - 1) ?? 0) ^ 1, second.end - 1);
    await assert.rejects(arriving.fetchPart(source, second, by), { code: "BLOB_CORRUPT" });
    assert.equal(arriving.has(digest, second.start, second.start + 1), false);
    given = content;
    const again = new ChunkedDownloads(blobs);
    assert.equal(await again.fetchPart(source, first, by), 0);
    assert.ok(again.has(digest, first.start, first.end));
  });

  test("only the changed middle of a file is fetched", async () => {
    const blobs = new SimBlobStore();
    const before = Buffer.concat([
      content.subarray(0, 2_000_000),
      Buffer.from("something else"),
      content.subarray(2_000_000),
    ]);
    const base = digestOf(before);
    await blobs.putLarge({ digest: base, size: before.length, offset: 0 }, inPieces(before));
    const arriving = new ChunkedDownloads(blobs);
    sent = 0;
    for (const part of partsOf()) await arriving.fetchPart(source, part, { ...by, base });
    assert.ok(sent <= limits.blobChunkBytes, `${sent} bytes were sent`);
    assert.equal(
      await arriving.finish({
        digest,
        size: content.length,
        chunks: chunksDigest(listOf(content)),
      }),
      true,
    );
  });

  test("fetching in parts ends after three wrong chunk lists, not after one", async () => {
    given = Buffer.from(content).fill(0, 9, 10);
    const arriving = new ChunkedDownloads(new SimBlobStore());
    const [part = assert.fail("no parts")] = partsOf();
    for (let i = 0; i < 5; i++) assert.equal(await arriving.fetchPart(source, part, by), 0);
    assert.equal(arriving.canFetchInParts(part.blob), true);
    for (const other of ["b", "c"]) await arriving.fetchPart(`${source}/${other}`, part, by);
    assert.equal(arriving.canFetchInParts(part.blob), false);
    given = content;
  });

  test("a false chunk list of one publisher does not count for another one", async () => {
    const other = Buffer.from(content).fill(0, 0, 9);
    const [wrong = assert.fail("no parts")] = partsOf(chunksDigest(listOf(other)));
    const [right = assert.fail("no parts")] = partsOf();
    const arriving = new ChunkedDownloads(new SimBlobStore());
    given = other;
    assert.ok((await arriving.fetchPart(source, wrong, by)) > 0);
    given = content;
    assert.equal(await arriving.fetchPart(source, right, by), right.end - right.start);
  });

  test("nor does a false size, or a list that no source has", async () => {
    const [first = assert.fail("no parts"), , last = first] = partsOf();
    const nowhere = chunksDigest(new Uint8Array(32));
    for (const claim of [{ size: content.length - 1 }, { chunks: nowhere }]) {
      const arriving = new ChunkedDownloads(new SimBlobStore());
      await arriving.fetchPart(source, { ...first, blob: { ...first.blob, ...claim } }, by);
      assert.equal(await arriving.fetchPart(source, last, by), last.end - last.start);
    }
  });

  test("a blob whose published chunk list is wrong is left to be fetched as a whole", async () => {
    const other = Buffer.from(content);
    other.writeUInt8((other.at(9) ?? 0) ^ 1, 9);
    given = other;
    const arriving = new ChunkedDownloads(new SimBlobStore());
    const parts = partsOf(chunksDigest(listOf(other)));
    for (const part of parts) await arriving.fetchPart(source, part, by);
    const [{ blob } = assert.fail("no parts")] = parts;
    assert.equal(await arriving.finish(blob).catch(() => false), false);
    assert.equal(arriving.canFetchInParts(blob), false);
    given = content;
    const strict = new ChunkedDownloads(new SimBlobStore());
    const [part = assert.fail("no parts")] = parts;
    assert.equal(
      await strict.fetchPart(source, part, by),
      0,
      "a chunk list that differs from the tree's is refused",
    );
  });
});
