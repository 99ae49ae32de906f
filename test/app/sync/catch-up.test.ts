// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { offerSnapshot, unfinishedTransfer } from "../../../src/app/host/store/index.ts";
import {
  commitsEndpoint,
  snapshotOfferEndpoint,
  snapshotPieceEndpoint,
} from "../../../src/app/shared/api/index.ts";
import { ServerError } from "../../../src/app/shared/http/index.ts";
import type { SnapshotRef } from "../../../src/core/committee/index.ts";
import { StorageError } from "../../../src/io/ports/index.ts";
import {
  believeOffers,
  type Serve,
  type Snapshot,
  serving,
  snapshotOf,
  syncingHost,
} from "../../support/sync/syncing-host.ts";

const diskFull = () => Promise.reject(new StorageError("STORAGE_WRITE_FAILED", "the disk is full"));

test("a source that alters pieces is blamed, and the snapshot comes from the other", async (t) => {
  for (const liar of ["a", "b"] as const) {
    const { store, servers, honest, blamed, advanceEpoch, run } = await syncingHost(t, "snapshot");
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
    const { store, blamed, error, run } = await syncingHost(t, lacks);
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
    const { store, error, room, run } = await syncingHost(t, lacks);
    const writes = [t.mock.method(store.snapshots, "put"), t.mock.method(store.past, "store")];
    room.mock.mockImplementation(() => 0);
    await run(30_000);
    assert.deepEqual(
      [...writes, error].map(({ mock }) => mock.callCount()),
      [0, 0, 1],
    );
    assert.equal(room.mock.calls[0]?.arguments[0].hasPriority, hasPriority);
  });

test("old batches that every source has dropped hold up no joiner, and are fetched if they return", async (t) => {
  const { store, servers, honest, run } = await syncingHost(t, "history");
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

test("a source that offers many snapshots occupies the space of the newest and one more", async (t) => {
  believeOffers(t);
  const { disk, store, servers, run } = await syncingHost(t, "snapshot");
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

test("with enough space, a newer snapshot does not displace the pieces of an honest source", async (t) => {
  believeOffers(t);
  const { store, servers, run } = await syncingHost(t, "snapshot");
  const honest = t.mock.fn(serving(snapshotOf(2)));
  servers.a = offeringInTurn([1, 3, 4, 5].map((epoch) => snapshotOf(epoch)));
  servers.b = honest;
  await run(600_000);
  assert.equal(unfinishedTransfer(store.state)?.epoch, 2);
  const requests = honest.mock.calls.filter((call) => call.arguments[0] === snapshotPieceEndpoint);
  assert.equal(requests.length, 9);
});

test("a refused piece does not hide a false one", async (t) => {
  believeOffers(t);
  const { servers, blamed, run } = await syncingHost(t, "snapshot");
  const snapshot = snapshotOf(1, 2000);
  snapshot.files.set(snapshot.pieces[1]?.digest ?? assert.fail(), new Uint8Array(2000));
  servers.a = serving(snapshot, [0]);
  servers.b = () => Promise.reject(new Error("not reachable"));
  await run(10_000);
  assert.deepEqual([...blamed], ["a"]);
});

test("a stored piece that cannot be read is fetched again", async (t) => {
  const { store, run } = await syncingHost(t, "snapshot");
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
  const { store, servers, error, run } = await syncingHost(t, "snapshot");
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
    const { disk, store, run } = await syncingHost(t, "snapshot");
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
