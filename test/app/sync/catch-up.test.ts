// Tier: quick
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { Scheduler, SimDisk } from "../../../sim/index.ts";
import { offerSnapshot, unfinishedTransfer } from "../../../src/app/host/store/index.ts";
import { CatchUp, type Contact, type SyncPorts } from "../../../src/app/host/sync/index.ts";
import { SnapshotGate } from "../../../src/app/host/sync/snapshot-gate.ts";
import {
  commitsEndpoint,
  snapshotOfferEndpoint,
  snapshotPieceEndpoint,
} from "../../../src/app/shared/api/index.ts";
import { ServerError } from "../../../src/app/shared/http/index.ts";
import { ok, Prng } from "../../../src/core/base/index.ts";
import { noProgress } from "../../../src/core/broadcast/index.ts";
import type { SnapshotRef } from "../../../src/core/committee/index.ts";
import { encodeSnapshotList, snapshotRef } from "../../../src/core/mirror/index.ts";
import { StorageError } from "../../../src/io/ports/index.ts";
import type { Need } from "../../../src/io/storage/index.ts";
import { draws } from "../../support/scope.ts";
import { emptyStore, secondEpoch, silentLog } from "../../support/sync/second-epoch.ts";

type Serve = (endpoint: unknown, params: SnapshotRef & { after?: number }) => Promise<unknown>;

/**
 * A host with two configured sources, in virtual time. It lacks either the snapshot of epoch 1, or the batches before
 * it. Its role only records what it is told about the sources.
 */
async function hostOf(t: TestContext, lacks: "snapshot" | "history", seed = 1) {
  const { genesis, newest, verifier, source, offer, batchesAfter } = await secondEpoch();
  const disk = new SimDisk(async () => undefined);
  const store = await emptyStore(lacks === "history" ? 0 : undefined, disk);
  const honest: Serve = async (endpoint, params) => {
    if (endpoint === snapshotOfferEndpoint) return offer;
    if (endpoint === snapshotPieceEndpoint) return source.snapshots.read(params);
    return endpoint === commitsEndpoint && params.after !== undefined
      ? batchesAfter(params.after)
      : [];
  };
  const servers = { a: honest, b: honest };
  const scheduler = new Scheduler();
  const after = scheduler.after.bind(scheduler);
  const call = async (server: "a" | "b", ...request: Parameters<Serve>) => {
    await scheduler.sleep(10);
    return servers[server](...request);
  };
  const clock = { nowMs: () => 0, elapsedMs: () => scheduler.nowMs, after };
  const [fatal, error, advanceEpoch] = [t.mock.fn(), t.mock.fn(), t.mock.fn()];
  const ports = { clock, call } as SyncPorts;
  const checkRoom = t.mock.fn<(need: Need) => void>();
  const log = { ...silentLog, error };
  const catchUp = new CatchUp({ ports, verifier, log, seed, checkRoom, fatal });
  t.after(() => catchUp.stop());
  const blamed = new Set<string>();
  const commits = { progress: noProgress, executed: 0, take: () => ok({ kind: "empty" }) };
  const onContact = (url: string, { kind }: Contact) => kind === "invalid" && blamed.add(url);
  const sources = { configured: ["a", "b"], lastKnown: [], isTrusted: () => true };
  catchUp.enter({
    network: lacks === "history" ? newest : genesis,
    newest,
    store,
    hops: { newest, take: () => ok(false) },
    role: { commits, onContact },
    sources,
    replayMax: 0,
    wantsHistory: () => true,
    advanceEpoch: () => advanceEpoch(catchUp.leave()),
  } as never);
  const run = async (ms: number): Promise<void> => {
    await scheduler.run(scheduler.nowMs + ms, () => true);
    assert.deepEqual(fatal.mock.calls, []);
  };
  return { disk, store, servers, honest, blamed, error, advanceEpoch, checkRoom, run };
}

const diskFull = () => Promise.reject(new StorageError("STORAGE_WRITE_FAILED", "the disk is full"));

test("a source that alters pieces is blamed, and the snapshot comes from the other", async (t) => {
  for (const liar of ["a", "b"] as const) {
    const { store, servers, honest, blamed, advanceEpoch, run } = await hostOf(t, "snapshot");
    const other = liar === "a" ? "b" : "a";
    servers[other] = () => Promise.reject(new Error("not reachable"));
    servers[liar] = async (endpoint, params) =>
      endpoint === snapshotPieceEndpoint ? new Uint8Array(params.bytes) : honest(endpoint, params);
    await run(10_000);
    assert.deepEqual([[...blamed], unfinishedTransfer(store.state)], [[liar], undefined]);
    servers[other] = honest;
    await run(10_000);
    assert.deepEqual(
      [unfinishedTransfer(store.state)?.epoch, advanceEpoch.mock.callCount()],
      [1, 1],
    );
  }
});

for (const lacks of ["snapshot", "history"] as const)
  test(`a disk that refuses the ${lacks} is reported once, blames no source, and is tried again`, async (t) => {
    const { store, blamed, error, run } = await hostOf(t, lacks);
    t.mock.method(store.snapshots, "put", diskFull);
    t.mock.method(store.past, "store", diskFull);
    const isDone = (): boolean =>
      lacks === "history"
        ? store.past.until === undefined
        : unfinishedTransfer(store.state) !== undefined;
    await run(30_000);
    assert.deepEqual([isDone(), error.mock.callCount(), blamed.size], [false, 1, 0]);
    t.mock.restoreAll();
    await run(180_000);
    assert.ok(isDone());
  });

for (const [lacks, hasPriority] of [
  ["snapshot", true],
  ["history", false],
] as const)
  test(`the ${lacks} is not written into the reserve of the disk`, async (t) => {
    const { store, error, checkRoom, run } = await hostOf(t, lacks);
    const writes = [t.mock.method(store.snapshots, "put"), t.mock.method(store.past, "store")];
    checkRoom.mock.mockImplementation(() => assert.fail("no room"));
    await run(30_000);
    assert.deepEqual(
      [...writes, error].map(({ mock }) => mock.callCount()),
      [0, 0, 1],
    );
    assert.equal(checkRoom.mock.calls[0]?.arguments[0].hasPriority, hasPriority);
  });

test("old batches that every source has dropped hold up no joiner, and are fetched if they return", async (t) => {
  const { store, servers, honest, run } = await hostOf(t, "history");
  const gone = new ServerError("a", 410, "HISTORY_GONE", "dropped");
  const dropped: Serve = (endpoint, params) =>
    endpoint === commitsEndpoint ? Promise.reject(gone) : honest(endpoint, params);
  Object.assign(servers, { a: dropped, b: dropped });
  assert.equal(store.past.isBackfilling, true);
  await run(1000);
  assert.deepEqual([store.past.isBackfilling, store.past.until], [false, 0]);
  servers.b = honest;
  await run(60_000);
  assert.equal(store.past.until, undefined);
});

/** A snapshot of eight pieces. Its offer is not encoded, so the gate must be told to believe it. */
function snapshotOf(epoch: number, pieceBytes = 200_000) {
  const contents = Array.from({ length: 8 }, (_, i) => Buffer.alloc(pieceBytes, `${epoch} ${i}`));
  const pieces = contents.map((bytes) => snapshotRef(bytes));
  const list = encodeSnapshotList({ epoch, protocol: 1, pieces });
  const files = new Map([list, ...contents].map((bytes) => [snapshotRef(bytes).digest, bytes]));
  return { files, pieces, offer: { ...snapshotRef(list), epoch, commit: 1000 * epoch } };
}

type Snapshot = ReturnType<typeof snapshotOf>;

/** Serves one snapshot after the other, each without its last piece. */
function offeringInTurn(snapshots: Snapshot[]): Serve {
  let turn = 0;
  return async (endpoint, { digest }) => {
    const { offer, files, pieces } = snapshots[turn % snapshots.length] ?? assert.fail();
    if (endpoint === snapshotOfferEndpoint) return offer;
    if (endpoint !== snapshotPieceEndpoint) return [];
    if (digest !== pieces.at(-1)?.digest) return files.get(digest) ?? assert.fail();
    turn++;
    throw new ServerError("a", 404, "NOT_FOUND", "no such piece");
  };
}

function believeOffers(t: TestContext): void {
  t.mock.method(SnapshotGate.prototype, "takeOffer", (snapshot: never) =>
    ok({ kind: "offer", snapshot }),
  );
}

test("a source that offers many snapshots occupies the space of the newest and one more", async (t) => {
  believeOffers(t);
  const { disk, store, servers, run } = await hostOf(t, "snapshot");
  const snapshots = [1, 2, 3, 4, 5, 6].map((epoch) => snapshotOf(epoch));
  servers.a = offeringInTurn(snapshots);
  servers.b = () => Promise.reject(new Error("not reachable"));
  const put = t.mock.method(store.snapshots, "put");
  for (let i = 0; i < 60; i++) {
    await run(1000);
    assert.ok((await disk.readdir("/data/snapshots").catch(() => [])).length <= 2 * 8);
  }
  assert.ok(put.mock.callCount() > 8 * snapshots.length, `${put.mock.callCount()} files`);
});

/** Serves a snapshot, and refuses the pieces at these places. */
function serving({ offer, files, pieces }: Snapshot, withheld: readonly number[] = []): Serve {
  return async (endpoint, { digest }) => {
    if (endpoint !== snapshotPieceEndpoint) return endpoint === snapshotOfferEndpoint ? offer : [];
    const content = files.get(digest);
    if (content !== undefined && withheld.every((i) => pieces[i]?.digest !== digest))
      return content;
    throw new ServerError("a", 404, "NOT_FOUND", "no such piece");
  };
}

test("with enough space, a newer snapshot does not displace the pieces of an honest source", async (t) => {
  believeOffers(t);
  const { store, servers, run } = await hostOf(t, "snapshot");
  const honest = t.mock.fn(serving(snapshotOf(2)));
  servers.a = offeringInTurn([1, 3, 4, 5].map((epoch) => snapshotOf(epoch)));
  servers.b = honest;
  await run(600_000);
  assert.equal(unfinishedTransfer(store.state)?.epoch, 2);
  const requests = honest.mock.calls.filter((call) => call.arguments[0] === snapshotPieceEndpoint);
  assert.equal(requests.length, 9);
});

test("a disk with room for the newest snapshot gets it, whatever another source offers and withholds", async (t) => {
  believeOffers(t);
  const snapshots = [1, 2, 3, 4].map((epoch) => snapshotOf(epoch, 2000));
  const newest = snapshots.at(-1) ?? assert.fail();
  for (let seed = 1; seed <= draws(12, 40, 300); seed++) {
    const random = new Prng(seed);
    const { disk, store, servers, run } = await hostOf(t, "snapshot", seed);
    const filesMax = newest.files.size + random.below(8);
    const put = store.snapshots.put.bind(store.snapshots);
    let last: Promise<unknown> = Promise.resolve();
    store.snapshots.put = (...args) => {
      const written = last.then(async () => {
        const names = await disk.readdir("/data/snapshots").catch(() => []);
        return names.length < filesMax ? put(...args) : diskFull();
      });
      last = written.catch(() => undefined);
      return written;
    };
    const faulty = (): Serve =>
      serving(snapshots[random.below(4)] ?? assert.fail(), [
        random.chance(0.7) ? 7 : random.below(8),
      ]);
    const [changeChance, honestFromS] = [random.below(3) ** 2 / 4, random.below(100)];
    servers.a = faulty();
    servers.b = () => Promise.reject(new Error("not reachable"));
    for (let s = 0; s < honestFromS + 150 && !unfinishedTransfer(store.state); s += 2) {
      if (random.chance(changeChance)) servers.a = faulty();
      if (s >= honestFromS) servers.b = serving(newest);
      await run(2000);
    }
    assert.notEqual(unfinishedTransfer(store.state), undefined, `seed ${seed}`);
  }
});

test("a refused piece does not hide a false one", async (t) => {
  believeOffers(t);
  const { servers, blamed, run } = await hostOf(t, "snapshot");
  const snapshot = snapshotOf(1, 2000);
  snapshot.files.set(snapshot.pieces[1]?.digest ?? assert.fail(), new Uint8Array(2000));
  servers.a = serving(snapshot, [0]);
  servers.b = () => Promise.reject(new Error("not reachable"));
  await run(10_000);
  assert.deepEqual([...blamed], ["a"]);
});

test("a stored piece that cannot be read is fetched again", async (t) => {
  const { store, run } = await hostOf(t, "snapshot");
  const written = new Set<string>();
  const { read, put } = {
    read: store.snapshots.read.bind(store.snapshots),
    put: store.snapshots.put.bind(store.snapshots),
  };
  t.mock.method(store.snapshots, "read", (ref: SnapshotRef) =>
    written.has(ref.digest) ? read(ref) : Promise.reject(new Error("EIO")),
  );
  t.mock.method(store.snapshots, "put", (ref: SnapshotRef, bytes: Uint8Array) => {
    written.add(ref.digest);
    return put(ref, bytes);
  });
  await run(10_000);
  assert.equal(unfinishedTransfer(store.state)?.epoch, 1);
});

test("an old snapshot that the disk refuses does not delay a newer one", async (t) => {
  believeOffers(t);
  const { store, servers, error, run } = await hostOf(t, "snapshot");
  const [old, newer] = [snapshotOf(1), snapshotOf(2)];
  const put = store.snapshots.put.bind(store.snapshots);
  t.mock.method(store.snapshots, "put", (ref: SnapshotRef, bytes: Uint8Array) =>
    old.files.has(ref.digest) ? diskFull() : put(ref, bytes),
  );
  servers.a = offeringInTurn([old]);
  servers.b = () => Promise.reject(new Error("not reachable"));
  await run(10_000);
  assert.equal(error.mock.callCount(), 1);
  servers.b = async (endpoint, { digest }) =>
    endpoint === snapshotOfferEndpoint ? newer.offer : (newer.files.get(digest) ?? []);
  await run(20_000);
  assert.equal(unfinishedTransfer(store.state)?.epoch, 2);
});

for (const damage of ["damaged", "unreadable"] as const)
  test(`a download goes on if the list of the host's own snapshot is ${damage}`, async (t) => {
    const { disk, store, run } = await hostOf(t, "snapshot");
    const own = snapshotOf(0);
    for (const piece of own.pieces)
      await store.snapshots.put(piece, own.files.get(piece.digest) ?? assert.fail());
    offerSnapshot(store.state, own.offer);
    const read = store.snapshots.read.bind(store.snapshots);
    t.mock.method(store.snapshots, "read", (ref: SnapshotRef) =>
      damage === "unreadable" && ref.digest === own.offer.digest
        ? Promise.reject(new Error("EIO"))
        : read(ref),
    );
    await run(10_000);
    assert.equal(unfinishedTransfer(store.state)?.epoch, 1);
    const names = await disk.readdir("/data/snapshots");
    assert.equal(
      own.pieces.every(({ digest }) => names.includes(digest)),
      damage === "unreadable",
    );
  });
