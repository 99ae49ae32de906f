// Tier: quick
import assert from "node:assert/strict";
import { constants } from "node:fs";
import { test } from "node:test";
import { SimDisk } from "../../../sim/kernel/disk.ts";
import { checkSnapshots } from "../../../src/app/host/store/epochs/check-snapshots.ts";
import { offerSnapshot } from "../../../src/app/host/store/epochs/stored-snapshots.ts";
import {
  readPieceList,
  removeOrphanedPieces,
  unfinishedTransfer,
} from "../../../src/app/host/store/index.ts";
import { SnapshotGate } from "../../../src/app/host/sync/snapshot-gate.ts";
import { defined } from "../../../src/core/base/index.ts";
import type { SnapshotRef } from "../../../src/core/committee/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import {
  alterationsOf,
  emptyStore,
  kindOf,
  secondEpoch,
  silentLog,
} from "../../support/sync/second-epoch.ts";

const deps = { room: () => Number.POSITIVE_INFINITY, log: silentLog };

async function gateOf() {
  const { newest, verifier, source, offer } = await secondEpoch();
  const disk = new SimDisk(async () => undefined);
  const store = await emptyStore(undefined, disk);
  const gate = new SnapshotGate({ ...deps, store, trust: { network: newest, verifier } });
  const taken = gate.takeOffer(offer);
  assert.ok(taken.ok && taken.value.kind === "offer");
  const { snapshot } = taken.value;
  const list = await readPieceList(source.snapshots, snapshot);
  assert.ok(list.ok);
  const contentOf = async (ref: SnapshotRef): Promise<Uint8Array> =>
    defined(await source.snapshots.read(ref), "the source has every piece");
  const copy = async (refs: readonly SnapshotRef[]): Promise<void> => {
    for (const ref of refs) assert.ok((await gate.put(ref, await contentOf(ref))).ok);
  };
  return { gate, disk, store, snapshot, pieces: list.value.pieces, contentOf, copy };
}

test("an offer counts only if a verified committee has certified it", async () => {
  const { genesis, verifier, offer, end } = await secondEpoch();
  const { gate, store, snapshot } = await gateOf();
  assert.deepEqual([snapshot.epoch, snapshot.commit], [1, end]);
  for (const wire of [...alterationsOf(offer, 10), offer.subarray(0, -1)])
    assert.equal(kindOf(gate.takeOffer(wire)), "fault");
  const withoutHop = new SnapshotGate({ ...deps, store, trust: { network: genesis, verifier } });
  assert.equal(kindOf(withoutHop.takeOffer(offer)), "fault");
});

test("an altered or truncated piece is refused, and not written", async (t) => {
  const { gate, store, snapshot, contentOf } = await gateOf();
  const put = t.mock.method(store.snapshots, "put");
  const content = await contentOf(snapshot);
  for (const bytes of [...alterationsOf(content, 3), content.subarray(0, -1)]) {
    const result = await gate.put(snapshot, bytes);
    assert.equal(!result.ok && result.error.code, "WRONG_PIECE");
  }
  assert.deepEqual([await gate.has(snapshot), put.mock.callCount()], [false, 0]);
});

test("a piece is written once, however many sources deliver it", async (t) => {
  const { disk, store, snapshot, contentOf, copy } = await gateOf();
  const open = t.mock.method(disk, "open");
  await Promise.all([copy([snapshot]), copy([snapshot])]);
  await copy([snapshot]);
  // As when this host makes a snapshot that shares the piece.
  await store.snapshots.put(snapshot, await contentOf(snapshot));
  const truncations = open.mock.calls.filter((call) => call.arguments[1] & constants.O_TRUNC);
  assert.equal(truncations.length, 1);
});

test("neither a missing piece nor a new one lists the directory", async (t) => {
  const { gate, disk, snapshot, pieces, copy } = await gateOf();
  const readdir = t.mock.method(disk, "readdir");
  await copy([snapshot]);
  await gate.survey(snapshot, () => false);
  await copy(pieces);
  assert.equal(readdir.mock.callCount(), 0);
});

test("a transfer continues after the stored pieces, and repeats a damaged one", async () => {
  const { gate, store, snapshot, pieces, copy } = await gateOf();
  const survey = (of = snapshot) => gate.survey(of, () => false);
  const lacking = (missing: readonly SnapshotRef[]) => ({
    ok: true,
    value: { kind: "list", missing, total: pieces.length },
  });
  assert.equal(kindOf(await survey()), "fault");
  await copy([snapshot]);
  assert.deepEqual(await survey(), lacking(pieces));
  assert.equal(kindOf(await gate.survey(snapshot, () => true)), "discarded");
  assert.equal(kindOf(await survey({ ...snapshot, epoch: 2 })), "fault");
  await copy(pieces);
  assert.deepEqual(await survey(), lacking([]));
  const damaged = defined(pieces[0], "a piece");
  await store.snapshots.put(damaged, new Uint8Array(damaged.bytes));
  assert.deepEqual(await survey(), lacking([damaged]));
});

test("a snapshot is installed only if it is complete, and still wanted", async () => {
  const { gate, store, snapshot, pieces, copy } = await gateOf();
  await copy([snapshot, ...pieces.slice(1)]);
  assert.equal(await gate.install(snapshot, () => true), false);
  await copy(pieces);
  assert.equal(await gate.install(snapshot, () => false), false);
  assert.equal(unfinishedTransfer(store.state), undefined);
  assert.equal(await gate.install(snapshot, () => true), true);
  assert.equal(unfinishedTransfer(store.state)?.digest, snapshot.digest);
});

test("a host that is behind keeps the pieces that it has fetched, and no other orphans", async () => {
  const { gate, store, snapshot, pieces, copy } = await gateOf();
  const bytes = Buffer.from("a piece of an earlier snapshot");
  const orphan = { digest: sha256(bytes), bytes: bytes.length };
  await copy([snapshot]);
  await gate.admit({ snapshot, offered: [snapshot] });
  await copy(pieces);
  const older = { ...orphan, epoch: snapshot.epoch - 1, commit: 0 };
  await gate.admit({ snapshot: older, offered: [older] });
  await gate.put(orphan, bytes);
  const stored = () =>
    Promise.all([snapshot, defined(pieces[0], "a piece"), orphan].map((ref) => gate.has(ref)));
  await removeOrphanedPieces(store, { isBehind: true });
  assert.deepEqual(await stored(), [true, true, false]);
  await removeOrphanedPieces(store);
  assert.deepEqual(await stored(), [false, false, false]);
});

test("a piece whose sync has failed does not count as stored", async () => {
  const { gate, disk, snapshot, pieces, copy } = await gateOf();
  await copy(pieces.slice(0, 1));
  const before = disk.steps;
  await copy([snapshot]);
  const steps = disk.steps - before;
  disk.remove(`/data/snapshots/${snapshot.digest}`);
  disk.plan({ step: steps, what: "eio" });
  await assert.rejects(copy([snapshot]), { code: "EIO" });
  assert.equal(await gate.has(snapshot), false);
});

/** Makes one operation on a stored file fail, until the file is replaced. */
function breakFile(
  disk: SimDisk,
  { digest }: SnapshotRef,
  operation: "open" | "read" | "datasync",
): { isBroken: boolean } {
  const file = { isBroken: true };
  const fail = () => Promise.reject(Object.assign(new Error("EIO"), { code: "EIO" }));
  const [open, rename] = [disk.open.bind(disk), disk.rename.bind(disk)];
  disk.rename = (from, to) => {
    if (to.endsWith(digest)) file.isBroken = false;
    return rename(from, to);
  };
  disk.open = async (path, flags) => {
    if (!file.isBroken || !path.endsWith(digest)) return open(path, flags);
    if (operation === "open") return fail();
    return Object.assign(await open(path, flags), { [operation]: fail });
  };
  return file;
}

for (const operation of ["open", "read", "datasync"] as const)
  test(`a piece is replaced if its ${operation} fails, and kept if the replacement fails at any step`, async () => {
    const { gate, disk, snapshot, copy } = await gateOf();
    await copy([snapshot]);
    const file = breakFile(disk, snapshot, operation);
    // The steps create, write, sync and rename the new file.
    for (const step of [1, 2, 3, 4]) {
      disk.plan({ step, what: "enospc" });
      await assert.rejects(copy([snapshot]), { code: "ENOSPC" });
      file.isBroken = false;
      assert.equal(await gate.has(snapshot), true);
      file.isBroken = true;
    }
    await copy([snapshot]);
    assert.deepEqual([file.isBroken, await gate.has(snapshot)], [false, true]);
  });

for (const owner of ["the host's own", "a fetched"])
  test(`the space is checked, and nothing is removed, if ${owner} list cannot be read`, async () => {
    const { gate, disk, store, snapshot, pieces, copy } = await gateOf();
    const { newest, verifier } = await secondEpoch();
    await copy([snapshot, ...pieces]);
    if (owner !== "a fetched") offerSnapshot(store.state, snapshot);
    const bytes = Buffer.alloc(4096);
    const later = { digest: sha256(bytes), bytes: bytes.length, epoch: 2, commit: 0 };
    breakFile(disk, snapshot, "read");
    const trust = { network: newest, verifier };
    const full = new SnapshotGate({ ...deps, store, trust, room: () => bytes.length });
    await assert.rejects(full.admit({ snapshot: later, offered: [later, snapshot] }), {
      code: "DISK_FULL",
    });
    for (const piece of pieces) assert.equal(await gate.has(piece), true);
  });

test("a check reports an unreadable list, and repairs it", async () => {
  const { disk, store, snapshot, pieces, contentOf, copy } = await gateOf();
  await copy([snapshot, ...pieces]);
  offerSnapshot(store.state, snapshot);
  breakFile(disk, snapshot, "read");
  const fromPeer = async (piece: SnapshotRef) => contentOf(piece);
  for (const fetchPiece of [undefined, fromPeer]) {
    const found = [];
    const { signal } = new AbortController();
    for await (const damage of checkSnapshots({ ...store, fetchPiece, signal })) found.push(damage);
    assert.deepEqual(found, [{ name: snapshot.digest, epoch: 1, isRepaired: !!fetchPiece }]);
  }
});

test("a file is read to its end, however few bytes each read returns", async () => {
  const { gate, disk, snapshot, copy } = await gateOf();
  await copy([snapshot]);
  const open = disk.open.bind(disk);
  disk.open = async (path, flags) => {
    const file = await open(path, flags);
    return { ...file, read: (into, offset, _, at) => file.read(into, offset, 1, at) };
  };
  assert.equal(await gate.has(snapshot), true);
});

test("a piece that cannot be removed does not keep the others", async () => {
  const { disk, store, snapshot, pieces, copy } = await gateOf();
  await copy([snapshot, ...pieces]);
  disk.plan({ step: 1, what: "eio" });
  await assert.rejects(removeOrphanedPieces(store), { code: "EIO" });
  assert.equal((await store.snapshots.names()).length, 1);
});
