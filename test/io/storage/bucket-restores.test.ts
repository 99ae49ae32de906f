// Tier: ci
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { cp, readdir, rename, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { describe, test } from "node:test";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { BucketError } from "../../../src/io/ports/index.ts";
import { inPieces } from "../../support/storage/blob-rules.ts";
import {
  areReadable,
  bucket,
  during,
  fill,
  isInBucket,
  LastingBucket,
  loseIndex,
  moveBack,
  moved,
  putSmall,
  settled,
  troubleOf,
  undone,
  useBucket,
  work,
} from "../../support/storage/bucket-store.ts";
import { until } from "../../support/until.ts";

describe("a restored or rebuilt index loses nothing in a bucket", () => {
  useBucket();

  test("a start with another prefix", async () => {
    const all = await moved();
    const other = { bucket: new LastingBucket() };
    await during(async (store) => {
      for (const digest of all.slice(0, 2))
        await assert.rejects(store.read(digest), /restore the previous \[blobs\] s3/);
    }, other);
    await during((store) => areReadable(store, all));
    await loseIndex();
    await assert.rejects(during(settled, other), /restore the previous \[blobs\] s3/);
    await during((store) => areReadable(store, all));
  });

  test("a start without the bucket and without the index", async () => {
    const all = await moved();
    await loseIndex();
    await assert.rejects(during(settled, { bucket: undefined }), { code: "STORAGE_ELSEWHERE" });
    await during((store) => areReadable(store, all));
  });

  test("a bucket that is emptied while the host runs; the advice leads to a new one", async () => {
    const [large, ...small] = await moved();
    await during(async (store) => {
      await areReadable(store, small);
      bucket.files.clear();
      await assert.rejects(
        store.read(large),
        /remove .*owner and data\/state; warning: .*"A damaged state"/,
      );
      assert.ok(store.has(large));
    });
    await loseIndex();
    await rm(join(work, "a", "blobs", "owner"));
    await during(async (store) => {
      await areReadable(store, [...small.slice(-1), ...(await fill(store))]);
      await settled(store);
    });
  });

  test("a restored backup finds the blobs of packs that have left the bucket", async () => {
    const [, gone = assert.fail(), kept = assert.fail()] = await moved();
    await cp(join(work, "a"), join(work, "backup"), { recursive: true });
    await during(async (store) => {
      await store.remove([gone]);
      await store.erasure.erase([gone]);
      await fill(store);
      await settled(store);
    });
    assert.ok(!bucket.files.has("packs/00000000.log"));
    await rm(join(work, "a"), { recursive: true });
    await rename(join(work, "backup"), join(work, "a"));
    await during(async (store) => {
      // New packs take the names of those in the bucket.
      await fill(store);
      await settled(store);
      await areReadable(store, [kept]);
    });
  });

  test("an index that returns after a rebuild learns the bucket, and stores none of its packs", async () => {
    const at = (path: string): string => join(work, "a", path);
    const first = await moved();
    await rename(at("state"), at("away"));
    const later = await during(fill);
    const local: string[] = [];
    await during(settled);
    await rm(at("state"), { recursive: true });
    await rename(at("away"), at("state"));
    await during(
      async (store) => {
        for (const name of await readdir(at("blobs/packs")))
          if (name.endsWith(".log") && (await stat(at(`blobs/packs/${name}`))).blocks > 0)
            local.push(name);
        assert.ok(local.length <= 1, `only the open pack is local, not ${local.join()}`);
        for (const digest of [...first, ...later])
          assert.equal(sha256(await store.read(digest)), digest);
      },
      { cacheBytes: 1e9 },
    );
  });

  test("a rebuild after a restore keeps both packs of one name", async () => {
    const all = [await during((store) => putSmall(store))];
    await undone(async (store) => all.push(...(await fill(store)).slice(0, 2)));
    all.push(await during((store) => putSmall(store)));
    await rm(join(work, "a", "state"), { recursive: true });
    await during((store) => settled(store).then(() => areReadable(store, all)));
  });

  test("a restored host leaves no unknown pack behind in the bucket", async () => {
    const secret = randomBytes(1000);
    await during((store) => putSmall(store, secret));
    await undone(fill);
    assert.ok(isInBucket(secret));
    await during(moveBack);
    assert.ok(!isInBucket(secret));
  });

  test("a pack that a listing omits is not overwritten unread", async (t) => {
    const later = randomBytes(1000);
    await moved();
    await undone((store) => putSmall(store, later).then(() => fill(store)));
    const entries = [...bucket.files].filter(([, bytes]) => !Buffer.from(bytes).includes(later));
    async function* incomplete() {
      for (const [name, { length }] of entries) yield { name, bytes: length };
    }
    // The first listing only looks for the owner.
    t.mock.method(bucket, "list", incomplete, { times: 2 });
    await during(async (store) => {
      await fill(store);
      await settled(store);
      await areReadable(store, [sha256(later)]);
    });
  });

  test("no pack is ever overwritten by another", async (t) => {
    await moved();
    await undone(fill);
    const put = bucket.put.bind(bucket);
    const overwritten: string[] = [];
    t.mock.method(bucket, "put", (...args: Parameters<typeof put>) => {
      if (bucket.files.has(args[0])) overwritten.push(args[0]);
      return put(...args);
    });
    await during(async (store) => {
      await fill(store);
      await settled(store);
      assert.equal(store.cold?.report().waiting, 0);
    });
    assert.deepEqual(overwritten, []);
  });

  test("one unreadable pack does not keep a host from rebuilding its index", async (t) => {
    const all = await moved();
    await loseIndex();
    const get = bucket.get.bind(bucket);
    const archived = t.mock.method(bucket, "get", (...args: Parameters<typeof get>) =>
      args[0] === "packs/00000000.log"
        ? Promise.reject(new BucketError("memory", "HTTP 403 InvalidObjectState"))
        : get(...args),
    );
    await during(async (store) => {
      await areReadable(store, all.slice(3));
      (store.cold ?? assert.fail()).target = "disk";
      await troubleOf(store);
      assert.equal(store.cold?.report().isSettled, false);
      archived.mock.restore();
      await settled(store);
    });
    await during((store) => areReadable(store, all), { bucket: undefined });
  });

  test("an index from the time of an unconfirmed upload deletes no evicted file", async (t) => {
    const [state, copy] = [join(work, "a", "state"), join(work, "copy")];
    const bytes = randomBytes(300_000);
    const digest = sha256(bytes);
    await during((store) => putSmall(store).then(() => settled(store)));
    const put = bucket.put.bind(bucket);
    const failing = t.mock.method(bucket, "put", (...args: Parameters<typeof put>) =>
      args[0] === "owner" ? put(...args) : Promise.reject(new Error("timeout")),
    );
    await during(async (store) => {
      await store.putLarge({ digest, size: bytes.length, offset: 0 }, inPieces(bytes));
      await troubleOf(store);
    });
    failing.mock.restore();
    await cp(state, copy, { recursive: true });
    await during(settled);
    await loseIndex();
    await rename(copy, state);
    await during(async (store) => {
      await settled(store);
      assert.ok(await store.suspects.recheck(digest, { isForced: true }));
      await areReadable(store, [digest]);
    });
  });

  test("an object that seemed to be gone is not deleted", async (t) => {
    const all = await moved();
    await during(async (store) => {
      const get = bucket.get.bind(bucket);
      const away = t.mock.method(bucket, "get", (...args: Parameters<typeof get>) =>
        args[0] === "owner" ? get(...args) : Promise.resolve(undefined),
      );
      await assert.rejects(store.read(all[0]), { code: "BLOB_CORRUPT" });
      away.mock.restore();
      await settled(store);
    });
    await loseIndex();
    await during((store) => areReadable(store, all));
  });

  test("a blob that a rebuild misread is found when its pack is read again", async (t) => {
    const all = await moved();
    await loseIndex();
    const get = bucket.get.bind(bucket);
    let isFirst = true;
    t.mock.method(bucket, "get", async (name: string, from: number, to: number) => {
      if (!name.startsWith("packs/") || to - from < 100 || !isFirst) return get(name, from, to);
      isFirst = false;
      return new Uint8Array(to - from);
    });
    await during(async (store) => {
      await until(() => all.every((digest) => store.has(digest)), 20_000, "all blobs are known");
      await areReadable(store, all);
    });
  });

  test("damaged objects do not replace sound files on the way back to the disk", async () => {
    const all = await moved({ cacheBytes: 1e9 });
    for (const name of bucket.content) bucket.files.get(name)?.fill(7, 100, 108);
    await during(moveBack, { cacheBytes: 1e9 });
    assert.deepEqual([...bucket.files.keys()], []);
    await loseIndex();
    await during((store) => areReadable(store, all), { bucket: undefined });
  });
});
