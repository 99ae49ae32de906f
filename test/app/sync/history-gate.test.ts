// Tier: quick
import assert from "node:assert/strict";
import { constants } from "node:fs";
import { test } from "node:test";
import { SimDisk } from "../../../sim/kernel/disk.ts";
import { epochSpans } from "../../../src/app/host/store/epochs/epoch-end.ts";
import { reopenHostStore } from "../../../src/app/host/store/index.ts";
import { followedEpoch } from "../../../src/app/host/sync/follow-response.ts";
import { HistoryGate } from "../../../src/app/host/sync/history-gate.ts";
import { defined } from "../../../src/core/base/index.ts";
import { decode, encode, type Value } from "../../../src/core/codec/index.ts";
import type { Network } from "../../../src/core/committee/index.ts";
import { alterationsOf, emptyStore, kindOf, secondEpoch } from "../../support/sync/second-epoch.ts";

const anyRoom = (): number => Number.POSITIVE_INFINITY;

/** A host that started from the snapshot of epoch 1, and lacks all batches before it. */
async function gateOf(room = anyRoom) {
  const { newest, verifier, end, batchesAfter } = await secondEpoch();
  const disk = new SimDisk(async () => undefined);
  const store = await emptyStore(0, disk);
  store.batches.setEpochSpans(epochSpans(newest));
  const gate = new HistoryGate({ store, network: newest, newest, verifier, room });
  const position = () => defined(gate.position(), "a batch is missing");
  const take = async (wire: Uint8Array, asked = position()): Promise<string> =>
    kindOf(await gate.take(wire, asked));
  return { gate, disk, store, end, position, take, batchesAfter };
}

test("old batches are stored in parts, up to the end of their epoch", async () => {
  const { gate, store, end, position, take, batchesAfter } = await gateOf();
  for (let after = 0; after < end; after++) {
    assert.deepEqual([position().after, position().epoch], [after, 0]);
    assert.equal(await take(await batchesAfter(after, 1)), "new");
  }
  assert.deepEqual([gate.position(), store.past.until], [undefined, undefined]);
  assert.ok(store.batches.has(end));
});

test("old batches need room for what is stored, and a false response is no error of the disk", async () => {
  const { batchesAfter } = await secondEpoch();
  const [first, all] = [await batchesAfter(0, 1), await batchesAfter(0)];
  const { take } = await gateOf(() => 2 * first.length);
  await assert.rejects(take(all), { code: "DISK_FULL" });
  assert.equal(await take(new Uint8Array(all.length)), "fault");
  assert.equal(await take(first), "new");
});

test("dropping old batches removes only the files of their log", async () => {
  const { disk, store, take, batchesAfter } = await gateOf();
  await take(await batchesAfter(0));
  await disk.open("/data/history/notes", constants.O_RDWR | constants.O_CREAT);
  await store.past.remove();
  assert.deepEqual(await disk.readdir("/data/history"), ["notes"]);
});

test("old batches are stored again after a failed write or sync", async () => {
  for (const step of [1, 2]) {
    const { disk, store, end, take, batchesAfter } = await gateOf();
    await take(await batchesAfter(0, 1));
    disk.plan({ step, what: "eio" });
    await assert.rejects(take(await batchesAfter(1)), { code: "STORAGE_WRITE_FAILED" });
    assert.equal(await take(await batchesAfter(1)), "new");
    for (const index of [1, end]) assert.equal((await store.batches.batch(index))?.index, index);
  }
});

test("a damaged last batch is fetched again, and the others are kept", async () => {
  const { disk, store, end, position, take, batchesAfter } = await gateOf();
  for (const after of [0, 1]) await take(await batchesAfter(after, 1));
  const file = await disk.open("/data/history/00000000.log", constants.O_RDWR);
  await file.write(Buffer.from("damage"), 0, 6, (await file.stat()).size - 6);
  assert.deepEqual([await take(await batchesAfter(2)), position().after], ["discarded", 1]);
  assert.equal(await take(await batchesAfter(1)), "new");
  for (const index of [1, 2, end]) assert.equal((await store.batches.batch(index))?.index, index);
});

test("a log that cannot be opened is kept until the operator removes it, and then fetched again", async () => {
  const { newest, verifier } = await secondEpoch();
  const { disk, store: first, end, take, batchesAfter } = await gateOf();
  for (const after of [0, 1]) await take(await batchesAfter(after, 1));
  const { store } = await reopenHostStore(first, () => "guard");
  store.batches.setEpochSpans(epochSpans(newest));
  const gate = new HistoryGate({ store, network: newest, newest, verifier, room: anyRoom });
  const takeNext = async (): Promise<string> => {
    const asked = defined(gate.position(), "a batch is missing");
    return kindOf(await gate.take(await batchesAfter(asked.after), asked));
  };
  await (await disk.open("/data/history/00000000.log", constants.O_RDWR)).truncate(10);
  await assert.rejects(takeNext(), /remove \/data\/history/);
  disk.remove("/data/history");
  assert.deepEqual([await takeNext(), store.past.until, await takeNext()], ["discarded", 0, "new"]);
  for (const index of [1, 2, end]) assert.equal((await store.batches.batch(index))?.index, index);
});

test("dropping the history frees the old batches, and a later backfill starts afresh", async () => {
  const { disk, store, end, take, batchesAfter } = await gateOf();
  await take(await batchesAfter(0));
  await store.forget({ commit: end, epoch: 1 });
  assert.deepEqual([store.batches.has(1), await disk.readdir("/data/history")], [false, []]);
  const { past } = (await reopenHostStore(store, () => "guard")).store;
  assert.equal(await past.prepare(), true);
});

test("the next epoch opens although the log of old batches cannot be closed", async (t) => {
  const { store, take, batchesAfter } = await gateOf();
  await take(await batchesAfter(0, 1));
  t.mock.method(await store.past.log, "close", () => Promise.reject(new Error("EIO")));
  assert.equal((await reopenHostStore(store, () => "guard")).store.past.until, 1);
});

test("padding in a response does not count as progress", async () => {
  const { gate, position, batchesAfter } = await gateOf();
  const [range] = (decode(await batchesAfter(0, 1)) as { value: Value }).value as [Value];
  const taken = await gate.take(encode([range, "x".repeat(60_000)]), position());
  assert.ok(taken.ok && taken.value.kind === "new" && taken.value.bytes < 10_000);
});

test("altered or truncated old batches, and those that leave a gap, are the source's fault", async () => {
  const { store, take, batchesAfter } = await gateOf();
  const first = await batchesAfter(0, 1);
  for (const wire of [...alterationsOf(first, 40), first.subarray(0, -2), await batchesAfter(1)])
    assert.deepEqual([await take(wire), store.past.until], ["fault", 0]);
});

test("overlapping responses count for their new part", async () => {
  const { store, position, take, batchesAfter } = await gateOf();
  const [asked, first, all] = [position(), await batchesAfter(0, 1), await batchesAfter(0)];
  const kinds = await Promise.all([first, first, all, all].map((wire) => take(wire, asked)));
  assert.deepEqual(
    [kinds, store.past.until],
    [["new", "overtaken", "new", "overtaken"], undefined],
  );
});

test("a request for batches from before a split names the last epoch of their own group", () => {
  const after = (network: Network, group: string, epoch: number) =>
    ({ group, epoch, parent: { network } }) as Network;
  const first = { group: "old", epoch: 0 } as Network;
  const newest = after(after(after(first, "old", 1), "old", 2), "new", 0);
  assert.deepEqual(followedEpoch(first, newest), { group: "old", epoch: 0, known: 2 });
});
