// Tier: ci
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { describe, test } from "node:test";
import type { Digest } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { inPieces } from "../../support/storage/blob-rules.ts";
import {
  areReadable,
  bucket,
  during,
  erase,
  fill,
  isInBucket,
  loseIndex,
  moveBack,
  moved,
  putSmall,
  settled,
  troubleOf,
  undone,
  useBucket,
} from "../../support/storage/bucket-store.ts";
import { until } from "../../support/until.ts";

describe("an erasure removes its content from a bucket, and nothing else", () => {
  useBucket();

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
});
