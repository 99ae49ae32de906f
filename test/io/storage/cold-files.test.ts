// Tier: ci

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { statSync } from "node:fs";
import { cp, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { type Bucket, BucketError, type StateStore } from "../../../src/io/ports/index.ts";
import { BlobIndex } from "../../../src/io/storage/blob-index.ts";
import { ColdCache } from "../../../src/io/storage/cold-cache.ts";
import { ColdIndex } from "../../../src/io/storage/cold-index.ts";
import {
  type FileBlobStore,
  openBlobStore,
  openStateStore,
} from "../../../src/io/storage/index.ts";
import { Mismatches } from "../../../src/io/storage/object-comparison.ts";
import { largePath } from "../../support/storage/large-files.ts";
import { PlainBucket } from "../../support/storage/plain-bucket.ts";
import { until } from "../../support/until.ts";

const large = (digest: string): string => `large/${digest}`;

/** Runs `work` with a blob store that keeps nothing on the disk, and with the directory of that store. */
async function withStore(
  bucket: Bucket,
  work: (store: FileBlobStore, directory: string) => Promise<void>,
  wrap: (index: StateStore) => StateStore = (index) => index,
) {
  const home = await mkdtemp(join(tmpdir(), "smalti-cold-"));
  const index = await openStateStore(join(home, "state"));
  const directory = join(home, "blobs");
  // The store itself keeps no process alive.
  const alive = setInterval(() => undefined, 1000);
  const store = await openBlobStore(directory, wrap(index), { bucket, cacheBytes: 0 });
  try {
    await work(store, directory);
  } finally {
    await store.close();
    await index.close();
    clearInterval(alive);
    await rm(home, { recursive: true, force: true });
  }
}

async function keep(store: FileBlobStore, bytes = 2_000_000) {
  const content = randomBytes(bytes);
  const digest = sha256(content);
  await put(store, { digest, content });
  return { digest, content };
}

async function put(store: FileBlobStore, { digest, content }: Awaited<ReturnType<typeof keep>>) {
  const pieces = async function* () {
    yield content;
  };
  await store.putLarge({ digest, size: content.length, offset: 0 }, pieces());
}

async function read(
  store: FileBlobStore,
  { digest, content }: Awaited<ReturnType<typeof keep>>,
  from = 0,
) {
  const pieces: Uint8Array[] = [];
  for await (const piece of store.stream(digest, from, from + 1000)) pieces.push(piece);
  return Buffer.concat(pieces).equals(content.subarray(from, from + 1000));
}

test("a file that is read while its space is freed stays", async (t) => {
  const bucket = new PlainBucket();
  let aheadMs = 0;
  const real = performance.now.bind(performance);
  t.mock.method(performance, "now", () => real() + aheadMs);
  let onSync: (() => Promise<void>) | undefined;
  const wrap = (index: StateStore): StateStore =>
    new Proxy(index, {
      get(at, name: keyof StateStore) {
        const value = at[name];
        if (name !== "flushed") return typeof value === "function" ? value.bind(at) : value;
        return async () => {
          await at.flushed();
          await onSync?.();
        };
      },
    });
  const work = async (store: FileBlobStore, directory: string): Promise<void> => {
    const blob = await keep(store, 12 * 2 ** 20);
    const path = largePath(join(directory, ".."), blob.digest);
    await until(() => statSync(path).blocks === 0, 20_000, "the file is in the bucket alone");
    assert.ok(await read(store, blob));
    const isRead = new Promise<boolean>((resolve, reject) => {
      const { blocks } = statSync(path);
      // The disk space is about to be freed, and waits for the index. Now a client reads another part of the file.
      onSync = async () => {
        onSync = undefined;
        read(store, blob, 8 * 2 ** 20).then(resolve, reject);
        await until(() => statSync(path).blocks > blocks, 20_000, "that part is here");
      };
    });
    // The first use was long ago.
    aheadMs = 31_000;
    assert.ok(await isRead);
    assert.ok(store.has(blob.digest));
    assert.deepEqual(bucket.removed, []);
  };
  await withStore(bucket, work, wrap);
});

test("a file that the disk lost is read from the bucket", async () => {
  const bucket = new PlainBucket();
  await withStore(bucket, async (store, directory) => {
    const blob = await keep(store);
    await until(() => store.cold?.report().isSettled === true, 20_000, "all is in the bucket");
    await rm(largePath(join(directory, ".."), blob.digest));
    assert.ok(await read(store, blob));
    assert.deepEqual(bucket.removed, []);
  });
});

test("a bucket that refuses to remove files still gets new ones", async () => {
  const bucket = new PlainBucket();
  await withStore(bucket, async (store) => {
    const first = await keep(store);
    await until(() => bucket.content.length === 1, 20_000, "the first file is there");
    bucket.mayRemove = false;
    await store.remove([first.digest]);
    const isTold = () => /AccessDenied/.test(store.cold?.report().trouble ?? "");
    await until(isTold, 20_000, "the refusal is reported");
    const later = await keep(store);
    await until(() => bucket.files.has(large(later.digest)), 20_000, "the next file is there");
    await until(() => store.cold?.report().isSettled === true, 20_000, "nothing is left to do");
    assert.ok(isTold());
  });
});

test("a bucket at its quota gets rid of removed files before it takes new ones", async () => {
  const bucket = new PlainBucket();
  bucket.quota = 3_000_000;
  await withStore(bucket, async (store) => {
    const first = await keep(store);
    await until(
      () => bucket.files.has(large(first.digest)),
      5000,
      "the first one is in the bucket",
    );
    const second = await keep(store);
    await until(
      () => store.cold?.report().trouble !== undefined,
      5000,
      "the second one is refused",
    );
    await store.remove([first.digest]);
    await until(
      () => bucket.files.has(large(second.digest)),
      20_000,
      "the second one is in the bucket",
    );
  });
});

test("a file that was removed and stored again is kept after a power failure", async () => {
  const bucket = new PlainBucket();
  const home = await mkdtemp(join(tmpdir(), "smalti-again-"));
  const open = async (index: StateStore, at: string) =>
    openBlobStore(join(home, at), index, { bucket, cacheBytes: 1e9 });
  const before = await openStateStore(join(home, "state"));
  const store = await open(before, "blobs");
  const blob = await keep(store);
  await until(() => bucket.files.has(large(blob.digest)), 5000, "it is in the bucket");
  bucket.mayRemove = false;
  await store.remove([blob.digest]);
  await before.flushed();
  // All that is durable when the power fails: this index, and the files that were synced since.
  await cp(join(home, "state"), join(home, "state-then"), { recursive: true });
  await put(store, blob);
  await cp(join(home, "blobs"), join(home, "blobs-then"), { recursive: true });
  await store.close();
  await before.close();
  const after = await openStateStore(join(home, "state-then"));
  const again = await open(after, "blobs-then");
  try {
    assert.ok(again.has(blob.digest) && (await read(again, blob)));
  } finally {
    await again.close();
    await after.close();
    await rm(home, { recursive: true, force: true });
  }
});

test("one missing object keeps no other file in the bucket", async () => {
  const bucket = new PlainBucket();
  await withStore(bucket, async (store) => {
    const blobs = [await keep(store), await keep(store), await keep(store)];
    const { cold } = store;
    assert.ok(cold);
    await until(() => bucket.content.length === 3 && cold.report().isSettled, 20_000, "all moved");
    const [lost = ""] = blobs.map(({ digest }) => large(digest)).sort();
    bucket.files.delete(lost);
    cold.target = "disk";
    await until(() => cold.report().trouble !== undefined, 20_000, "the loss is reported");
    assert.match(
      cold.report().trouble ?? "",
      new RegExp(`^memory: ${lost} is missing.*fsck --repair`),
    );
    assert.deepEqual(bucket.content, []);
    const others = blobs.filter(({ digest }) => large(digest) !== lost);
    for (const blob of others) assert.ok(await read(store, blob));
  });
});

test("a new file reaches the bucket without a scan of either index", async (t) => {
  const bucket = new PlainBucket();
  await withStore(bucket, async (store) => {
    const isSettled = (): boolean => store.cold?.report().isSettled === true;
    await until(isSettled, 20_000, "the first pass ends");
    const scans = t.mock.method(BlobIndex.prototype, "entries");
    const searches = t.mock.method(ColdIndex.prototype, "entriesWrapping");
    t.mock.method(ColdCache.prototype, "evict", async () => undefined);
    await keep(store, 1000);
    await until(() => bucket.content.length === 1 && isSettled(), 20_000, "the file is moved");
    assert.deepEqual([scans.mock.callCount(), searches.mock.callCount()], [0, 0]);
    assert.deepEqual([store.cold?.report().files, store.cold?.report().bytes], [1, 1000]);
  });
});

/** Stores a blob, and waits until the bucket has the only copy. */
async function evicted(store: FileBlobStore, directory: string, bytes?: number) {
  const blob = await keep(store, bytes);
  const path = largePath(join(directory, ".."), blob.digest);
  await until(() => statSync(path).blocks === 0, 20_000, "the file is in the bucket alone");
  return blob;
}

test("a file is not evicted while any byte of its object is wrong", async (t) => {
  const bucket = new PlainBucket();
  const put = bucket.put.bind(bucket);
  let uploads = 0;
  t.mock.method(bucket, "put", async (name: string, file: Parameters<typeof put>[1]) => {
    await put(name, file);
    if (name !== "owner" && uploads++ === 0) bucket.files.get(name)?.fill(0, 5_000_000, 5_000_100);
  });
  await withStore(bucket, async (store, directory) => {
    const { digest, content } = await evicted(store, directory, 9_000_000);
    assert.ok(content.equals(bucket.files.get(large(digest)) ?? Buffer.alloc(0)));
    assert.equal(uploads, 2);
  });
});

test("a sequential read keeps several ranges in flight, and a short one requests no more", async (t) => {
  const bucket = new PlainBucket();
  await withStore(bucket, async (store, directory) => {
    const blob = await evicted(store, directory, 40 * 2 ** 20);
    const get = bucket.get.bind(bucket);
    const seen = { inFlight: 0, most: 0, requests: 0, bytes: 0 };
    t.mock.method(bucket, "get", async (name: string, from: number, to: number) => {
      seen.most = Math.max(seen.most, ++seen.inFlight);
      seen.requests++;
      seen.bytes += to - from;
      await setImmediate();
      seen.inFlight--;
      return get(name, from, to);
    });
    assert.ok(await read(store, blob, 39 * 2 ** 20));
    assert.deepEqual([seen.requests, seen.bytes], [1, 2 ** 20]);
    assert.ok(blob.content.equals(await store.read(blob.digest)));
    // Ten ranges suffice, but the cache has no room, so it may evict a piece before it is read.
    assert.ok(seen.requests <= 20, `${seen.requests} requests`);
    assert.ok(seen.most >= 2);
  });
});

test("the scrubber reads objects, and fills no cache", async () => {
  const bucket = new PlainBucket();
  await withStore(bucket, async (store, directory) => {
    const [intact, damaged] = [await evicted(store, directory), await evicted(store, directory)];
    bucket.files.get(large(damaged.digest))?.fill(0, 1000, 1100);
    for await (const blob of store.all())
      await store.suspects.scrub(blob, new AbortController().signal);
    assert.deepEqual(
      [intact, damaged].map(({ digest }) => store.state(digest)),
      ["stored", "suspect"],
    );
    assert.equal(store.cold?.report().hereBytes, 0);
  });
});

test("an unreadable object is reported at once, and becomes a suspect if it stays so", async (t) => {
  const bucket = new PlainBucket();
  let aheadMs = 0;
  const real = performance.now.bind(performance);
  t.mock.method(performance, "now", () => real() + aheadMs);
  await withStore(bucket, async (store, directory) => {
    const blob = await evicted(store, directory);
    await until(() => store.cold?.report().isSettled === true, 20_000, "nothing is left to do");
    const refusing = t.mock.method(bucket, "get", async () => {
      throw new BucketError("memory", "HTTP 403 InvalidAccessKeyId");
    });
    await assert.rejects(read(store, blob), BucketError);
    assert.match(store.cold?.report().trouble ?? "", /cannot be read.*InvalidAccessKeyId/);
    assert.equal(store.state(blob.digest), "stored");
    aheadMs = 21_000;
    await assert.rejects(read(store, blob), BucketError);
    assert.equal(store.state(blob.digest), "suspect");
    refusing.mock.restore();
    await until(() => store.cold?.report().trouble === undefined, 20_000, "a probe succeeds");
    assert.ok(await store.suspects.recheck(blob.digest));
  });
});

test("versions that cannot be erased are reported, and block no deletion", async () => {
  const erased: string[] = [];
  let isAllowed = false;
  const bucket = Object.assign(new PlainBucket(), {
    versions: {
      areKept: async () => true,
      listOld: () => Readable.from([]),
      removeOld: async (name: string) => {
        if (!isAllowed) throw new BucketError("memory", "HTTP 403 AccessDenied");
        erased.push(name);
      },
    },
  });
  await withStore(bucket, async (store, directory) => {
    const digests = [await evicted(store, directory), await evicted(store, directory)].map(
      ({ digest }) => digest,
    );
    await store.remove(digests);
    const isReported = () => /cannot erase old versions/.test(store.cold?.report().trouble ?? "");
    await until(() => isReported() && bucket.content.length === 0, 20_000, "both are deleted");
    isAllowed = true;
    await keep(store);
    await until(() => !isReported(), 20_000, "the versions are erased");
    assert.deepEqual(erased.sort(), digests.map(large).sort());
  });
});

test("a bucket that damages more uploads than are tracked is still reported", () => {
  const mismatches = new Mismatches(() => true);
  const names = Array.from({ length: 2000 }, (_, i) => `large/${i}`);
  let compared = 0;
  for (const name of [...names, ...names, ...names])
    if (!mismatches.isPaused(name)) mismatches.record(name, ++compared < 0);
  assert.equal(compared, 2 * 1024, "each is uploaded again once, and then waits");
  mismatches.record("large/0", false);
  assert.match(mismatches.problem ?? "", /keeps returning/);
});
