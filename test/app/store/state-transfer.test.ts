// Tier: ci
import assert from "node:assert/strict";
import { constants } from "node:fs";
import { describe, test } from "node:test";
import { decodeMessage, EpochWorld, SimDisk, SimStateStore } from "../../../sim/index.ts";
import { SnapshotFiles } from "../../../src/app/host/store/epochs/snapshot-files.ts";
import {
  certifiedSnapshotRecord,
  type EpochSnapshot,
  type HostStore,
  installSnapshot,
  readOfferedSnapshot,
  readPieceList,
  scheduleInstall,
  unfinishedTransfer,
} from "../../../src/app/host/store/index.ts";
import { type Digest, defined } from "../../../src/core/base/index.ts";
import type { Network } from "../../../src/core/committee/index.ts";
import { inclusionProof } from "../../../src/core/crypto/index.ts";
import {
  cutSnapshot,
  decodeSnapshotRecord,
  encodeLeaf,
  stateKeys,
} from "../../../src/core/mirror/index.ts";
import { encodeOffer, verifyOffer } from "../../../src/core/proof/index.ts";

/** A host that entered epoch 1 and offers the snapshot at its beginning. */
async function offering(): Promise<{
  readonly world: EpochWorld;
  readonly store: HostStore;
  readonly network: Network;
  readonly named: EpochSnapshot;
}> {
  const world = new EpochWorld(90);
  await world.boot();
  for (let i = 0; i < 20; i++) {
    world.send();
    await world.run(50);
  }
  world.change({ kind: "end-epoch" });
  for (let i = 0; i < 60; i++) {
    await world.run(500);
    const { machine, network, state } = world.newest;
    const isNamed = state.get(stateKeys.snapshot(1)) !== undefined;
    if (machine === undefined || network.epoch !== 1 || !isNamed) continue;
    const store = defined(world.newest.store, "the host runs");
    const made = decodeSnapshotRecord(
      defined(state.get(stateKeys.snapshot(1)), "a quorum has named the snapshot"),
    );
    assert.ok(made.ok);
    return { world, store, network, named: { epoch: 1, ...made.value } };
  }
  return assert.fail("no snapshot was named");
}

interface Joining {
  readonly state: SimStateStore;
  readonly snapshots: SnapshotFiles;
  readonly disk: SimDisk;
}

/** Copies the pieces to an empty host, whose state has one entry that no other host has. */
async function fetched(from: HostStore, named: EpochSnapshot): Promise<Joining> {
  const disk = new SimDisk(async () => undefined);
  await disk.mkdir("/data");
  const state = new SimStateStore((work) => queueMicrotask(work));
  const snapshots = new SnapshotFiles(disk, "/data");
  const list = await readPieceList(from.snapshots, named);
  assert.ok(list.ok);
  for (const piece of [named, ...list.value.pieces])
    await snapshots.put(
      piece,
      defined(await from.snapshots.read(piece), "the source has every piece"),
    );
  state.write([[stateKeys.update("ff".repeat(32) as Digest), new Uint8Array(1)]]);
  return { state, snapshots, disk };
}

const entriesOf = (state: SimStateStore): string =>
  [...cutSnapshot(state, new Uint8Array(0))]
    .map((piece) => Buffer.from(piece).toString("hex"))
    .join();

describe("a host starts from the snapshot that a quorum named", () => {
  test("its state is exactly the snapshot, which it offers itself", async () => {
    const { store, network, named: snapshot } = await offering();
    const to = await fetched(store, snapshot);
    assert.ok(await scheduleInstall(to, snapshot));
    assert.deepEqual(unfinishedTransfer(to.state)?.digest, snapshot.digest);
    await installSnapshot(to, { snapshot, newest: network });
    const again = await fetched(store, snapshot);
    again.state.clear();
    await installSnapshot(again, { snapshot, newest: network });
    assert.equal(
      entriesOf(to.state),
      entriesOf(again.state),
      "an entry from before the transfer is left",
    );
    assert.equal(readOfferedSnapshot(to.state)?.digest, snapshot.digest);
    assert.equal(unfinishedTransfer(to.state), undefined);
  });

  test("the transfer does not begin with a damaged piece", async () => {
    const { store, named } = await offering();
    const to = await fetched(store, named);
    const list = await readPieceList(to.snapshots, named);
    const piece = (list.ok && list.value.pieces[0]) || assert.fail();
    const file = await to.disk.open(`/data/snapshots/${piece.digest}`, constants.O_RDWR);
    await file.write(Buffer.from([0xff]), 0, 1, 3);
    await file.close();
    assert.equal(await scheduleInstall(to, named), false);
    assert.equal(unfinishedTransfer(to.state), undefined);
  });

  test("a piece that cannot be read is named, and one that cannot be opened is replaced", async (t) => {
    const { store, network, named: snapshot } = await offering();
    const to = await fetched(store, snapshot);
    const list = await readPieceList(to.snapshots, snapshot);
    const piece = (list.ok && list.value.pieces[0]) || assert.fail();
    const content = defined(await to.snapshots.read(piece), "it was fetched");
    const fail = () => Promise.reject(Object.assign(new Error("EIO"), { code: "EIO" }));
    const open = to.disk.open.bind(to.disk);
    const opening = t.mock.method(to.disk, "open", async (path: string, flags: number) => {
      const file = await open(path, flags);
      return path.endsWith(piece.digest) ? Object.assign(file, { read: fail }) : file;
    });
    await assert.rejects(installSnapshot(to, { snapshot, newest: network }), RegExp(piece.digest));
    opening.mock.mockImplementation(async (path: string, flags: number) =>
      path.endsWith(piece.digest) ? fail() : open(path, flags),
    );
    await to.snapshots.put(piece, content);
    opening.mock.restore();
    await installSnapshot(to, { snapshot, newest: network });
    assert.equal(readOfferedSnapshot(to.state)?.digest, snapshot.digest);
  });

  test("the state of another log of the same length is refused", async () => {
    const { store, network, named: snapshot } = await offering();
    const to = await fetched(store, snapshot);
    const parent = defined(network.parent, "it has a parent epoch");
    const other = {
      ...network,
      parent: { ...parent, at: { ...parent.at, root: new Uint8Array(32) } },
    };
    await assert.rejects(installSnapshot(to, { snapshot, newest: other }), {
      code: "STORAGE_SNAPSHOT_BROKEN",
    });
  });

  test("a snapshot is named for its epoch once the leaf with its name is certified", async () => {
    const { store, named } = await offering();
    const record = decodeSnapshotRecord(
      defined(store.state.get(stateKeys.snapshot(1)), "the snapshot is named"),
    );
    assert.ok(record.ok);
    const { leaf } = record.value;
    const at = (epoch: number, size: number) =>
      certifiedSnapshotRecord(store.state, { epoch, size })?.digest;
    assert.equal(at(1, leaf), undefined, "a network refounded from here does not include the name");
    assert.equal(at(1, leaf + 1), named.digest);
    assert.equal(at(2, leaf + 1), undefined);
  });

  test("an offered snapshot is accepted only if it is in the certified log", async () => {
    const { world, store, network, named } = await offering();
    await world.run(4000);
    const record = decodeSnapshotRecord(
      defined(store.state.get(stateKeys.snapshot(1)), "the snapshot is named"),
    );
    assert.ok(record.ok);
    const { leaf: leafIndex } = record.value;
    const head = defined(world.newest.head, "it certified a later checkpoint");
    assert.ok(head.due.size > leafIndex, "the leaf is certified");
    const leaf = defined(store.state.get(stateKeys.leaf(leafIndex)), "it has the leaf");
    const hashes = inclusionProof(leafIndex, head.due.size, (level, index) =>
      defined(store.state.get(stateKeys.hash(level, index)), "it has the hashes"),
    );
    const offer = { group: network.group, leafIndex, leaf, hashes, note: head.note };
    const trust = { network, verifier: world.verifier };
    const seen = verifyOffer(trust, encodeOffer(offer));
    assert.ok(seen.ok, seen.ok ? "" : seen.error.detail);
    assert.equal(seen.value.digest, named.digest);
    const invented = encodeLeaf({
      kind: "snapshot",
      epoch: 1,
      digest: "ee".repeat(32) as Digest,
      bytes: 100,
    });
    const altered = verifyOffer(trust, encodeOffer({ ...offer, leaf: invented }));
    assert.ok(!altered.ok && altered.error.code === "WRONG_PROOF");
  });
});

test("a host that enters an epoch by its hop has the last checkpoint of the one before", async () => {
  const world = new EpochWorld(1, { others: 0 });
  const [first, second, faulty, absent] = world.hosts;
  assert.ok(first && second && faulty && absent);
  await world.boot();
  absent.crash("kill");
  // Only the faulty writer gets a quorum for that checkpoint. It takes no part in the next epoch.
  faulty.fate = "withholds a cosignature";
  faulty.outgoing = (frame) => {
    const message = decodeMessage(frame);
    const isEnding = faulty.machine?.state.membership.next !== undefined;
    const isWithheld = isEnding && message.ok && message.value.type === "cosignature";
    return isWithheld || faulty.epoch > 0 ? undefined : frame;
  };
  world.change({ kind: "end-epoch" });
  for (let i = 0; i < 120 && first.epoch + second.epoch < 2; i++) await world.run(500);
  await world.run(1000);
  for (const { epoch, head, network } of [first, second])
    assert.deepEqual([epoch, head?.due.size], [1, network.parent?.at.size]);
});
