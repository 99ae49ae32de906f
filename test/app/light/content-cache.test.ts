// Tier: quick
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtemp, readdir, readFile, rm, utimes, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { CacheDirectory } from "../../../src/app/host/light/cache-directory.ts";
import { ContentCache } from "../../../src/app/host/light/content-cache.ts";
import { ScratchSpace } from "../../../src/app/host/light/scratch-space.ts";
import type { FileRange } from "../../../src/app/host/light/verified-bytes.ts";
import { limits } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";

const chunk = limits.blobChunkBytes;
const size = 3 * chunk + 5;
const [a, b, c] = [randomBytes(size), randomBytes(size), randomBytes(size)];

function rangeOf(bytes: Buffer, start = 0, end = size): FileRange {
  const digest = sha256(bytes);
  return {
    file: { kind: "file", executable: false, digest, size, chunks: digest },
    url: "",
    start,
    end,
  };
}

async function setUp(t: TestContext, files = 2.5) {
  const path = await mkdtemp(join(tmpdir(), "smalti-cache-"));
  const directory = new CacheDirectory({ directory: path, bytesMax: files * size });
  await directory.load();
  t.after(() => directory.close().then(() => rm(path, { recursive: true })));
  const upstream = { bytes: 0, failsAt: -1 };
  const cache = new ContentCache(directory, async function* ({ file, start, end }) {
    const content = [a, b, c].find((one) => sha256(one) === file.digest) ?? assert.fail();
    for (let at = start; at < end; at += chunk) {
      if (at === upstream.failsAt) throw new Error("wrong digest");
      const piece = content.subarray(at, Math.min(end, at + chunk));
      upstream.bytes += piece.length;
      yield piece;
    }
  });
  const read = async (bytes: Buffer, start = 0, end = size): Promise<void> =>
    assert.ok(
      (await buffer(cache.read(rangeOf(bytes, start, end)))).equals(bytes.subarray(start, end)),
    );
  const pathOf = (bytes: Buffer): string => join(path, sha256(bytes).slice(0, 2), sha256(bytes));
  const stored = (): boolean[] => [a, b, c].map((one) => cache.has(sha256(one)));
  return { path, directory, cache, upstream, read, pathOf, stored };
}

test("concurrent misses share one download, which a stalled client does not delay", async (t) => {
  const { cache, read, upstream } = await setUp(t);
  const stalled = cache.read(rangeOf(a));
  await stalled.next();
  await Promise.all([read(a), read(a), read(a, 7, chunk + 9)]);
  assert.ok((await buffer(stalled)).equals(a.subarray(chunk)));
  await read(a, chunk - 1, size - 1);
  assert.equal(upstream.bytes, size);
});

test("the least recently used file is evicted, also after a restart", async (t) => {
  const { read, stored, directory, path, pathOf } = await setUp(t);
  for (const file of [a, b, a, c]) await read(file);
  assert.deepEqual(stored(), [true, false, true]);
  const smaller = new CacheDirectory({ directory: path, bytesMax: 1.5 * size });
  await assert.rejects(smaller.load(), { code: "USAGE" });
  await directory.close();
  await utimes(pathOf(c), 1, 1);
  await smaller.load();
  assert.deepEqual([smaller.has(sha256(a)), smaller.has(sha256(c))], [true, false]);
  await assert.rejects(readFile(pathOf(c)));
  await smaller.close();
});

test("a range, an abandoned download and a failed one leave nothing behind", async (t) => {
  const { cache, read, upstream, directory } = await setUp(t);
  await read(a, 0, 1);
  for await (const _ of cache.read(rangeOf(a))) break;
  assert.equal(upstream.bytes, 1 + chunk);
  upstream.failsAt = 3 * chunk;
  await Promise.all([assert.rejects(read(a)), assert.rejects(read(a))]);
  assert.deepEqual([cache.status.bytes, await readdir(directory.scratch)], [0, []]);
});

test("damage on the disk never reaches a client", async (t) => {
  const { read, pathOf, stored, path } = await setUp(t);
  await read(b);
  const other = await readFile(pathOf(b));
  const damages = [
    (file: Buffer) => file.fill(0, 2 * chunk, 2 * chunk + 99),
    (file: Buffer) => file.subarray(0, -1),
    () => other,
  ];
  for (const damage of damages) {
    await read(a);
    await writeFile(pathOf(a), damage(await readFile(pathOf(a))));
    await read(a);
  }
  await rm(path, { recursive: true });
  await read(a);
  assert.ok(stored()[0]);
});

test("files are served when the cache is full of files in use, or cannot be written", async (t) => {
  const { read, cache, directory, stored } = await setUp(t, 1.5);
  await read(a);
  const open = cache.read(rangeOf(a));
  await open.next();
  await read(b);
  assert.deepEqual(stored(), [true, false, false]);
  await open.return(undefined);
  await rm(directory.scratch, { recursive: true });
  await writeFile(directory.scratch, "");
  await read(c);
  assert.equal(cache.status.problem, "EEXIST");
});

test("content that is removed during its download is not stored", async (t) => {
  const { cache, stored } = await setUp(t);
  const download = cache.read(rangeOf(a));
  await download.next();
  await cache.remove(sha256(a));
  await buffer(download);
  assert.equal(stored()[0], false);
});

test("temporary space is bounded", async (t) => {
  const spool = new ScratchSpace((await setUp(t)).path, 10);
  const use = () =>
    spool.use(11, async function* () {
      yield a;
    });
  const first = use();
  await first.next();
  await assert.rejects(use().next(), { name: "BusyError" });
  await first.return(undefined);
  await buffer(use());
});
