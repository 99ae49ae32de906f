// Tier: ci
import assert from "node:assert/strict";
import { chmod, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import {
  eraseOldKeys,
  freshKeys,
  loadBlockKeys,
  loadRoleKeys,
} from "../../../src/app/host/committee/epoch-keys.ts";
import {
  EpochEnd,
  eraseUnneededKeys,
  hasErasureFailed,
  loadSavedShares,
} from "../../../src/app/host/committee/index.ts";
import { saveShare } from "../../../src/app/host/committee/saved-shares.ts";
import { defined } from "../../../src/core/base/index.ts";
import { sha256Text, writeNote } from "../../../src/core/crypto/index.ts";
import { createKeyFile } from "../../../src/io/files/index.ts";
import { ThresholdWorld, timeUp, Writer } from "../../support/mirror/threshold-world.ts";

const yearMs = 365 * 86_400_000;

/** A network with a key, just after its first epoch, and the key directory of its first writer. */
async function afterEpoch(t: TestContext, change = (world: ThresholdWorld) => world.writers) {
  const world = new ThresholdWorld(4);
  world.change({ kind: "joint-key", name: "k" });
  world.talk();
  const writer = defined(world.writers[0], "writer");
  const [share] = world.sharesOf(writer, "k");
  world.follow(change(world));
  const keysDirectory = await mkdtemp(join(tmpdir(), "smalti-erasure-"));
  t.after(() => rm(keysDirectory, { recursive: true }));
  for (const [i, { publicKey, seed }] of [...writer.keys.values()].entries()) {
    const name =
      i === 0 ? "block.json" : `epoch-${world.network.group.slice(0, 16)}-${i}-block.json`;
    const content = {
      version: 1,
      role: "block",
      publicKey,
      seed: Buffer.from(seed).toString("hex"),
    };
    await writeFile(join(keysDirectory, name), JSON.stringify(content), { mode: 0o600 });
  }
  const state = { get: (key: string) => world.get(key), flushed: async () => undefined };
  const erase = async (network = world.network, commit = world.state.commit.index) => {
    const heads = { newest: { due: { commit } } };
    const owner = {
      network,
      heads,
      role: world,
      store: { state },
      nodeKey: writer.node,
      keysDirectory,
    };
    const { isKeeping } = await eraseUnneededKeys(owner as never);
    const hasOldKey = (await readdir(keysDirectory)).includes("block.json");
    const shares = [...(await loadSavedShares(keysDirectory)).values()].map((one) => one.share);
    return { isKeeping, hasOldKey, shares };
  };
  return { world, share, erase, keysDirectory };
}

test("a writer keeps its old block key until the key is reshared, and its share until that is confirmed", async (t) => {
  const { world, share, erase } = await afterEpoch(t);
  world.nowMs += yearMs;
  world.order(timeUp);
  assert.deepEqual(await erase(), { isKeeping: true, hasOldKey: true, shares: [share] });
  const away = defined(world.writers[3], "writer");
  away.lie = () => undefined;
  world.talk();
  assert.deepEqual(await erase(), { isKeeping: false, hasOldKey: false, shares: [share] });
  away.lie = (word) => word;
  world.talk();
  assert.deepEqual((await erase()).shares, []);
});

test("a resharing makes a checkpoint due, and a writer erases nothing until that is certified", async (t) => {
  const { world, erase } = await afterEpoch(t);
  const before = world.state.commit.index;
  world.talk();
  const due = world.events.findLast((event) => event.type === "checkpoint-due")?.due.commit ?? 0;
  assert.equal((await erase(world.network, before)).hasOldKey, true);
  assert.equal((await erase(world.network, due)).hasOldKey, false);
});

test("a key that a refounding has lost keeps no epoch open, and its share is saved", async (t) => {
  const { world, share, erase } = await afterEpoch(t, ({ writers, network }) => [
    ...writers.slice(0, 2),
    ...["e", "f"].map((name) => new Writer(name, () => network.group)),
  ]);
  assert.ok(
    (await erase()).isKeeping,
    "in an ordinary epoch change, the writers that left still reshare",
  );
  const parent = defined(world.network.parent, "parent");
  const refounded = { timeMs: 0, document: sha256Text(""), signers: [] };
  const network = { ...world.network, parent: { ...parent, at: { ...parent.at, refounded } } };
  assert.deepEqual(await erase(network), { isKeeping: false, hasOldKey: false, shares: [share] });
});

test("a host that executes its history again keeps the shares of later epochs and groups", async (t) => {
  const { world, erase, keysDirectory } = await afterEpoch(t);
  world.talk();
  const { group } = world.network;
  const saved = [
    { group, epoch: 1, share: 1n },
    { group, epoch: 2, share: 2n },
    { group: sha256Text("after a split"), epoch: 1, share: 3n },
  ];
  for (const one of saved)
    await saveShare(keysDirectory, sha256Text(`${one.share}`), { ...one, index: 1 });
  await writeFile(join(keysDirectory, `${sha256Text("")}.share.7.tmp`), "left by a crash");
  assert.deepEqual((await erase()).shares.toSorted(), [2n, 3n]);
  assert.ok(!(await readdir(keysDirectory)).some((name) => name.endsWith(".tmp")));
});

test("an erasure that keeps failing is tried at every poll, and logged once", async (t) => {
  const { world, keysDirectory } = await afterEpoch(t);
  const { network, state } = world;
  const note = writeNote(
    { origin: "o", epoch: network.epoch, size: 1, root: new Uint8Array(32) },
    [],
    [],
  );
  const flushed = t.mock.fn(() => Promise.reject(new Error("the disk is broken")));
  const error = t.mock.fn();
  const epochEnd = new EpochEnd({
    network,
    keysDirectory,
    writer: { state },
    heads: {
      newest: { due: { commit: state.commit.index }, note: `${note}— w ${"A".repeat(102)}==\n` },
      isOver: () => false,
    },
    store: { state: { get: (key: string) => world.get(key), flushed } },
    log: { error },
  } as never);
  for (let i = 0; i < 3; i++, await setImmediate()) epochEnd.poll();
  assert.deepEqual([flushed.mock.callCount(), error.mock.callCount()], [3, 1]);
});

test("an old cosign key is erased although a crash has left it without its block key", async (t) => {
  const keysDirectory = await mkdtemp(join(tmpdir(), "smalti-erasure-"));
  t.after(() => rm(keysDirectory, { recursive: true }));
  const { publicKey } = await createKeyFile(join(keysDirectory, "cosign.json"), "cosign");
  const epochWith = (cosignKey: string) => ({
    configuration: { members: [{ nodeKey: "w", cosignKey }] },
  });
  const network = { ...epochWith("new"), parent: { network: epochWith(publicKey) } };
  assert.equal(await eraseOldKeys(keysDirectory, { network, nodeKey: "w" } as never), 1);
  assert.deepEqual(await readdir(keysDirectory), []);
});

test("a key file that a crash left overwritten hides no other key", async (t) => {
  const keysDirectory = await mkdtemp(join(tmpdir(), "smalti-erasure-"));
  t.after(() => rm(keysDirectory, { recursive: true }));
  await writeFile(join(keysDirectory, "block.json"), Buffer.alloc(200), { mode: 0o600 });
  const { block, cosign } = await freshKeys(keysDirectory, {
    group: "a".repeat(64),
    epoch: 1,
  } as never);
  const member = { name: "w", blockKey: block.publicKey, cosignKey: cosign.publicKey };
  assert.equal((await loadRoleKeys(member, keysDirectory)).block.publicKey, block.publicKey);
  assert.deepEqual([...(await loadBlockKeys(keysDirectory)).keys()], [block.publicKey]);
});

test("a failed erasure is reported until one succeeds, also of a read-only key", async (t) => {
  const { world, erase, keysDirectory } = await afterEpoch(t);
  world.talk();
  await chmod(join(keysDirectory, "block.json"), 0o644);
  await assert.rejects(erase());
  assert.equal(hasErasureFailed(keysDirectory), true);
  await chmod(join(keysDirectory, "block.json"), 0o400);
  assert.equal((await erase()).hasOldKey, false);
  assert.equal(hasErasureFailed(keysDirectory), false);
});
