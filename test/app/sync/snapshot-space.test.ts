// Tier: quick
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import {
  allotSpace,
  type HostStore,
  installSnapshot,
  offerSnapshot,
  unfinishedTransfer,
} from "../../../src/app/host/store/index.ts";
import {
  hopsEndpoint,
  snapshotOfferEndpoint,
  snapshotPieceEndpoint,
} from "../../../src/app/shared/api/index.ts";
import { defined, Prng } from "../../../src/core/base/index.ts";
import { draws } from "../../support/scope.ts";
import { emptyStore, secondEpoch } from "../../support/sync/second-epoch.ts";
import {
  believeOffers,
  type Serve,
  type Snapshot,
  serving,
  snapshotOf,
  syncingHost,
} from "../../support/sync/syncing-host.ts";

const sizeOf = ({ files }: Pick<Snapshot, "files">): number =>
  Buffer.concat([...files.values()]).length;
const unreachable: Serve = () => Promise.reject(new Error("not reachable"));
/** More than the lists of all snapshots, which a host keeps in any case. */
const listsBytes = 2000;

/** A host with a small disk, an honest source `b` that has the newest snapshot, and a faulty source `a`. */
async function scenarioOf(t: TestContext, seed: number) {
  const random = new Prng(seed);
  const pick = <T>(list: readonly T[]): T => defined(list[random.below(list.length)], "a choice");
  const sharedCount = pick([0, 0, 4]);
  const sized = (epoch: number) => snapshotOf(epoch, pick([2000, 5000]), sharedCount);
  const [own, newest] = [sized(0), sized(4)];
  const snapshots = [sized(1), sized(2), sized(3), newest];
  const host = await syncingHost(t, "snapshot", seed);
  const { disk, store, room, servers, scheduler } = host;
  if (random.chance(0.5)) {
    await putAll(store, own);
    offerSnapshot(store.state, own.offer);
  }
  const usedBytes = (): number => disk.bytesIn("/data/snapshots");
  const ownBytes = usedBytes();
  const bothBytes = sizeOf({ files: new Map([...newest.files, ...(ownBytes ? own.files : [])]) });
  const neededBytes = Math.max(bothBytes, 3 * sizeOf(newest) - ownBytes);
  const space = { totalBytes: 0 };
  room.mock.mockImplementation(() => space.totalBytes - usedBytes());
  /** Delays each kind of response by a time of its own. */
  const delayed = (serve: Serve, choicesMs: readonly number[]): Serve => {
    const endpoints = [hopsEndpoint, snapshotOfferEndpoint, snapshotPieceEndpoint];
    const delays = new Map<unknown, number>(endpoints.map((one) => [one, pick(choicesMs)]));
    return async (endpoint, params) => {
      await scheduler.sleep(delays.get(endpoint) ?? 0);
      return serve(endpoint, params);
    };
  };
  let onHonestOffer = (): void => undefined;
  const serveNewest = delayed(serving(newest), [0, 0, 600]);
  const honest: Serve = async (endpoint, params) => {
    const response = await serveNewest(endpoint, params);
    if (endpoint === snapshotOfferEndpoint) onHonestOffer();
    await scheduler.sleep(1);
    return response;
  };
  /** Makes its offer just before the honest source does, and so is asked for the pieces first. */
  const shadowing =
    (serve: Serve): Serve =>
    async (endpoint, params) => {
      if (endpoint === snapshotOfferEndpoint)
        await new Promise<void>((resolve) => {
          onHonestOffer = resolve;
          scheduler.after(10_000, resolve);
        });
      return serve(endpoint, params);
    };
  const faulty = (): Serve => {
    const withheld = [7, pick([7, 7, random.below(8)])];
    return random.chance(0.3)
      ? shadowing(serving(newest, withheld))
      : delayed(serving(pick(snapshots), withheld), [0, 500, 2000, 5000]);
  };
  const changeChance = pick([0, 0, 0.25, 1]);
  servers.a = faulty();
  /** Runs for some time, or until an installation is scheduled. */
  const run = async (seconds: number, b: Serve): Promise<void> => {
    servers.b = b;
    for (let s = 0; s < seconds && !unfinishedTransfer(store.state); s += 2) {
      if (random.chance(changeChance)) servers.a = faulty();
      await host.run(2000);
    }
  };
  return { random, store, newest, space, ownBytes, neededBytes, usedBytes, honest, run };
}

test("a disk with room for the newest snapshot gets it, whatever another source offers, delays and withholds", async (t) => {
  believeOffers(t);
  for (let seed = 1; seed <= draws(20, 100, 1000); seed++) {
    const scenario = await scenarioOf(t, seed);
    const { random, store, newest, space, neededBytes, usedBytes, honest, run } = scenario;
    space.totalBytes = neededBytes + listsBytes + random.below(3) * 20_000;
    await run(random.below(100), unreachable);
    await run(50, honest);
    const snapshot = unfinishedTransfer(store.state);
    assert.equal(snapshot?.digest, newest.offer.digest, `seed ${seed}`);
    // The pieces have no entries, so the installation ends once it has made room.
    const installed = installSnapshot(store, { snapshot, newest: (await secondEpoch()).newest });
    await assert.rejects(installed, { code: "STORAGE_SNAPSHOT_BROKEN" });
    assert.equal(usedBytes(), sizeOf(newest), `seed ${seed}`);
  }
});

test("a disk without room to install the newest snapshot keeps no pieces, and gets it once it has room", async (t) => {
  believeOffers(t);
  for (let seed = 1; seed <= draws(12, 60, 600); seed++) {
    const scenario = await scenarioOf(t, seed);
    const { random, store, space, ownBytes, neededBytes, usedBytes, honest, run } = scenario;
    space.totalBytes = 10 ** 6;
    await run(random.below(60), unreachable);
    // Something else, such as the replay, fills the disk.
    space.totalBytes = neededBytes - 1 - random.below(neededBytes - ownBytes - listsBytes);
    await run(150, honest);
    assert.equal(unfinishedTransfer(store.state), undefined, `seed ${seed}`);
    assert.ok(usedBytes() <= ownBytes + listsBytes, `seed ${seed}: ${usedBytes()} bytes`);
    space.totalBytes = 10 ** 6;
    await run(150, honest);
    assert.equal(unfinishedTransfer(store.state)?.epoch, 4, `seed ${seed}`);
  }
});

async function putAll(store: Pick<HostStore, "snapshots">, { files }: Snapshot): Promise<void> {
  for (const [digest, bytes] of files) await store.snapshots.put({ digest }, bytes);
}

test("of many snapshots, the newest are admitted while one could be installed beside the pieces of all", async () => {
  const store = await emptyStore();
  const snapshots = [1, 2, 3, 4, 5].map((epoch) => snapshotOf(epoch, 2000));
  for (const { offer, files } of snapshots)
    await store.snapshots.put(offer, defined(files.get(offer.digest), "the list"));
  const offers = snapshots.map(({ offer }) => offer);
  for (const [factor, epochs] of [
    [3.5, [5]],
    [5.5, [3, 4, 5]],
  ] as const) {
    const { admitted } = await allotSpace(store, offers, () => factor * 8 * 2000, assert.ifError);
    assert.deepEqual(
      offers.filter(({ digest }) => admitted.has(digest)).map(({ epoch }) => epoch),
      epochs,
    );
  }
});

test("the installation of an older snapshot keeps the pieces of the newest, and no others", async () => {
  const store = await emptyStore();
  const [older, other, newest] = [snapshotOf(1, 2000), snapshotOf(2, 2000), snapshotOf(3, 2000)];
  for (const snapshot of [older, other, newest]) await putAll(store, snapshot);
  await allotSpace(store, [older.offer, other.offer, newest.offer], () => 10 ** 6, assert.ifError);
  const source = { snapshot: older.offer, newest: (await secondEpoch()).newest };
  await assert.rejects(installSnapshot(store, source), { code: "STORAGE_SNAPSHOT_BROKEN" });
  assert.deepEqual(
    new Set(await store.snapshots.names()),
    new Set([...older.files.keys(), ...newest.files.keys()]),
  );
});

test("a snapshot whose creation ends while the disk is being divided is kept", async (t) => {
  const store = await emptyStore();
  const [own, fetched] = [snapshotOf(1, 2000), snapshotOf(2, 2000)];
  await putAll(store, own);
  let end = (): void => undefined;
  const ended = new Promise<void>((resolve) => {
    end = resolve;
  });
  const created = store.snapshots.whileCreating(async () => {
    await ended;
    offerSnapshot(store.state, own.offer);
  });
  t.mock.method(store.snapshots, "readHistoryList", () => {
    end();
    return created;
  });
  await allotSpace(store, [fetched.offer], () => 10 ** 6, assert.ifError);
  assert.deepEqual(new Set(await store.snapshots.names()), new Set(own.files.keys()));
});
