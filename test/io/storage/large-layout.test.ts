// Tier: quick
import assert from "node:assert/strict";
import { cp, link, mkdir, mkdtemp, readdir, rename, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, describe, type TestContext, test } from "node:test";
import type { StateStore } from "../../../src/io/ports/index.ts";
import {
  type BlobStoreOptions,
  type FileBlobStore,
  flattenBlobStore,
  openBlobStore,
  openStateStore,
} from "../../../src/io/storage/index.ts";
import { LargeBlobs } from "../../../src/io/storage/large-blobs.ts";
import { LargeDirectory } from "../../../src/io/storage/large-directory.ts";
import { LargeJournal } from "../../../src/io/storage/large-journal.ts";
import { tier } from "../../support/scope.ts";
import { bytesOf, digestOf, inPieces } from "../../support/storage/blob-rules.ts";
import { contentNames, largeNames, largePath } from "../../support/storage/large-files.ts";

describe("the directory of large files", () => {
  let data: string;
  const [first, second] = [bytesOf(1, 1000), bytesOf(2, 1000)];

  beforeEach(async () => {
    data = await mkdtemp(join(tmpdir(), "smalti-layout-"));
  });
  afterEach(() => rm(data, { recursive: true, force: true }));

  async function during(
    work: (store: FileBlobStore, state: StateStore) => Promise<unknown>,
    options: BlobStoreOptions = {},
  ): Promise<void> {
    const state = await openStateStore(join(data, "state"));
    const store = await openBlobStore(join(data, "blobs"), state, options);
    try {
      await work(store, state);
    } finally {
      await store.close();
      await state.close();
    }
  }
  const put = (store: FileBlobStore, bytes: Buffer): Promise<boolean> =>
    store.putLarge({ digest: digestOf(bytes), size: bytes.length, offset: 0 }, inPieces(bytes));
  const readBoth = async (store: FileBlobStore): Promise<void> => {
    for (const bytes of [first, second]) assert.ok(bytes.equals(await store.read(digestOf(bytes))));
  };
  const countListings = (t: TestContext): (() => number) => {
    const { mock } = t.mock.method(LargeDirectory.prototype, "list");
    return () => mock.callCount();
  };

  /** Stores the first blob, and then the second, which the state forgets. */
  async function forgetSecond(beforeSecond: () => void = () => undefined): Promise<void> {
    await during((store) => put(store, first));
    await cp(join(data, "state"), join(data, "backup"), { recursive: true });
    beforeSecond();
    await during((store) => put(store, second));
    await rm(join(data, "state"), { recursive: true });
    await rename(join(data, "backup"), join(data, "state"));
  }

  test(
    "is not listed at a start, which still finds a blob whose entry a crash lost",
    tier("ci"),
    async (t) => {
      await forgetSecond(() =>
        t.mock.method(LargeJournal.prototype, "close", async () => undefined),
      );
      const listings = countListings(t);
      for (const _ of [1, 2]) await during(readBoth);
      assert.equal(listings(), 0);
      assert.deepEqual(await readdir(join(data, "blobs", "journal")), ["generation"]);
    },
  );

  test("is listed once after the state was restored from a backup", async (t) => {
    await forgetSecond();
    const listings = countListings(t);
    for (const _ of [1, 2]) await during(readBoth);
    assert.equal(listings(), 1);
  });

  test("is listed once after recipes were turned off", async (t) => {
    await during(async (store) => Promise.all([put(store, first), put(store, second)]));
    const listings = countListings(t);
    for (const _ of [1, 2]) await during(readBoth, { hasRecipes: false });
    assert.equal(listings(), 1);
  });

  test("loses the files of a blob whose removal a crash interrupted", async (t) => {
    await during(async (store) => {
      await put(store, first);
      t.mock.method(LargeBlobs.prototype, "remove", () => Promise.reject(new Error("crash")), {
        times: 1,
      });
      await assert.rejects(store.remove([digestOf(first)]));
    });
    await during(async (store) => assert.equal(store.has(digestOf(first)), false));
    assert.deepEqual(await largeNames(data), []);
  });

  test("is fanned out from any point at which a migration stopped", async () => {
    await during((store) => Promise.all([put(store, first), put(store, second)]));
    const names = await largeNames(data);
    const flat = (name: string): string => join(data, "blobs", "large", name);
    for (let moved = 0; moved <= names.length; moved++) {
      await during(async (_, state) => {
        // The earlier release may have crashed before it indexed a blob.
        state.write([[`b/${digestOf(second)}`, undefined]]);
        await flattenBlobStore(join(data, "blobs"), state);
      });
      assert.deepEqual((await readdir(flat(""))).sort(), names);
      for (const [i, name] of names.slice(0, moved).entries()) {
        await mkdir(dirname(largePath(data, name)), { recursive: true });
        // A power cut may leave the last file under both names.
        const isDoubled = i === moved - 1 && moved < names.length;
        await (isDoubled ? link : rename)(flat(name), largePath(data, name));
      }
      await during(readBoth);
      assert.deepEqual(await largeNames(data), names);
      assert.ok((await contentNames(flat(""))).every(({ length }) => length === 2));
    }
  });
});
