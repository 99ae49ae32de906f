// Tier: ci
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import {
  cp,
  mkdtemp,
  open as openFile,
  readdir,
  readFile,
  rename,
  rm,
  stat,
  truncate,
  writeFile,
} from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { afterEach, beforeEach, describe, test } from "node:test";
import type { Digest } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { type Bucket, BucketError, type StateStore } from "../../../src/io/ports/index.ts";
import {
  type BlobStoreOptions,
  type FileBlobStore,
  openBlobStore,
  openStateStore,
} from "../../../src/io/storage/index.ts";
import { flipByte } from "../../support/consensus/signed-blocks.ts";
import { inPieces } from "../../support/storage/blob-rules.ts";
import { largePath } from "../../support/storage/large-files.ts";
import { PlainBucket } from "../../support/storage/plain-bucket.ts";
import { until } from "../../support/until.ts";

/** Keeps its objects when a store closes it. */
class LastingBucket extends PlainBucket {
  override close(): void {
    // The next start finds them.
  }
}

describe("mishaps with a bucket lose nothing", () => {
  let work: string;
  let bucket: LastingBucket;
  let alive: NodeJS.Timeout;

  beforeEach(async () => {
    work = await mkdtemp(join(tmpdir(), "smalti-mishaps-"));
    bucket = new LastingBucket();
    // The store itself keeps no process alive.
    alive = setInterval(() => undefined, 1000);
  });
  afterEach(async () => {
    clearInterval(alive);
    await rm(work, { recursive: true, force: true });
  });

  /** Runs a host's store, with the bucket and without a cache unless `options` say otherwise. */
  async function during<T>(
    act: (store: FileBlobStore, index: StateStore) => Promise<T>,
    options: BlobStoreOptions = {},
  ): Promise<T> {
    const all = { bucket: bucket as Bucket, owner: "a", segmentBytes: 16_384, ...options };
    const index = await openStateStore(join(work, all.owner, "state"));
    try {
      const store = await openBlobStore(join(work, all.owner, "blobs"), index, all);
      store.erasure.refuse(() => false);
      return await act(store, index).finally(() => store.close());
    } finally {
      await index.close();
    }
  }

  const settled = ({ cold }: FileBlobStore) =>
    until(() => cold?.report().isSettled === true, 20_000, "nothing is left to move");

  function moveBack(store: FileBlobStore): Promise<void> {
    (store.cold ?? assert.fail("a bucket")).target = "disk";
    return settled(store);
  }

  async function troubleOf({ cold }: FileBlobStore): Promise<string> {
    await until(() => cold?.report().trouble !== undefined, 20_000, "trouble is reported");
    return cold?.report().trouble ?? "";
  }

  /** Stores a large blob, and small ones in three packs. */
  async function fill(store: FileBlobStore): Promise<readonly [Digest, ...Digest[]]> {
    const small = Array.from({ length: 5 }, () => randomBytes(9000));
    for (const bytes of small) await store.putSmall([{ digest: sha256(bytes), bytes }]);
    const large = randomBytes(300_000);
    const pieces = async function* () {
      yield large;
    };
    await store.putLarge({ digest: sha256(large), size: large.length, offset: 0 }, pieces());
    return [sha256(large), ...small.map((bytes) => sha256(bytes))];
  }

  const moved = (options?: BlobStoreOptions) =>
    during(async (store) => {
      const all = await fill(store);
      await settled(store);
      assert.equal(bucket.content.length, 3);
      return all;
    }, options);

  async function areReadable(store: FileBlobStore, all: readonly Digest[]): Promise<void> {
    for (const digest of all) assert.equal(sha256(await store.read(digest)), digest);
  }

  const loseIndex = () => rm(join(work, "a", "state"), { recursive: true });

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

  const noEviction = { cacheBytes: 2 ** 30 };
  const firstPack = () => join(work, "a", "blobs", "packs", "00000000.log");
  const isInBucket = (bytes: Buffer) =>
    [...bucket.files.values()].some((object) => Buffer.from(object).includes(bytes));

  async function putSmall(store: FileBlobStore, bytes = randomBytes(1000)): Promise<Digest> {
    await store.putSmall([{ digest: sha256(bytes), bytes }]);
    return sha256(bytes);
  }

  async function erase(store: FileBlobStore, digest: Digest): Promise<void> {
    store.erasure.refuse((one) => one === digest);
    store.erasure.hide(digest);
    assert.equal((await store.erasure.erase([digest])).size, 0);
    await settled(store);
  }

  /** Runs the store, and then restores a backup from before that. */
  async function undone(act: (store: FileBlobStore) => Promise<unknown>): Promise<void> {
    await cp(join(work, "a"), join(work, "backup"), { recursive: true });
    await during((store) => act(store).then(() => settled(store)));
    await rm(join(work, "a"), { recursive: true });
    await rename(join(work, "backup"), join(work, "a"));
  }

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

  test("an erasure reaches an object that a copy from a peer was to replace", async (t) => {
    const [large] = await moved();
    const bytes = Buffer.from(bucket.files.get(`large/${large}`) ?? assert.fail());
    await during(async (store) => {
      const outage = t.mock.method(bucket, "put", () => Promise.reject(new Error("HTTP 503")));
      store.suspects.add({ digest: large, size: bytes.length });
      await store.putLarge({ digest: large, size: bytes.length, offset: 0 }, inPieces(bytes));
      await troubleOf(store);
      await store.remove([large]);
      outage.mock.restore();
      await settled(store);
    });
    assert.ok(!isInBucket(bytes));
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

  test("a wrong size in listings loses no pack", async (t) => {
    const all = await moved();
    const entries = [...bucket.files.keys()].map((name) => ({ name, bytes: 0 }));
    t.mock.method(bucket, "list", () => Readable.from(entries), { times: 6 });
    await during(settled);
    await during((store) => areReadable(store, all));
  });

  test("a file that arrives in the bucket after its erasure is deleted again", async () => {
    const [large] = await moved();
    const object = bucket.files.get(`large/${large}`) ?? assert.fail();
    await during((store) => erase(store, large));
    bucket.files.set(`large/${large}`, object);
    await during(async (store) => {
      store.erasure.refuse((digest) => digest === large);
      await until(() => !bucket.files.has(`large/${large}`), 20_000, "it is deleted");
    });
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

  test("of the files that it finds in the bucket, a host keeps the hidden ones, and no erased one", async () => {
    await moved();
    const later: Digest[] = [];
    await undone(async (store) => later.push(...(await fill(store))));
    const [large = assert.fail(), hidden = assert.fail(), erased = assert.fail()] = later;
    const verdicts = { [large]: "hidden", [hidden]: "hidden", [erased]: "erased" } as const;
    await during(async (store) => {
      store.erasure.refuse(
        (one) => one === large,
        (one) => verdicts[one] ?? "none",
      );
      await settled(store).then(() => moveBack(store));
      const states = [large, hidden, erased].map((digest) => store.state(digest));
      assert.deepEqual(states, ["withheld", "withheld", undefined]);
    });
  });

  test("a host that has left one bucket uses the next", async () => {
    await moved();
    await during(moveBack);
    await during(async () => undefined, { bucket: undefined });
    await during(settled);
    assert.equal(bucket.content.length, 3);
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

  test("an erasure reaches a pack whose upload was not confirmed", async (t) => {
    const [secret, put] = [randomBytes(1000), bucket.put.bind(bucket)];
    await during(async (store) => {
      await erase(store, await putSmall(store));
      const failing = t.mock.method(bucket, "put", async (...args: Parameters<typeof put>) => {
        await put(...args);
        if (args[0].startsWith("packs/")) throw new Error("timeout");
      });
      await putSmall(store, secret);
      await fill(store);
      await troubleOf(store);
      failing.mock.restore();
      await erase(store, sha256(secret));
    });
    assert.ok(!isInBucket(secret));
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

  test("an erasure gives up no other file of a pack that is absent for a while", async () => {
    const [, erased = assert.fail(), kept = assert.fail()] = await moved();
    const [name, pack] = ["packs/00000000.log", bucket.files.get("packs/00000000.log")];
    await during(async (store) => {
      bucket.files.delete(name);
      store.erasure.hide(erased);
      await assert.rejects(store.erasure.erase([erased]), { code: "BUSY" });
      bucket.files.set(name, pack ?? assert.fail());
      await store.erasure.erase([erased]);
    });
    await loseIndex();
    await during((store) => areReadable(store, [kept]));
  });

  test("an erasure gives up no other file of a pack that comes back wrong for a while", async (t) => {
    const [, erased = assert.fail(), kept = assert.fail()] = await moved();
    await during(async (store) => {
      const get = bucket.get.bind(bucket);
      const garbling = t.mock.method(
        bucket,
        "get",
        async (name: string, from: number, to: number) =>
          name.startsWith("packs/") ? new Uint8Array(to - from) : get(name, from, to),
      );
      store.erasure.hide(erased);
      await assert.rejects(store.erasure.erase([erased]), { code: "BUSY" });
      garbling.mock.restore();
      assert.ok(await store.suspects.recheck(kept, { isForced: true }));
    });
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

  test("a withheld file leaves the bucket only once the disk has it intact", async (t) => {
    const [withheld] = await moved();
    const get = bucket.get.bind(bucket);
    const garbling = t.mock.method(bucket, "get", async (name: string, from: number, to: number) =>
      name.startsWith("large/") ? new Uint8Array(to - from) : get(name, from, to),
    );
    await during(async (store) => {
      store.erasure.hide(withheld);
      const moving = moveBack(store);
      assert.match(await troubleOf(store), /missing or damaged/);
      garbling.mock.restore();
      await moving;
      store.erasure.restore(withheld);
      await areReadable(store, [withheld]);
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

  test("damaged objects do not replace sound files on the way back to the disk", async () => {
    const all = await moved({ cacheBytes: 1e9 });
    for (const name of bucket.content) bucket.files.get(name)?.fill(7, 100, 108);
    await during(moveBack, { cacheBytes: 1e9 });
    assert.deepEqual([...bucket.files.keys()], []);
    await loseIndex();
    await during((store) => areReadable(store, all), { bucket: undefined });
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
});
