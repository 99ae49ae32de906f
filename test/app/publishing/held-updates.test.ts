// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { SimBlobStore } from "../../../sim/kernel/blob-store.ts";
import { ChangeLists, ContentFetcher, type Need } from "../../../src/app/host/content/index.ts";
import { HeldUpdates } from "../../../src/app/host/publishing/held-updates.ts";
import { limits } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { EncodedChanges, encodeChanges } from "../../../src/core/mirror/index.ts";
import { put } from "../../support/mirror/mirror-replica.ts";
import { tier } from "../../support/scope.ts";

test("a writer votes only once it withholds no file of an update, and has checked all of them", async () => {
  const list = new EncodedChanges(
    encodeChanges({ tree: "t", baseHeight: 0, changes: [put("f", "x")] }),
  );
  const events: string[] = [];
  let [isWithheld, isStored] = [true, false];
  let decoded: object | undefined;
  const pending = new Map();
  const updates = new HeldUpdates({
    archive: { outcome: () => undefined },
    content: { fileLookup: () => undefined },
    decryptor: { whenDecrypted: async () => undefined },
    state: () => ({ pending, commitChanges: limits.commitChanges }),
    takedowns: { isEmpty: false, isBarred: () => isWithheld },
    tasks: { run: (_: string, work: () => Promise<void>) => work() },
    fetcher: {
      lists: { decodeFor: async () => decoded },
      hasAll: async () => isStored,
      ensure: async (_: unknown, { need }: { need?: Need }) => {
        events.push(need?.({ tree: "t" } as never, "required") === false ? "skip" : "fetch");
        return list;
      },
    },
    submitHeld: (id: string) => events.push(`vote ${id}`),
  } as never);
  const hold = () =>
    updates.hold({ id: "a", record: { tree: "t", changes: { bytes: 1 } } } as never, undefined);
  await hold();
  assert.deepEqual(events.splice(0), ["skip"], "no vote without the record's list");
  decoded = { tree: "t", changes: [put("f", "x")] };
  await assert.rejects(hold(), { code: "TAKEN_DOWN" });
  assert.deepEqual(events.splice(0), ["skip"]);
  isWithheld = false;
  await assert.rejects(hold(), { code: "INCOMPLETE" });
  assert.deepEqual(events.splice(0), ["fetch"], "only the store is believed");
  isStored = true;
  await hold();
  await hold();
  assert.deepEqual(events.splice(0), ["fetch", "vote a"]);
  pending.set("a", { id: "a", voteId: "b" });
  await hold();
  assert.deepEqual(events.splice(0), ["fetch", "vote b"]);
  const part = { id: "c", record: { tree: "t~s0000000", changes: { bytes: 1 } } } as never;
  await updates.hold(part, undefined);
  assert.deepEqual(events.splice(0), [], "a part of a stage gets no vote before it is accepted");
  pending.set("c", { id: "c" });
  await updates.hold(part, undefined);
  assert.equal(events.at(-1), "vote c");
});

test("a fetch of all files does not end with a running fetch that skips some", async (t) => {
  const bytes = encodeChanges({ tree: "t", baseHeight: 0, changes: [put("f", "x")] });
  const [blobs, ref] = [new SimBlobStore(), { digest: sha256(bytes), bytes: bytes.length }];
  await blobs.putSmall([{ digest: ref.digest, bytes }]);
  const fetcher = new ContentFetcher({ blobs, sources: () => [] } as never);
  t.after(() => fetcher.stop());
  const content = { digest: sha256(Buffer.from("x")), bytes: Buffer.from("x") };
  const partial = fetcher.ensure(ref, { need: () => false });
  const wasStored = fetcher.ensure(ref).then(() => blobs.has(content.digest));
  await partial.then(() => setImmediate());
  await blobs.putSmall([content]);
  assert.ok(await wasStored);
});

test("a fetch does not end with an earlier one whose files were removed meanwhile", async (t) => {
  const changes = [put("a", "a"), put("b", "b")];
  const bytes = encodeChanges({ tree: "t", baseHeight: 0, changes });
  const [blobs, ref] = [new SimBlobStore(), { digest: sha256(bytes), bytes: bytes.length }];
  const blob = (text: string) => ({ digest: sha256(Buffer.from(text)), bytes: Buffer.from(text) });
  await blobs.putSmall([{ digest: ref.digest, bytes }, blob("a")]);
  const fetcher = new ContentFetcher({ blobs, sources: () => [] } as never);
  t.after(() => fetcher.stop());
  const earlier = fetcher.ensure(ref);
  for (let i = 0; i < 20; i++) await setImmediate();
  await blobs.remove([blob("a").digest]);
  const wasStored = fetcher.ensure(ref).then(() => blobs.has(blob("a").digest));
  await blobs.putSmall([blob("b")]);
  await earlier.then(() => setImmediate());
  await blobs.putSmall([blob("a")]);
  assert.ok(await wasStored);
});

test(
  "a fetch that can do without a file does not wait forever with one that cannot",
  tier("ci"),
  async (t) => {
    const bytes = encodeChanges({ tree: "t", baseHeight: 0, changes: [put("f", "x")] });
    const [blobs, ref] = [new SimBlobStore(), { digest: sha256(bytes), bytes: bytes.length }];
    await blobs.putSmall([{ digest: ref.digest, bytes }]);
    const fetcher = new ContentFetcher({ blobs, sources: () => [] } as never);
    t.after(() => fetcher.stop());
    void fetcher.ensure(ref);
    assert.notEqual(await fetcher.ensure(ref, { need: () => false, isUrgent: true }), undefined);
  },
);

test("a large file that is named as a change list is not read", async () => {
  const list = encodeChanges({ tree: "t", baseHeight: 0, changes: [] });
  for (const [size, head] of [
    [limits.packedBlobBytesMax + 1, Buffer.from("file")],
    [limits.changeListBytesMax + 1, list],
  ] as const) {
    const blobs = {
      has: () => true,
      size: () => size,
      stream: () => [head],
      read: () => assert.fail("the file is read"),
    };
    assert.equal(await new ChangeLists(blobs as never).decode(sha256(head)), undefined);
  }
});

test("a list counts for a record only with its size and tree, and execution gets it in any case", async (t) => {
  const bytes = encodeChanges({ tree: "t", baseHeight: 0, changes: [put("f", "x")] });
  const [blobs, digest] = [new SimBlobStore(), sha256(bytes)];
  await blobs.putSmall([{ digest, bytes }]);
  const fetcher = new ContentFetcher({ blobs, sources: () => [] } as never);
  t.after(() => fetcher.stop());
  const [right, wrong] = [0, 1].map((more) => ({ digest, bytes: bytes.length + more }));
  assert.ok(right !== undefined && wrong !== undefined);
  const need = () => false;
  const fetches = await Promise.allSettled([
    fetcher.ensure(wrong),
    fetcher.ensure(right, { need }),
  ]);
  assert.deepEqual(
    fetches.map(({ status }) => status),
    ["rejected", "fulfilled"],
  );
  assert.deepEqual((await fetcher.changes(wrong)).bytes.length, bytes.length);
  const records = [
    { tree: "t", changes: right },
    { tree: "t", changes: wrong },
    { tree: "other", changes: right },
  ];
  const lists = await Promise.all(records.map((record) => fetcher.lists.decodeFor(record)));
  assert.deepEqual(lists.map(Boolean), [true, false, false]);
});

test("large blobs that begin like a change list are read once each, and one at a time", async () => {
  const head = encodeChanges({ tree: "t", baseHeight: 0, changes: [] });
  const reads = { total: 0, running: 0, most: 0 };
  const read = async () => {
    reads.total++;
    reads.most = Math.max(reads.most, ++reads.running);
    await setImmediate();
    reads.running--;
    return head;
  };
  const blobs = {
    has: () => true,
    size: () => limits.changeListBytesMax,
    stream: () => [head],
    read,
  };
  const lists = new ChangeLists(blobs as never);
  const digests = Array.from({ length: 30 }, (_, i) => sha256(Uint8Array.of(i % 3)));
  await Promise.all(digests.map((digest) => lists.decode(digest)));
  for (const digest of digests) await lists.decode(digest);
  assert.deepEqual(reads, { total: 3, running: 0, most: 1 });
});
