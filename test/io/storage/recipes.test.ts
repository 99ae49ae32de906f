// Tier: ci
import assert from "node:assert/strict";
import { mkdir, mkdtemp, readdir, rm, stat, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, test } from "node:test";
import * as fc from "fast-check";
import { putSpliced } from "../../../src/app/host/content/index.ts";
import type { StateStore } from "../../../src/io/ports/index.ts";
import {
  type FileBlobStore,
  flattenBlobStore,
  openBlobStore,
  openStateStore,
} from "../../../src/io/storage/index.ts";
import { splicedExtents } from "../../../src/io/storage/recipe.ts";
import { flipByte } from "../../support/consensus/signed-blocks.ts";
import { bytesOf, digestOf, inPieces } from "../../support/storage/blob-rules.ts";
import { largeNames, largePath } from "../../support/storage/large-files.ts";
import { PlainBucket } from "../../support/storage/plain-bucket.ts";
import { until } from "../../support/until.ts";

const first = bytesOf(1, 1_300_000);

describe("a large blob that differs little from a stored one", () => {
  let directory: string;
  let index: StateStore;
  let store: FileBlobStore;
  const fileOf = (bytes: Uint8Array, ending = ""): string =>
    largePath(directory, `${digestOf(bytes)}${ending}`);
  const names = (): Promise<string[]> => largeNames(directory);
  const isRecipe = async (bytes: Uint8Array): Promise<boolean> =>
    (await names()).includes(`${digestOf(bytes)}.recipe`);
  const isRead = async (bytes: Buffer): Promise<boolean> =>
    bytes.equals(await store.read(digestOf(bytes)));
  const putWhole = (bytes: Uint8Array): Promise<boolean> =>
    store.putLarge({ digest: digestOf(bytes), size: bytes.length, offset: 0 }, inPieces(bytes));

  async function reopen(options: Parameters<typeof openBlobStore>[2] = {}, isIndexLost = false) {
    await store.close();
    await index.close();
    if (isIndexLost) await rm(join(directory, "state"), { recursive: true });
    index = await openStateStore(join(directory, "state"));
    store = await openBlobStore(join(directory, "blobs"), index, options);
  }

  /** Replaces `cut` bytes at `at` by `middle`. `sent` is what arrives instead of it. */
  async function edit(
    before: Buffer,
    {
      at,
      cut = 0,
      middle,
      sent = middle,
    }: { at: number; cut?: number; middle: Buffer; sent?: Buffer },
  ): Promise<Buffer> {
    const after = Buffer.concat([before.subarray(0, at), middle, before.subarray(at + cut)]);
    const splice = { digest: digestOf(before), prefix: at, suffix: before.length - at - cut };
    const blob = { digest: digestOf(after), size: after.length, offset: 0, splice };
    assert.equal(await putSpliced(store, blob, inPieces(sent)), sent.length === middle.length);
    return after;
  }
  const insert = (before: Buffer, at: number): Promise<Buffer> =>
    edit(before, { at, middle: bytesOf(at, 1000) });

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), "smalti-recipes-"));
    index = await openStateStore(join(directory, "state"));
    store = await openBlobStore(join(directory, "blobs"), index);
    await putWhole(first);
  });
  afterEach(async () => {
    await store.close();
    await index.close();
    await rm(directory, { recursive: true, force: true });
  });

  test("takes the space of its new bytes, and outlives the versions before it", async () => {
    const second = await insert(first, 600_000);
    const third = await insert(second, 5);
    assert.ok((await stat(fileOf(third, ".recipe"))).size < 2100);
    assert.equal((await stat(fileOf(third, ".base"))).ino, (await stat(fileOf(first))).ino);
    await store.remove([digestOf(first), digestOf(second)]);
    await reopen({}, true);
    assert.ok(await isRead(third));
    await store.remove([digestOf(third)]);
    assert.deepEqual(await names(), []);
  });

  test("reads back after any edits, in any range", async () => {
    const one = fc.record({ at: fc.nat(), cut: fc.nat(90_000), length: fc.nat(90_000) });
    const edits = fc.array(one, { minLength: 1, maxLength: 5 });
    const holds = fc.property(edits, fc.nat(), async (all, from) => {
      let bytes = first;
      for (const { at: drawn, cut, length } of all) {
        const at = drawn % (bytes.length - cut);
        bytes = await edit(bytes, { at, cut, middle: bytesOf(drawn, length) });
      }
      const start = from % bytes.length;
      const pieces: Uint8Array[] = [];
      for await (const piece of store.stream(digestOf(bytes), start, bytes.length))
        pieces.push(piece);
      assert.ok(Buffer.concat(pieces).equals(bytes.subarray(start)));
    });
    await fc.assert(holds, { numRuns: 12 });
  });

  test("gets a file of its own if it shares too little, or in too many pieces", async () => {
    assert.ok(!(await isRecipe(await edit(first, { at: 9, middle: bytesOf(2, 500_000) }))));
    assert.ok(!(await isRecipe(await edit(first, { at: 9, cut: 400_000, middle: bytesOf(2, 1) }))));
    const pieces = (count: number) =>
      Array.from({ length: count }, () => ({ length: 9, baseAt: 0 }));
    const appended = (count: number) =>
      splicedExtents(pieces(count), [{ length: 9 * count, baseAt: 0 }, { length: 1 }], {
        size: 9 * count + 1,
        baseBytes: 9,
      });
    assert.deepEqual([appended(1023)?.length, appended(1024)], [1024, undefined]);
  });

  test("is refused, and leaves nothing, if its new bytes are wrong, too many or too few", async () => {
    const [before, middle] = [await names(), bytesOf(2, 1000)];
    for (const sent of [bytesOf(3, 1000), bytesOf(2, 1001)])
      await assert.rejects(edit(first, { at: 9, middle, sent }), { code: "BLOB_CORRUPT" });
    const after = await edit(first, { at: 9, middle, sent: middle.subarray(1) });
    assert.equal(store.has(digestOf(after)), false);
    assert.deepEqual(await names(), before);
    assert.deepEqual(await readdir(join(directory, "blobs", "drafts")), []);
  });

  test("may arrive twice at the same moment", async () => {
    const bytes = Buffer.concat([first, bytesOf(2, 10)]);
    const put = (by: string): Promise<boolean> =>
      store.putLarge(
        { digest: digestOf(bytes), size: bytes.length, offset: 0, by },
        inPieces(bytes),
      );
    assert.deepEqual(await Promise.all(["a", "b", "c"].map(put)), [true, true, true]);
    assert.ok(await isRead(bytes));
  });

  test("is refused if the stored one is damaged", async () => {
    await flipByte(fileOf(first), 1_000_000, 1);
    await assert.rejects(insert(first, 9), { code: "BLOB_CORRUPT" });
  });

  const harms: Record<string, (bytes: Buffer) => Promise<void>> = {
    "a bit of its base": (bytes) => flipByte(fileOf(bytes, ".base"), 900_000, 1),
    "a bit of its ranges": (bytes) => flipByte(fileOf(bytes, ".recipe"), 8, 1),
    "a bit of its own bytes": (bytes) => flipByte(fileOf(bytes, ".recipe"), 500, 1),
    "its end": (bytes) => truncate(fileOf(bytes, ".recipe"), 2),
    "its base": (bytes) => rm(fileOf(bytes, ".base")),
  };
  for (const [what, harm] of Object.entries(harms))
    test(`is a suspect when the disk loses ${what}, and can be stored again`, async () => {
      const second = await insert(first, 600_000);
      await harm(second);
      await assert.rejects(store.read(digestOf(second)), { code: "BLOB_CORRUPT" });
      await reopen();
      assert.equal(store.has(digestOf(second)), false);
      await putWhole(second);
      assert.ok((await isRead(second)) && !(await isRecipe(second)));
    });

  test("is found again after a release that cannot read it has forgotten it", async () => {
    const second = await insert(first, 600_000);
    index.write([[`b/${digestOf(second)}`, new Uint8Array(0)]]);
    await flattenBlobStore(join(directory, "blobs"), index);
    await reopen();
    assert.ok(await isRead(second));
  });

  test("gets its checksums back", async () => {
    const second = await insert(first, 600_000);
    await flipByte(fileOf(second, ".chunks"), 1, 1);
    await assert.rejects(store.read(digestOf(second)), { code: "BLOB_CORRUPT" });
    await reopen();
    assert.ok(await store.suspects.recheck(digestOf(second)));
    assert.ok(await isRead(second));
    await rm(fileOf(second, ".chunks"));
    await reopen({}, true);
    assert.ok(await isRead(second));
  });

  test("is read to its end although it is written out, and its base freed, meanwhile", async () => {
    const second = await insert(first, 600_000);
    const pieces: Uint8Array[] = [];
    for await (const piece of store.stream(digestOf(second), 0, second.length)) {
      pieces.push(piece);
      await store.expandRecipe(digestOf(second));
      await truncate(fileOf(first));
    }
    assert.ok(pieces.length > 1 && second.equals(Buffer.concat(pieces)));
  });

  test("leaves nothing if the host died between its two files", async () => {
    const before = await names();
    const other = Buffer.from("other");
    await mkdir(join(fileOf(other), ".."), { recursive: true });
    await writeFile(join(directory, "blobs", "journal", digestOf(other)), "");
    await writeFile(fileOf(other, ".base"), "base");
    await reopen();
    assert.deepEqual(await names(), before);
  });

  test("is written out if recipes are turned off", async () => {
    const second = await insert(first, 600_000);
    await reopen({ hasRecipes: false });
    const third = await insert(second, 9);
    assert.ok((await isRead(second)) && (await isRead(third)));
    assert.deepEqual(
      (await names()).filter((name) => /base|recipe/.test(name)),
      [],
    );
  });

  test("reaches a bucket whole, and its base stays on the disk until then", async () => {
    const versions = [first];
    for (let i = 0; i < 9; i++) versions.push(await insert(first, 1 + i));
    const bucket = new PlainBucket();
    await reopen({ bucket, cacheBytes: 0 });
    await until(async () => store.cold?.report().isSettled === true, 20_000, "all is moved");
    for (const bytes of versions) {
      assert.ok(bytes.equals(bucket.files.get(`large/${digestOf(bytes)}`) ?? Buffer.alloc(0)));
      assert.ok(await isRead(bytes));
    }
  });
});
