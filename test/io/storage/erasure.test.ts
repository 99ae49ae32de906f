// Tier: quick
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, test } from "node:test";
import { putSpliced } from "../../../src/app/host/content/index.ts";
import type { StateStore } from "../../../src/io/ports/index.ts";
import type { FileBlobStore } from "../../../src/io/storage/blob-store.ts";
import { openStateStore } from "../../../src/io/storage/index.ts";
import { openBlobStore } from "../../../src/io/storage/open-blob-store.ts";
import { tier } from "../../support/scope.ts";
import { bytesOf, digestOf, inPieces } from "../../support/storage/blob-rules.ts";
import { filesContaining } from "../../support/storage/grep.ts";
import { largeNames } from "../../support/storage/large-files.ts";
import { PlainBucket } from "../../support/storage/plain-bucket.ts";
import { until } from "../../support/until.ts";

const marker = "a marker that must disappear";
const small = Buffer.from(marker);
const clean = bytesOf(1, 900_000);
const large = Buffer.concat([small, clean]);
const neighbours = Array.from({ length: 30 }, (_, i) => bytesOf(i + 2, 10_000));

let directory: string;
let index: StateStore;
let store: FileBlobStore;

async function open(options: Parameters<typeof openBlobStore>[2] = {}) {
  index = await openStateStore(join(directory, "state"));
  store = await openBlobStore(join(directory, "blobs"), index, {
    segmentBytes: 100_000,
    ...options,
  });
}
const close = () => store.close().then(() => index.close());
const blobOf = (bytes: Buffer) => ({ digest: digestOf(bytes), size: bytes.length, offset: 0 });
const copies = () => filesContaining(directory, marker);

async function put(...all: Buffer[]) {
  for (const bytes of all)
    if (bytes.length > 100_000) await store.putLarge(blobOf(bytes), inPieces(bytes));
    else await store.putSmall([{ digest: digestOf(bytes), bytes }]);
}

async function erase(...all: Buffer[]) {
  for (const bytes of all) store.erasure.hide(digestOf(bytes));
  await store.erasure.erase(all.map(digestOf));
}

async function assertReadable(...all: Buffer[]) {
  for (const bytes of all) assert.ok(bytes.equals(await store.read(digestOf(bytes))));
}

/** Stores the large blob without its marker, as a recipe. */
async function putCleanVersion() {
  const splice = { digest: digestOf(large), prefix: 0, suffix: clean.length };
  await putSpliced(store, { ...blobOf(clean), splice }, inPieces(Buffer.alloc(0)));
  assert.ok((await largeNames(directory)).includes(`${digestOf(clean)}.recipe`));
}

// Hooks outside a suite would also run for the other files of the process.
describe("erasure in a blob store", () => {
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), "smalti-erasure-"));
    await open();
  });
  afterEach(() => close().then(() => rm(directory, { recursive: true })));

  test(
    "hidden blobs are absent, survive a restart and a compaction, and can be restored",
    tier("ci"),
    async () => {
      await put(small, large, ...neighbours);
      await putCleanVersion();
      const digests = [small, large, clean].map(digestOf);
      for (const digest of digests) store.erasure.hide(digest);
      await store.remove(neighbours.map(digestOf));
      assert.ok((await store.compact()) > 200_000);
      await close();
      await rm(join(directory, "blobs", "journal"), { recursive: true });
      await open();
      for (const digest of digests)
        await assert.rejects(store.read(digest), { code: "BLOB_MISSING" });
      for (const digest of digests) store.erasure.restore(digest);
      await assertReadable(small, large, clean);
    },
  );

  test(
    "erasure removes the copies in sealed and open packs, and keeps their other blobs",
    tier("ci"),
    async () => {
      await put(small, ...neighbours);
      await store.remove([digestOf(small)]);
      await put(small, large);
      assert.equal((await copies()).length, 3);
      await erase(small, large);
      assert.deepEqual(await copies(), []);
      store.erasure.restore(digestOf(small));
      await close().then(() => open());
      assert.ok(!store.has(digestOf(small)) && !store.has(digestOf(large)));
      await assertReadable(...neighbours);
    },
  );

  test("erasure removes partial files, and the base of a recipe whose blob was collected earlier", async () => {
    await put(large);
    await putCleanVersion();
    await store.remove([digestOf(large)]);
    await store.putLarge({ ...blobOf(large), by: "a" }, inPieces(large.subarray(0, 400_000)));
    assert.equal((await copies()).length, 2);
    await erase(large);
    assert.deepEqual(await copies(), []);
    await assertReadable(clean);
  });

  test("erasure leaves a blob that was stored again, and other hidden blobs", async () => {
    const other = Buffer.from("hidden later");
    await put(small, other, large);
    for (const bytes of [small, other, large]) store.erasure.hide(digestOf(bytes));
    await put(large);
    await store.erasure.erase([small, large].map(digestOf));
    store.erasure.restore(digestOf(other));
    await assertReadable(large, other);
  });

  test("erasure reaches packs and files that are only in the bucket", async () => {
    const bucket = new PlainBucket();
    const inBucket = () =>
      [...bucket.files.values()].filter((one) => Buffer.from(one).includes(marker));
    await close().then(() => open({ bucket, cacheBytes: 0 }));
    await put(small, large, ...neighbours);
    await until(async () => (await copies()).length === 0, 30_000, "the files are evicted");
    assert.equal(inBucket().length, 2);
    await erase(small, large);
    await until(() => inBucket().length === 0, 30_000, "the objects are deleted");
    assert.deepEqual(await copies(), []);
    await assertReadable(...neighbours);
  });

  test("a blob that is restored while its pack is compacted stays readable", async () => {
    const other = Buffer.from("stays");
    await put(small, other, ...neighbours);
    store.erasure.hide(digestOf(small));
    await store.remove(neighbours.map(digestOf));
    const readMany = store.readMany.bind(store);
    store.readMany = (digests) => {
      store.erasure.restore(digestOf(small));
      return readMany(digests);
    };
    await store.compact();
    await assertReadable(small, other);
  });

  test("must be repeated after a transfer of the blob, or of a delta, that was running", async () => {
    const [leaked, other] = [digestOf(large), digestOf(small)];
    const busy: string[][] = [];
    async function* erasing(bytes: Buffer) {
      yield bytes;
      store.erasure.hide(leaked);
      busy.push([...(await store.erasure.erase([leaked, other]))]);
    }
    await store.putLarge(blobOf(large), erasing(large.subarray(0, -1)));
    store.erasure.restore(leaked);
    await put(large);
    const splice = { digest: leaked, prefix: 0, suffix: clean.length };
    await putSpliced(store, { ...blobOf(clean), splice }, erasing(Buffer.alloc(0)));
    assert.deepEqual(busy, [[leaked], [leaked, other]]);
    assert.equal((await store.erasure.erase([leaked])).size, 0);
    assert.deepEqual(await copies(), []);
  });

  test("admits no new recipe while it runs", async () => {
    await put(large);
    const erasing = store.erasure.erase([digestOf(small)]);
    const splice = { digest: digestOf(large), prefix: 0, suffix: clean.length };
    assert.equal(
      await store.putRecipe(blobOf(clean), splice, inPieces(Buffer.alloc(0))),
      undefined,
    );
    await erasing;
    await putCleanVersion();
  });

  test("a refused blob enters the store in no way, also if the refusal begins during its upload", async () => {
    const refused = new Set([digestOf(small)]);
    const takenDown = { code: "TAKEN_DOWN" };
    store.erasure.refuse((digest) => refused.has(digest));
    const batch = [small, ...neighbours].map((bytes) => ({ digest: digestOf(bytes), bytes }));
    await assert.rejects(store.putSmall(batch), takenDown);
    await assertReadable(...neighbours);
    async function* refusedMeanwhile() {
      yield large.subarray(0, 1000);
      refused.add(digestOf(large));
      yield large.subarray(1000);
    }
    await assert.rejects(store.putLarge(blobOf(large), refusedMeanwhile()), takenDown);
    await assert.rejects(put(large), takenDown);
    await assert.rejects(store.putPart(blobOf(large), [large]), takenDown);
    await put(clean);
    const splice = { digest: digestOf(clean), prefix: 0, suffix: clean.length };
    await assert.rejects(
      putSpliced(store, { ...blobOf(large), splice }, inPieces(small)),
      takenDown,
    );
    assert.deepEqual(await copies(), []);
  });
});
