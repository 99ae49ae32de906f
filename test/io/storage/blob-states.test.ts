// Tier: quick
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import {
  cp,
  mkdir,
  mkdtemp,
  readFile,
  rename,
  rm,
  rmdir,
  truncate,
  writeFile,
} from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { BlobIndex } from "../../../src/io/storage/blob-index.ts";
import {
  type BlobStoreOptions,
  openBlobStore,
  openStateStore,
} from "../../../src/io/storage/index.ts";
import { bytesOf, digestOf, inPieces } from "../../support/storage/blob-rules.ts";

const [small, garbage, large] = [bytesOf(1, 5000), bytesOf(2, 20_000), bytesOf(3, 300_000)];
const largeBlob = { digest: digestOf(large), size: large.length };

/** A store with one large blob, and two small ones in a full pack. */
async function openFilled(t: TestContext) {
  const directory = await mkdtemp(join(tmpdir(), "smalti-states-"));
  const state = await openStateStore(join(directory, "state"));
  const open = (options: BlobStoreOptions = {}) =>
    openBlobStore(join(directory, "blobs"), state, { segmentBytes: 16_384, ...options });
  const world = {
    store: await open(),
    at: (path: string): string => join(directory, "blobs", path),
    open,
    state,
    reopen: async (): Promise<void> => {
      await world.store.close();
      world.store = await open();
    },
  };
  t.after(async () => {
    await world.store.close();
    await state.close();
    await rm(directory, { recursive: true });
  });
  for (const bytes of [small, garbage, bytesOf(4, 10)])
    await world.store.putSmall([{ digest: digestOf(bytes), bytes }]);
  await world.store.putLarge({ ...largeBlob, offset: 0 }, inPieces(large));
  return world;
}

test("a file that was away for one read is a suspect across restarts, and is stored once it is back", async (t) => {
  const world = await openFilled(t);
  await rename(world.at("large"), world.at("away"));
  await assert.rejects(world.store.read(largeBlob.digest), { code: "BLOB_CORRUPT" });
  assert.equal(await world.store.suspects.recheck(largeBlob.digest), false);
  await rename(world.at("away"), world.at("large"));
  await world.reopen();
  const suspects = [];
  for await (const blob of world.store.suspects.all()) suspects.push(blob);
  assert.deepEqual(suspects, [largeBlob]);
  assert.ok(await world.store.suspects.recheck(largeBlob.digest));
  assert.ok(large.equals(await world.store.read(largeBlob.digest)));
  assert.equal(world.store.suspects.size(largeBlob.digest), undefined);
});

test("a suspect that is taken down is not repaired, and keeps its location until the lift", async (t) => {
  const { store } = await openFilled(t);
  store.suspects.add(largeBlob);
  store.erasure.hide(largeBlob.digest);
  assert.equal(await store.suspects.recheck(largeBlob.digest), false);
  assert.equal(store.state(largeBlob.digest), "withheld");
  store.erasure.restore(largeBlob.digest);
  assert.ok(large.equals(await store.read(largeBlob.digest)));
});

test("an erasure spares a suspect, and a removal frees its files", async (t) => {
  const { store } = await openFilled(t);
  store.suspects.add(largeBlob);
  await store.erasure.erase([largeBlob.digest]);
  assert.ok(await store.suspects.recheck(largeBlob.digest));
  store.suspects.add(largeBlob);
  await store.remove([largeBlob.digest]);
  store.suspects.add(largeBlob);
  assert.equal(await store.suspects.recheck(largeBlob.digest), false);
});

for (const [what, harm] of Object.entries({
  missing: (path: string) => rm(path),
  "cut off": (path: string) => truncate(path, 100),
}))
  for (const [pack, bytes] of [
    ["00000000", small],
    ["00000001", bytesOf(4, 10)],
  ] as const)
    test(`a store opens although pack ${pack} is ${what}, and the pack can be put back`, async (t) => {
      const world = await openFilled(t);
      const path = world.at(`packs/${pack}.log`);
      const saved = await readFile(path);
      await (what === "cut off" && bytes !== small ? truncate(path, 3) : harm(path));
      await world.reopen();
      await assert.rejects(world.store.read(digestOf(bytes)), { code: "BLOB_CORRUPT" });
      const later = bytesOf(5, 3000);
      await world.store.putSmall([{ digest: digestOf(later), bytes: later }]);
      await world.store.compact();
      await writeFile(path, saved);
      await world.reopen();
      assert.ok(await world.store.suspects.recheck(digestOf(bytes)));
      assert.ok(later.equals(await world.store.read(digestOf(later))));
    });

test("compaction leaves a pack that has a suspect", async (t) => {
  const { store, at } = await openFilled(t);
  const pack = await readFile(at("packs/00000000.log"));
  await store.remove([digestOf(garbage)]);
  await writeFile(at("packs/00000000.log"), Buffer.alloc(pack.length));
  assert.equal(await store.compact(), 0);
  await writeFile(at("packs/00000000.log"), pack);
  assert.ok(await store.suspects.recheck(digestOf(small)));
  assert.ok((await store.compact()) > 0);
});

test("a file that is cut off is a suspect after the index was lost", async (t) => {
  const world = await openFilled(t);
  await truncate(
    world.at(`large/${largeBlob.digest.slice(0, 2)}/${largeBlob.digest}`),
    large.length - 1,
  );
  const state = await openStateStore(world.at("../new-state"));
  const store = await openBlobStore(world.at("."), state);
  const found = store.state(largeBlob.digest);
  await store.close();
  await state.close();
  assert.equal(found, "suspect");
});

for (const volume of [".", "packs", "large"])
  test(`a store notices that a volume has gone or returned, once: ${volume}`, async (t) => {
    const world = await openFilled(t);
    const [path, away] = [world.at(volume), world.at("../away")];
    const whileClosed = async (act: () => Promise<unknown>): Promise<boolean> => {
      await world.store.close();
      await act();
      world.store = await world.open();
      let mustRepeat = false;
      world.store.erasure.repeatIfNeeded(() => (mustRepeat = true));
      return mustRepeat;
    };
    const nothing = async () => undefined;
    assert.equal(await whileClosed(() => rename(path, away)), true);
    await world.store.remove([largeBlob.digest]);
    assert.equal(await whileClosed(nothing), false);
    assert.equal(
      await whileClosed(() => rm(path, { recursive: true }).then(() => rename(away, path))),
      true,
    );
    // A collection can now find the file that the removal missed.
    assert.equal(world.store.has(largeBlob.digest), volume !== "packs");
    assert.equal(await whileClosed(nothing), false);
  });

test("a store takes no content while a volume is gone", async (t) => {
  const { store, at } = await openFilled(t);
  const bytes = bytesOf(5, 100);
  const put = () => store.putSmall([{ digest: digestOf(bytes), bytes }]);
  await rename(at("packs"), at("away"));
  await assert.rejects(put(), /volume .* is gone/);
  assert.match(store.space.problem ?? "", /volume .* is gone/);
  await rename(at("away"), at("packs"));
  await put();
});

test("no pack is created in a bare mount point", async (t) => {
  const world = await openFilled(t);
  const { store, at } = world;
  await rename(at("packs"), at("away"));
  await mkdir(at("packs"));
  const last = digestOf(bytesOf(4, 10));
  store.erasure.hide(last);
  await assert.rejects(store.erasure.erase([last]));
  await rmdir(at("packs"));
  await rename(at("away"), at("packs"));
  const bytes = bytesOf(5, 100);
  await store.putSmall([{ digest: digestOf(bytes), bytes }]);
  await world.reopen();
  assert.deepEqual(await world.store.read(digestOf(bytes)), bytes);
});

for (const part of ["", "packs", "large"])
  test(`a store neither takes nor forgets content while a copy replaces blobs/${part}`, async (t) => {
    const world = await openFilled(t);
    const { store, at } = world;
    const bytes = bytesOf(5, 100);
    await rename(at(part), at("../away"));
    await cp(at("../away"), at(part), { recursive: true });
    store.erasure.hide(digestOf(garbage));
    for (let attempt = 0; attempt < 2; attempt++) {
      await assert.rejects(store.putSmall([{ digest: digestOf(bytes), bytes }]), /replaced/);
      await assert.rejects(store.erasure.erase([digestOf(garbage)]), /replaced/);
      await assert.rejects(store.remove([largeBlob.digest]), /replaced/);
    }
    await rm(at(part), { recursive: true });
    await rename(at("../away"), at(part));
    await world.reopen();
    assert.deepEqual(await world.store.read(digestOf(small)), small);
    assert.ok(large.equals(await world.store.read(largeBlob.digest)));
  });

test("an open pack that was deleted proves no content", async (t) => {
  const { store, at } = await openFilled(t);
  await store.suspects.probe([digestOf(small)]);
  await rm(at("packs/00000000.log"));
  await assert.rejects(store.suspects.probe([digestOf(small)]), /moved, replaced or unmounted/);
});

test("an upload fails if its volume goes before its end", async (t) => {
  const { store, at } = await openFilled(t);
  const bytes = bytesOf(6, 300_000);
  async function* content() {
    await rename(at("large"), at("away"));
    yield bytes;
  }
  const blob = { digest: digestOf(bytes), size: bytes.length, offset: 0 };
  await assert.rejects(store.putLarge(blob, content()), /is gone/);
  assert.equal(existsSync(at("large")), false);
});

test("an emptied directory does not pass for its volume", async (t) => {
  const { store, at } = await openFilled(t);
  await rename(at("large/.volume"), at("away"));
  await assert.rejects(store.remove([largeBlob.digest]), /is gone/);
  await rename(at("away"), at("large/.volume"));
  await store.remove([largeBlob.digest]);
});

test("packs that return supply what was repaired on their mount point", async (t) => {
  const world = await openFilled(t);
  const digest = digestOf(small);
  await rename(world.at("packs"), world.at("away"));
  await world.reopen();
  await assert.rejects(world.store.read(digest));
  await world.store.putSmall([{ digest, bytes: small }]);
  await rm(world.at("packs"), { recursive: true });
  await rename(world.at("away"), world.at("packs"));
  await world.reopen();
  await world.store.compact();
  assert.deepEqual(await world.store.read(digest), small);
});

test("an index that returns finds the records that another one has adopted meanwhile", async (t) => {
  const world = await openFilled(t);
  await world.store.remove([digestOf(small)]);
  // As if a crash had interrupted this removal.
  new BlobIndex(world.state).remove([largeBlob.digest]);
  await world.store.close();
  const state = await openStateStore(world.at("../rebuilt"));
  const rebuilt = await openBlobStore(world.at(""), state);
  assert.ok(rebuilt.has(digestOf(small)));
  await rebuilt.close();
  await state.close();
  world.store = await world.open();
  assert.deepEqual(await world.store.read(digestOf(small)), small);
  assert.ok(large.equals(await world.store.read(largeBlob.digest)));
});

test("an index that returns does not vouch for a file that another one has collected", async (t) => {
  const world = await openFilled(t);
  await world.store.close();
  const state = await openStateStore(world.at("../rebuilt"));
  const rebuilt = await openBlobStore(world.at(""), state);
  await rebuilt.remove([largeBlob.digest]);
  await rebuilt.close();
  await state.close();
  world.store = await world.open();
  assert.equal(world.store.has(largeBlob.digest), false);
});
