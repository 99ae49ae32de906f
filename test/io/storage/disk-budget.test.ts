// Tier: quick
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { type TestContext, test } from "node:test";
import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { openBlobStore, openStateStore } from "../../../src/io/storage/index.ts";
import { smallDisk } from "../../support/storage/small-disk.ts";

const mib = 1 << 20;
const full = { code: "DISK_FULL" };

/** A store on a disk of 16 MiB, of which 2 are the reserve. */
async function open(t: TestContext) {
  const root = await mkdtemp(join(tmpdir(), "smalti-budget-"));
  const directory = join(root, "blobs");
  await mkdir(directory);
  const disk = smallDisk(t, directory, 16 * mib);
  const state = await openStateStore(join(root, "state"));
  const store = await openBlobStore(directory, state);
  t.after(async () => {
    await store.close();
    await state.close();
    await rm(root, { recursive: true });
  });
  return { store, disk };
}

function blobOf(size: number) {
  const bytes = randomBytes(size);
  return { digest: sha256(bytes), size, offset: 0, bytes };
}

/** Yields bytes in pieces of 1 MiB, and calls `before` with the number of each. */
async function* inPieces(bytes: Buffer, before?: (i: number) => unknown): AsyncGenerator<Buffer> {
  for (let i = 0; i * mib < bytes.length; i++) {
    await before?.(i);
    yield bytes.subarray(i * mib, (i + 1) * mib);
  }
}

test("a blob that cannot fit is refused before its first byte, with both sizes", async (t) => {
  const { store } = await open(t);
  const blob = blobOf(15 * mib);
  const content = inPieces(blob.bytes, () => assert.fail("the content is read"));
  const message = /needs 15\.0 MiB, and the host has room for 1[34]\.\d MiB/;
  await assert.rejects(store.putLarge(blob, content), { ...full, message });
  await assert.rejects(store.putPart(blob, [blob.bytes.subarray(0, mib)]), full);
  await assert.rejects(store.space.check(blob.size), full);
  assert.equal(store.space.problem, undefined);
});

test("a write ends, and leaves no partial file, once something else has taken its space", async (t) => {
  const { store, disk } = await open(t);
  const blob = blobOf(8 * mib);
  const shrink = (i: number): void => {
    if (i === 3) disk.totalBytes = 8 * mib;
  };
  await assert.rejects(store.putLarge(blob, inPieces(blob.bytes, shrink)), full);
  assert.equal(await store.partialSize(blob.digest), 0);
  disk.totalBytes = 16 * mib;
  assert.equal(await store.putLarge(blob, inPieces(blob.bytes)), true);
});

test("a stalled upload keeps out a larger one that would not fit beside it, and no smaller one", async (t) => {
  const { store } = await open(t);
  const [stalled, larger, smaller] = [blobOf(8 * mib), blobOf(9 * mib), blobOf(7 * mib)];
  let [isStalled, resume] = [false, (): void => undefined];
  const stall = (): Promise<void> =>
    new Promise((resolve) => {
      [isStalled, resume] = [true, resolve];
    });
  const first = store.putLarge(
    stalled,
    inPieces(stalled.bytes, (i) => i === 0 && stall()),
  );
  while (!isStalled) await setImmediate();
  await assert.rejects(store.putLarge(larger, inPieces(larger.bytes)), full);
  assert.equal(await store.putLarge(smaller, inPieces(smaller.bytes)), true);
  resume();
  await assert.rejects(first, full);
});

test("partial files make room for a write that then fits, and for no other", async (t) => {
  const { store } = await open(t);
  const [interrupted, huge, next] = [blobOf(10 * mib), blobOf(15 * mib), blobOf(10 * mib)];
  await store.putLarge(interrupted, Readable.from([interrupted.bytes.subarray(0, 9 * mib)]));
  await assert.rejects(store.putLarge(huge, inPieces(huge.bytes)), full);
  await store.space.check(next.size);
  assert.equal(await store.partialSize(interrupted.digest), 9 * mib);
  assert.equal(await store.putLarge(next, inPieces(next.bytes)), true);
  assert.equal(await store.partialSize(interrupted.digest), 0);
});

test("a store that small blobs have filled takes change lists, and recovers by a collection", async (t) => {
  const { store } = await open(t);
  const stored = [];
  for (let blob = blobOf(100_000); store.space.problem === undefined; blob = blobOf(100_000)) {
    await store.putSmall([blob]);
    stored.push(blob.digest);
  }
  const list = blobOf(131_072);
  await assert.rejects(store.putSmall([list]), full);
  store.space.prioritise(list.digest);
  await store.putSmall([list]);
  await store.remove(stored.filter((_, i) => i % 3 > 0));
  assert.ok((await store.compact()) > 6 * mib);
  assert.equal(store.space.problem, undefined);
  await store.putSmall([blobOf(100_000)]);
});

test("the parts of a file that fits once can be written at the same time", async (t) => {
  const { store } = await open(t);
  const blob = blobOf(10 * mib);
  const put = (offset: number) =>
    store.putPart({ ...blob, offset }, [blob.bytes.subarray(offset, offset + mib)]);
  await Promise.all(Array.from({ length: 10 }, (_, i) => put(i * mib)));
  assert.equal(await store.putLarge({ ...blob, offset: blob.size }, Readable.from([])), true);
});

test("a client's second upload of a blob continues in a copy, and both succeed", {
  timeout: 8000,
}, async (t) => {
  const { store } = await open(t);
  const blob = { ...blobOf(3 * mib), by: "client", mayFork: true };
  async function* slowly(): AsyncGenerator<Buffer> {
    let at = 2 * mib;
    yield blob.bytes.subarray(0, at);
    for (; !store.has(blob.digest); await sleep(20)) yield blob.bytes.subarray(at, ++at);
    yield blob.bytes.subarray(at);
  }
  const first = store.putLarge(blob, slowly());
  while ((await store.partialSize(blob.digest, blob.by)) < mib) await sleep(5);
  const second = store.putLarge({ ...blob, offset: mib }, inPieces(blob.bytes.subarray(mib)));
  assert.deepEqual(await Promise.all([first, second]), [true, true]);
  assert.equal(await store.partialSize(blob.digest, "clientfork0"), 0);
});
