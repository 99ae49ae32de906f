// Tier: ci
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import {
  cp,
  open as openFile,
  readFile,
  rename,
  rm,
  stat,
  truncate,
  writeFile,
} from "node:fs/promises";
import { join } from "node:path";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { describe, test } from "node:test";
import { sha256 } from "../../../src/core/crypto/index.ts";
import type { Bucket, BucketFile } from "../../../src/io/ports/index.ts";
import type { FileBlobStore } from "../../../src/io/storage/index.ts";
import { flipByte } from "../../support/consensus/signed-blocks.ts";
import { inPieces } from "../../support/storage/blob-rules.ts";
import {
  areReadable,
  bucket,
  during,
  fill,
  firstPack,
  LastingBucket,
  moveBack,
  moved,
  noEviction,
  putSmall,
  settled,
  troubleOf,
  useBucket,
  work,
} from "../../support/storage/bucket-store.ts";
import { largePath } from "../../support/storage/large-files.ts";
import { until } from "../../support/until.ts";

describe("mishaps with a bucket lose nothing", () => {
  useBucket();

  test("a pack leaves the bucket only after the copies of its live blobs have arrived", async (t) => {
    const [, erased = assert.fail(), kept = assert.fail()] = await moved();
    const copies: number[] = [];
    await during(async (store) => {
      const bytes = await store.read(kept);
      const remove = bucket.remove.bind(bucket);
      t.mock.method(bucket, "remove", (name: string) => {
        const holders = [...bucket.files.values()].filter((one) =>
          Buffer.from(one).includes(Buffer.from(bytes)),
        );
        if (name.startsWith("packs/")) copies.push(holders.length);
        return remove(name);
      });
      store.erasure.hide(erased);
      await store.erasure.erase([erased]);
      await settled(store);
    });
    assert.deepEqual(copies, [2]);
  });

  test("an unfinished migration does not continue on an empty mount point", async () => {
    await moved();
    await during(async ({ cold = assert.fail() }) => {
      await cold.close();
      cold.target = "disk";
    });
    await rm(join(work, "a/blobs"), { recursive: true });
    await during(settled);
    assert.equal(bucket.content.length, 3);
  });

  test("two hosts with one prefix", async () => {
    await during(settled, { owner: "b" });
    await during(
      async (second) => {
        const all = await moved();
        const others = await fill(second);
        assert.match(await troubleOf(second), /give each host a prefix of its own/);
        await areReadable(second, others);
        await during((first) => areReadable(first, all));
      },
      { owner: "b" },
    );
  });

  test("content that an earlier release moved is read, and claimed", async () => {
    const all = await moved();
    bucket.files.delete("owner");
    await rm(join(work, "a", "blobs", "owner"));
    const other = { bucket: new LastingBucket() };
    assert.match(await during(troubleOf, other), /restore the previous \[blobs\] s3/);
    await during(async (store) => {
      await areReadable(store, all);
      await settled(store);
    });
    assert.equal(String(bucket.files.get("owner")), "a");
  });

  test("another host takes over the data and the prefix", async () => {
    const all = await moved();
    await rename(join(work, "a"), join(work, "b"));
    assert.match(await during(troubleOf, { owner: "b" }), /delete that object/);
    bucket.files.delete("owner");
    await during((store) => settled(store).then(() => areReadable(store, all)), { owner: "b" });
  });

  test("a pack that comes back wrong once is asked for again", async (t) => {
    const all = await moved();
    const get = bucket.get.bind(bucket);
    const wrong = t.mock.method(
      bucket,
      "get",
      async (...[name, from, to]: Parameters<typeof get>) => {
        if (!name.startsWith("packs/")) return get(name, from, to);
        wrong.mock.restore();
        return randomBytes(to - from);
      },
    );
    await during(moveBack);
    await during((store) => areReadable(store, all), { bucket: undefined });
  });

  test("a pack that is lost is reported, and keeps the host in the bucket until its blobs are given up", async () => {
    const all = await moved();
    bucket.files.delete("packs/00000000.log");
    await during(async (store) => {
      (store.cold ?? assert.fail("a bucket")).target = "disk";
      assert.match(await troubleOf(store), /00000000.log is missing .* fsck/);
      const suspects = all.filter((digest) => store.state(digest) === "suspect");
      assert.equal(suspects.length, 2);
      await store.remove(suspects);
    });
    await during(settled);
    await during((store) => areReadable(store, all.slice(3)), { bucket: undefined });
  });

  test("a restored cache keeps files whose objects are gone", async () => {
    const all = await during(fill, noEviction);
    await during(settled, noEviction);
    for (const name of bucket.content.slice(1)) bucket.files.delete(name);
    await during(settled);
    await during((store) => areReadable(store, all));
  });

  for (const [damage, size] of [
    ["in a record", 5000],
    ["between records", 9009],
  ] as const)
    test(`a pack that was cut ${damage} can be put back`, async () => {
      const all = await during(fill, { bucket: undefined });
      const whole = await readFile(firstPack());
      await writeFile(firstPack(), whole.subarray(0, size));
      await during(settled, noEviction);
      assert.equal(bucket.files.has("packs/00000000.log"), size === 9009);
      await writeFile(firstPack(), whole);
      await during(settled);
      await during((store) => areReadable(store, all));
    });

  test("an object is kept if its cached copy is partial or damaged", async () => {
    const bytes = randomBytes(2 * 2 ** 20 + 100);
    const [digest, size] = [sha256(bytes), bytes.length];
    await during(async (store) => {
      await store.putLarge({ digest, size, offset: 0 }, inPieces(bytes));
      await settled(store);
    });
    await during((store) => buffer(store.stream(digest, size - 50, size)));
    await during(settled);
    await during((store) => areReadable(store, [digest]));
    await flipByte(largePath(join(work, "a"), digest), size - 1, 1);
    const object = bucket.files.get(`large/${digest}`) ?? assert.fail();
    bucket.files.delete(`large/${digest}`);
    await during(settled);
    bucket.files.set(`large/${digest}`, object);
    await during((store) =>
      store.suspects.recheck(digest, { isForced: true }).then(() => settled(store)),
    );
    await during((store) => areReadable(store, [digest]));
  });

  test("a pack is not deleted unread if two backups differ about it", async () => {
    const at = (name: string): string => join(work, name);
    await during((store) => putSmall(store));
    await cp(at("a"), at("first"), { recursive: true });
    const [, ...second] = await during(async (store) => {
      const all = await fill(store);
      return settled(store).then(() => all);
    });
    await rename(at("a"), at("second"));
    await rename(at("first"), at("a"));
    // As a host of release 0.4.0 did, it gives its packs the same names, and they have the same sizes.
    for (const name of bucket.content) bucket.files.delete(name);
    const [, ...first] = await during(async (store) => {
      const all = await fill(store);
      return settled(store).then(() => all);
    });
    await rm(at("a"), { recursive: true });
    await rename(at("second"), at("a"));
    await during(async (store) => {
      await store.remove(second);
      await store.compact();
      await settled(store);
      await areReadable(store, first.slice(0, 4));
    });
  });

  test("a wrong size in listings loses no pack", async (t) => {
    const all = await moved();
    const entries = [...bucket.files.keys()].map((name) => ({ name, bytes: 0 }));
    t.mock.method(bucket, "list", () => Readable.from(entries), { times: 6 });
    await during(settled);
    await during((store) => areReadable(store, all));
  });

  test("a migration keeps the cached bytes of a damaged object", async () => {
    const [, damaged = assert.fail()] = await moved({ cacheBytes: 1e9 });
    const size = (await stat(firstPack())).size;
    await truncate(firstPack(), 12_288).then(() => truncate(firstPack(), size));
    bucket.files.get("packs/00000000.log")?.fill(7, 100, 108);
    await during(moveBack, { cacheBytes: 1e9 });
    await during((store) => areReadable(store, [damaged]), { bucket: undefined });
  });

  test("objects that have vanished are reported before anybody reads them", async () => {
    const all = await moved();
    for (const name of bucket.content) bucket.files.delete(name);
    await during(async (store) => {
      await settled(store);
      assert.match(await troubleOf(store), /is missing or damaged in the bucket/);
      assert.equal(all.filter((digest) => store.state(digest) === "suspect").length, 5);
    });
  });

  test("the cached copy of a small file outlives the damage to its object", async () => {
    const [, damaged = assert.fail(), neighbour = assert.fail()] = await moved(noEviction);
    const size = (await stat(firstPack())).size;
    await truncate(firstPack(), 12_288).then(() => truncate(firstPack(), size));
    bucket.files.get("packs/00000000.log")?.fill(7, 100, 108);
    await during(async (store) => {
      await areReadable(store, [neighbour]);
      store.suspects.add({ digest: damaged, size: 9000 });
      assert.ok(await store.suspects.recheck(damaged));
    }, noEviction);
    await truncate(firstPack(), 0).then(() => truncate(firstPack(), size));
    await during((store) => areReadable(store, [damaged]));
  });

  test("objects that were cut off are reported too", async () => {
    const all = await moved();
    for (const name of bucket.content) bucket.files.set(name, new Uint8Array(0));
    await during(async (store) => {
      const suspects = (): number => all.filter((one) => store.state(one) === "suspect").length;
      await until(() => suspects() === 5, 20_000, "their blobs are suspects");
      assert.match(await troubleOf(store), /is missing or damaged in the bucket/);
    });
  });

  test("a host that has left one bucket uses the next", async () => {
    await moved();
    await during(moveBack);
    await during(async () => undefined, { bucket: undefined });
    await during(settled);
    assert.equal(bucket.content.length, 3);
  });

  test("a migration that is requested during a pass is not settled by that pass", async (t) => {
    const [large, ...small] = await moved();
    const remove = bucket.remove.bind(bucket);
    await during(async (store) => {
      const requested = new Promise<void>((resolve) => {
        const slow = t.mock.method(bucket, "remove", (name: string) => {
          slow.mock.restore();
          resolve(moveBack(store));
          return remove(name);
        });
      });
      await store.remove([large]);
      await requested;
      assert.deepEqual(bucket.content, []);
      await areReadable(store, small);
    });
  });

  test("a pack that the index lacks leaves the bucket only once the disk has all its blobs", async () => {
    const all = await moved();
    await during(async (_, index) => index.write([["f/packs/00000000.log", undefined]]), {
      cacheBytes: 2 ** 30,
    });
    await truncate(join(work, "a", "blobs", "packs", "00000000.log"), 100);
    await during(async (store) => {
      await settled(store);
      await areReadable(store, all);
    });
  });

  test("a file is not evicted if the bucket has lost it since this process uploaded it", async (t) => {
    const put = bucket.put.bind(bucket);
    const lost = new Set<string>();
    t.mock.method(bucket, "put", async (...args: Parameters<Bucket["put"]>) => {
      const [name] = args;
      await put(...args);
      if (name.startsWith("large/") && !lost.has(name)) bucket.files.delete(name);
      lost.add(name);
    });
    await during(async (store) => {
      const all = await fill(store);
      await until(() => bucket.files.has(`large/${all[0]}`), 20_000, "it is uploaded again");
      await areReadable(store, all);
    });
  });

  test("a pack with one damaged blob is kept if its object is damaged too", async () => {
    const [, , kept = assert.fail()] = await moved({ cacheBytes: 1e9 });
    const name = bucket.content.filter((one) => one.startsWith("packs/")).sort()[0] ?? "";
    bucket.files.get(name)?.fill(1);
    await flipByte(join(work, "a", "blobs", name), 100, 8);
    await during(async (store) => {
      await settled(store);
      await areReadable(store, [kept]);
    });
  });

  test("files that the bucket keeps refusing block no others", async (t) => {
    const put = bucket.put.bind(bucket);
    const refused = new Set<string>();
    t.mock.method(bucket, "put", async (name: string, file: Parameters<typeof put>[1]) => {
      if (name.startsWith("large/") && refused.size < 4) refused.add(name);
      return refused.has(name) ? Promise.reject(new Error("too large")) : put(name, file);
    });
    await during(async (store) => {
      for (const bytes of Array.from({ length: 6 }, () => randomBytes(300_000)))
        await store.putLarge(
          { digest: sha256(bytes), size: bytes.length, offset: 0 },
          inPieces(bytes),
        );
      await until(() => bucket.content.length === 2, 20_000, "the others are uploaded");
    });
  });

  test("a pack stays in the bucket while the upload of its copies fails", async (t) => {
    const [, erased = assert.fail()] = await moved();
    t.mock.method(bucket, "put", () => Promise.reject(new Error("HTTP 503 SlowDown")));
    await during(async (store) => {
      store.erasure.hide(erased);
      await store.erasure.erase([erased]);
      assert.match(await troubleOf(store), /SlowDown/);
    });
    assert.ok(bucket.files.has("packs/00000000.log"));
  });

  test("an upload does not rely on objects that only the index still lists", async () => {
    const all = await moved();
    const stored = async (store: FileBlobStore) => {
      await store.suspects.probe(all, { asksBucket: true });
      return all.filter((digest) => store.has(digest)).length;
    };
    await during(async (store) => assert.equal(await stored(store), all.length));
    for (const name of bucket.content) bucket.files.delete(name);
    await during(async (store) => assert.ok((await stored(store)) < all.length - 1));
  });

  test("a full disk while a file comes back", async (t) => {
    const all = await moved();
    const handle = await openFile(work);
    await handle.close();
    await during(async (store) => {
      const short = async () => ({ bytesWritten: 1 });
      const full = ["write", "writev"].map((name) =>
        t.mock.method(Object.getPrototypeOf(handle), name, short),
      );
      await assert.rejects(store.read(all[0]), { code: "ENOSPC" });
      for (const { mock } of full) mock.restore();
      await areReadable(store, all);
    });
  });

  test("an object is deleted only once the index durably says so", async (t) => {
    const [large] = await moved();
    await during(async (store, index) => {
      await settled(store);
      const steps: string[] = [];
      const [flushed, remove] = [index.flushed.bind(index), bucket.remove.bind(bucket)];
      t.mock.method(index, "flushed", () => flushed().then(() => void steps.push("flushed")));
      t.mock.method(bucket, "remove", (name: string) => remove(name).then(() => steps.push(name)));
      store.cold?.scheduleDeletion(`large/${large}`);
      await until(() => bucket.removed.length > 0, 20_000, "it is deleted");
      assert.deepEqual(steps.slice(0, 2), ["flushed", `large/${large}`]);
    });
  });

  test("a file that is uploaded again counts once in the cache", async () => {
    const [large] = await moved(noEviction);
    await during(async (store) => {
      await settled(store);
      const before = store.cold?.report().hereBytes;
      bucket.files.get(`large/${large}`)?.fill(0);
      await store.suspects.scrub({ digest: large, size: 300_000 }, new AbortController().signal);
      await settled(store);
      assert.equal(sha256(bucket.files.get(`large/${large}`) ?? assert.fail()), large);
      assert.equal(store.cold?.report().hereBytes, before);
    }, noEviction);
  });

  test("a file whose parts were sent in vain twice waits, and others go on", async (t) => {
    const put = bucket.put.bind(bucket);
    const [refused, other] = [randomBytes(300_000), randomBytes(300_000)];
    const attempts = { refused: 0, other: 0 };
    t.mock.method(bucket, "put", async (name: string, file: BucketFile) => {
      if (name.endsWith(sha256(other)) && attempts.other++ === 0) throw new Error("reset");
      if (!name.endsWith(sha256(refused))) return put(name, file);
      attempts.refused++;
      file.onPart?.();
      throw new Error("EntityTooLarge");
    });
    await during(async (store) => {
      const add = (bytes: Buffer) =>
        store.putLarge({ digest: sha256(bytes), size: bytes.length, offset: 0 }, inPieces(bytes));
      await add(refused);
      await until(() => attempts.refused === 2, 20_000, "the upload is repeated");
      await add(other);
      await until(() => bucket.content.length === 1, 40_000, "the other file is uploaded");
      assert.equal(attempts.refused, 2);
      assert.notEqual(store.cold?.report().trouble, undefined);
    });
  });
});
