// Tier: ci
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, test } from "node:test";
import { BlobError, type Bucket } from "../../../src/io/ports/index.ts";
import {
  type FileBlobStore,
  openBlobStore,
  openStateStore,
} from "../../../src/io/storage/index.ts";
import { flipByte } from "../../support/consensus/signed-blocks.ts";
import { bytesOf, digestOf, inPieces } from "../../support/storage/blob-rules.ts";
import { largePath } from "../../support/storage/large-files.ts";

/** A bucket in memory. */
class MemoryBucket implements Bucket {
  readonly where = "memory";
  isClosed = false;
  readonly files = new Map<string, Buffer>();

  async put(name: string, { path }: { readonly path: string }): Promise<void> {
    this.files.set(name, await readFile(path));
  }
  async get(name: string, start: number, end: number): Promise<Uint8Array | undefined> {
    return this.files.get(name)?.subarray(start, end);
  }
  async remove(name: string): Promise<void> {
    this.files.delete(name);
  }
  async *list(): AsyncGenerator<{ readonly name: string; readonly bytes: number }> {
    for (const [name, { length }] of [...this.files]) yield { name, bytes: length };
  }
  close(): void {
    this.isClosed = true;
  }
}

describe("recovery of the blob store from disk damage", () => {
  let directory: string;
  const blobs = Array.from({ length: 6 }, (_, i) => bytesOf(i, 20_000));
  const large = bytesOf(9, 2_500_000);
  const whole = { digest: digestOf(large), size: large.length, offset: 0 };

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), "smalti-recovery-"));
  });
  afterEach(() => rm(directory, { recursive: true, force: true }));

  /** Runs `work` on the opened store. By default, a pack is full after one blob. */
  async function during(
    work: (store: FileBlobStore) => Promise<void>,
    options: { readonly bucket?: Bucket; readonly segmentBytes?: number } = {},
  ): Promise<void> {
    const index = await openStateStore(join(directory, "state"));
    const store = await openBlobStore(join(directory, "blobs"), index, {
      segmentBytes: 10_000,
      ...options,
    });
    try {
      await work(store);
    } finally {
      await store.close();
      await index.close();
    }
  }

  const put = async (store: FileBlobStore, some: readonly Buffer[]): Promise<void> => {
    for (const bytes of some) await store.putSmall([{ digest: digestOf(bytes), bytes }]);
  };
  const areHere = async (store: FileBlobStore, some: readonly Buffer[]): Promise<void> => {
    for (const bytes of some)
      assert.ok(Buffer.from(await store.read(digestOf(bytes))).equals(bytes));
  };
  const settled = async ({ cold }: FileBlobStore): Promise<void> => {
    while (cold?.report().isSettled !== true) await new Promise((done) => setImmediate(done));
  };

  test("after the loss of the disk, blobs come from the bucket, which stays intact", async () => {
    const bucket = new MemoryBucket();
    const [removed = large, ...kept] = blobs;
    await during(async (store) => {
      await put(store, blobs);
      await store.putLarge(whole, inPieces(large));
      await store.remove([digestOf(removed)]);
      await store.compact();
    });
    await during(settled, { bucket });
    // The last pack is still open for writing, so it is not in the bucket.
    const finished = [...kept.slice(0, -1), large];
    const names = [...bucket.files.keys()].sort();
    assert.equal(names.filter((name) => name !== "owner").length, finished.length);
    for (const turn of [1, 2]) {
      await rm(directory, { recursive: true });
      await during(
        async (store) => {
          await settled(store);
          for await (const piece of store.stream(whole.digest, 1_000_000, 1_000_010))
            assert.deepEqual(Buffer.from(piece), large.subarray(1_000_000, 1_000_010));
          await areHere(store, finished);
          await put(store, [bytesOf(turn + 20, 20_000)]);
        },
        { bucket },
      );
      await during(settled, { bucket });
      assert.deepEqual([...bucket.files.keys()].sort().slice(0, names.length), names);
      await during((store) => areHere(store, [...finished, bytesOf(turn + 20, 20_000)]), {
        bucket,
      });
    }
  });

  test("after the index was lost, a damaged record costs one blob, in any pack", async () => {
    const log = (pack: number): string => join(directory, "blobs", "packs", `0000000${pack}.log`);
    // Three blobs in each of two packs.
    const options = { segmentBytes: 50_000 };
    await during((store) => put(store, blobs), options);
    // Damages the bytes of the first blob and the length of the fifth.
    await flipByte(log(0), 5000, 1);
    await flipByte(log(1), 20_009 + 2, 1);
    await rm(join(directory, "state"), { recursive: true });
    await during(async (store) => {
      const found = blobs.map((bytes) => store.has(digestOf(bytes)));
      assert.deepEqual(found, [false, true, true, true, false, true]);
      await put(store, blobs);
      await areHere(store, blobs);
    }, options);
    await during((store) => areHere(store, blobs), options);
  });

  test("no part is written between the verification of a blob and its storage", async () => {
    await during(async (store) => {
      const part = { ...whole, by: "parts", offset: 0 };
      const finish = () =>
        store.putLarge({ ...whole, by: "parts", offset: large.length }, inPieces(Buffer.alloc(0)));
      await store.putPart(part, [large]);
      const early = store.putPart(part, [Buffer.from("wrong")]);
      await assert.rejects(finish(), { code: "BLOB_CORRUPT" });
      await early;
      await store.putPart(part, [large]);
      const storing = finish();
      await assert.rejects(store.putPart(part, [Buffer.from("wrong")]), { code: "BLOB_MISSING" });
      assert.equal(await storing, true);
      await areHere(store, [large]);
    });
  });

  test("parts fetched to repair a damaged blob are kept until the blob is complete", async () => {
    await during(async (store) => {
      await store.putLarge(whole, inPieces(large));
      await flipByte(largePath(directory, whole.digest), 5, 1);
      await assert.rejects(store.read(whole.digest), BlobError);
      await store.putPart({ ...whole, by: "parts", offset: 0 }, [large]);
      await store.compact();
      assert.equal(await store.partialSize(whole.digest, "parts"), large.length);
    });
    await during(async (store) => {
      assert.equal(await store.partialSize(whole.digest, "parts"), large.length);
      const rest = { ...whole, by: "parts", offset: large.length };
      assert.equal(await store.putLarge(rest, inPieces(Buffer.alloc(0))), true);
      await areHere(store, [large]);
    });
  });
});
