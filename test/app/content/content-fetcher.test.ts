// Tier: quick
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { afterEach, beforeEach, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { crc32 } from "node:zlib";
import { ContentFetcher } from "../../../src/app/host/content/content-fetcher.ts";
import { bulkHeader } from "../../../src/app/shared/http/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { changesDigest, encodeChanges } from "../../../src/core/mirror/index.ts";
import {
  type FileBlobStore,
  type LmdbStateStore,
  openBlobStore,
  openStateStore,
} from "../../../src/io/storage/index.ts";

const silent = (): void => undefined;
const quiet = { debug: silent, info: silent, warn: silent, error: silent };
const content = Buffer.from("small content");
const leaf = {
  kind: "file",
  digest: sha256(content),
  size: content.length,
  executable: false,
} as const;
const list = encodeChanges({
  tree: "t",
  baseHeight: 0,
  changes: [{ path: "a", leaf, expect: "absent" }],
});
const ref = { digest: changesDigest(list), bytes: list.length };

describe("fetching a large file of which a part changed", () => {
  let directory: string;
  let index: LmdbStateStore;
  let blobs: FileBlobStore;
  let server: Server;
  let fetcher: ContentFetcher;
  /** The requests to the source in order, with their kind. */
  let asked: string[];
  /** Number of requests that the source still answers with "not found". */
  let lacksFor: number;
  let hasSums = true;
  const old = randomBytes(3_000_000);
  const changed = Buffer.concat([
    old.subarray(0, 1_500_000),
    randomBytes(100),
    old.subarray(1_500_000),
  ]);
  const [oldDigest, digest] = [sha256(old), sha256(changed)];
  const patch = encodeChanges({
    tree: "t",
    baseHeight: 0,
    changes: [
      {
        path: "a",
        leaf: { kind: "file", digest, size: changed.length, executable: false },
        expect: "anything",
      },
    ],
  });
  const patchRef = { digest: changesDigest(patch), bytes: patch.length };

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), "smalti-content-"));
    index = await openStateStore(join(directory, "state"));
    blobs = await openBlobStore(join(directory, "blobs"), index);
    await blobs.putSmall([{ digest: patchRef.digest, bytes: patch }]);
    await blobs.putLarge({ digest: oldDigest, size: old.length, offset: 0 }, Readable.from([old]));
    [asked, hasSums] = [[], true];
    server = createServer((request, response) => answer(request, response));
    await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
    const source = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    fetcher = new ContentFetcher({ blobs, sources: () => [source], log: quiet, onBytes: silent });
  });
  afterEach(async () => {
    fetcher.stop();
    server.closeAllConnections();
    server.close();
    await blobs.close();
    await index.close();
    await rm(directory, { recursive: true, force: true });
  });

  function answer(request: IncomingMessage, response: ServerResponse): void {
    const range = /^bytes=(\d+)-(\d+)$/.exec(request.headers.range ?? "");
    const what = request.url?.endsWith("/sums") ? "sums" : "bytes";
    asked.push(request.method === "HEAD" ? "head" : `${what}${range === null ? "" : " of a part"}`);
    if (lacksFor-- > 0 || (what === "sums" && !hasSums)) {
      response.statusCode = 404;
      return void response.end(JSON.stringify({ code: "NOT_FOUND", message: "not yet" }));
    }
    if (request.url?.endsWith("/sums")) return void response.end(JSON.stringify(sumsOf(changed)));
    const [start, end] =
      range === null ? [0, changed.length] : [Number(range[1]), Number(range[2]) + 1];
    response.statusCode = range === null ? 200 : 206;
    response.end(changed.subarray(start, end));
  }

  function sumsOf(bytes: Buffer): object {
    const chunkBytes = 65_536;
    const sums = Buffer.alloc(4 * Math.ceil(bytes.length / chunkBytes));
    for (let at = 0; at < bytes.length; at += chunkBytes)
      sums.writeUInt32BE(crc32(bytes.subarray(at, at + chunkBytes)), (4 * at) / chunkBytes);
    return { size: bytes.length, chunkBytes, sums: sums.toString("base64") };
  }

  const bring = (): ReturnType<ContentFetcher["ensure"]> =>
    fetcher.ensure(patchRef, { before: () => oldDigest });

  test("a source that obtains the blob late is asked only for the changed part", async () => {
    lacksFor = 7;
    assert.ok((await bring()) !== undefined);
    assert.deepEqual(asked.slice(6), ["sums", "head", "sums", "bytes of a part"]);
    assert.equal(blobs.size(digest), changed.length);
  });

  test("a blob wanted by two callers is fetched once", async () => {
    lacksFor = 0;
    const again = fetcher.fetchAvailable(new Map([[digest, changed.length]]));
    await Promise.all([bring(), again]);
    assert.equal(asked.filter((what) => what.startsWith("bytes")).length, 1, asked.join());
    assert.equal(blobs.size(digest), changed.length);
  });

  test("without checksums from any source, the whole blob is fetched", async () => {
    [lacksFor, hasSums] = [0, false];
    assert.ok((await bring()) !== undefined);
    assert.deepEqual(asked, ["sums", "head", "sums", "bytes"]);
    assert.equal(blobs.size(digest), changed.length);
  });
});

describe("missing content", () => {
  let directory: string;
  let index: LmdbStateStore;
  let blobs: FileBlobStore;
  let server: Server;
  let asked = 0;
  /** What the source answers: nothing, unless a test gives it the content. */
  let answer: Buffer;
  let fetcher: ContentFetcher;

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), "smalti-content-"));
    index = await openStateStore(join(directory, "state"));
    blobs = await openBlobStore(join(directory, "blobs"), index);
    await blobs.putSmall([{ digest: ref.digest, bytes: list }]);
    asked = 0;
    answer = Buffer.alloc(0);
    server = createServer((request, response) => {
      asked++;
      request.resume();
      response.end(answer);
    });
    await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
    const source = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    fetcher = new ContentFetcher({
      blobs,
      sources: () => [source],
      log: quiet,
      onBytes: () => undefined,
    });
  });
  afterEach(async () => {
    fetcher.stop();
    server.closeAllConnections();
    server.close();
    await blobs.close();
    await index.close();
    await rm(directory, { recursive: true, force: true });
  });

  const until = async (isTrue: () => boolean): Promise<void> => {
    for (let i = 0; i < 500 && !isTrue(); i++) await sleep(10);
    assert.ok(isTrue());
  };

  test("is no longer requested once no caller wants it", async () => {
    let isWanted = true;
    const brought = fetcher.ensure(ref, { isWanted: () => isWanted });
    await until(() => asked > 0);
    isWanted = false;
    assert.equal(await brought, undefined);
    const before = asked;
    await sleep(700);
    assert.equal(asked, before);
  });

  test("is still requested while another caller wants it", async () => {
    let isWanted = true;
    const first = fetcher.ensure(ref, { isWanted: () => isWanted });
    const second = fetcher.ensure(ref, {});
    await until(() => asked > 0);
    isWanted = false;
    assert.equal(await first, undefined);
    const before = asked;
    await until(() => asked > before);
    await blobs.putSmall([{ digest: leaf.digest, bytes: content }]);
    assert.ok(Buffer.from((await second)?.bytes ?? []).equals(list));
  });

  test("is found when a publisher uploads it to this host", async () => {
    const brought = fetcher.ensure(ref, {});
    await until(() => asked > 0);
    await blobs.putSmall([{ digest: leaf.digest, bytes: content }]);
    assert.ok(Buffer.from((await brought)?.bytes ?? []).equals(list));
  });

  test("is fetched once for two updates with the same change list", async () => {
    answer = Buffer.concat([bulkHeader(leaf.digest, content.length), content]);
    const both = await Promise.all([fetcher.ensure(ref, {}), fetcher.ensure(ref, {})]);
    for (const brought of both) assert.ok(Buffer.from(brought?.bytes ?? []).equals(list));
    assert.equal(asked, 1);
  });

  test("is not given up during an outage, nor because the source lacks other files", async () => {
    const large = Array.from({ length: 6 }, () => randomBytes(5_000_000));
    const [kept = assert.fail()] = large.slice(-1);
    let rounds = 0;
    server.removeAllListeners("request").on("request", ({ url }, response) => {
      if (rounds < 4) response.writeHead(502).end();
      else if (url?.endsWith(`sha256/${sha256(kept)}`)) response.end(kept);
      else response.writeHead(404).end();
    });
    fetcher.stop();
    fetcher = new ContentFetcher({
      blobs,
      sources: () => [`http://127.0.0.1:${(server.address() as AddressInfo).port}`],
      isOutage: ({ length }) => length > 0 && ++rounds > 0,
      log: quiet,
      onBytes: silent,
    });
    const wanted = new Map(large.map((bytes) => [sha256(bytes), bytes.length]));
    assert.equal(await fetcher.fetchAvailable(wanted, { isFinal: true }), large.length - 1);
  });

  test("is not requested from a private address that a neighbour named", async () => {
    fetcher.stop();
    const neighbours = (): readonly string[] => [
      `http://localhost:${(server.address() as AddressInfo).port}`,
    ];
    const swarm = { neighbours, writers: () => [], ssrfGuard: () => false };
    const whyNot = new Promise<unknown>((debug) => {
      const log = { ...quiet, debug };
      const sources = () => [];
      fetcher = new ContentFetcher({ blobs, swarm, sources, log, onBytes: silent });
    });
    const looking = fetcher.fetchAvailable(new Map([[leaf.digest, leaf.size]]));
    assert.match(JSON.stringify(await whyNot), /within a private network/);
    fetcher.stop();
    await looking;
    assert.equal(asked, 0);
  });
});
