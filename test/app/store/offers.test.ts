// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import { EpochWorld, refound } from "../../../sim/index.ts";
import { Archive, readOfferedSnapshot } from "../../../src/app/host/store/index.ts";
import { snapshotOffer } from "../../../src/app/host/sync/index.ts";
import { defined, Prng } from "../../../src/core/base/index.ts";
import { messageKinds } from "../../../src/core/mirror/index.ts";
import { verifyOffer } from "../../../src/core/proof/index.ts";
import { draws } from "../../support/scope.ts";

type Host = EpochWorld["hosts"][number];

async function until(world: EpochWorld, holds: () => boolean, stepMs = 100): Promise<void> {
  for (let ms = 0; ms < 90_000 && !holds(); ms += stepMs) await world.run(stepMs);
  assert.ok(holds(), world.describe());
}

/** Returns the epoch of the snapshot that a host proves and has, or 0. */
async function provenEpoch(world: EpochWorld, host: Host): Promise<number> {
  const { network, head } = host;
  const store = defined(host.store, "it runs");
  const sources = { store, archive: new Archive(store.state, network) };
  const proving = snapshotOffer(sources, { group: network.group, head }).then(async (wire) => {
    const offer = wire && verifyOffer({ network, verifier: world.verifier }, wire);
    return offer?.ok && (await store.snapshots.find(offer.value)) ? offer.value.epoch : 0;
  });
  await world.run(500);
  return proving;
}

/** A reader that drops old history, and four writers of which two may keep a quorum from naming a snapshot. */
async function storyOf(seed: number) {
  const random = new Prng(seed);
  const world = new EpochWorld(seed, { others: 4, consensus: "pbft" });
  const reader = defined(world.hosts[4], "a fifth host");
  const first = defined(world.hosts[0], "a writer");
  let writers = world.hosts.slice(0, 4);
  let isNaming = true;
  for (const host of [2, 3, 5, 6].map((i) => defined(world.hosts[i], "a host"))) {
    const submit = host.submitControl.bind(host);
    host.submitControl = (kind, wire) =>
      !isNaming && kind === messageKinds.transferred ? undefined : submit(kind, wire);
  }
  await world.boot();
  reader.role = "reader";
  reader.history = "epoch";
  reader.neighbours = [first.member.http];
  void reader.boot();
  const settle = async (): Promise<void> => {
    world.send();
    await world.run(3000);
    await until(world, () => reader.head?.due.size === first.head?.due.size);
    await world.run(3000);
  };
  const endEpoch = async (): Promise<void> => {
    const next = first.epoch + 1;
    isNaming = random.chance(0.6);
    world.change({ kind: "end-epoch" });
    await until(world, () => first.epoch === next, 10);
  };
  /** Stops the reader, and starts it after `meanwhile`. It may lose its state. */
  const interrupt = async (meanwhile: () => Promise<unknown>): Promise<void> => {
    reader.crash(random.chance(0.5) ? "kill" : "power");
    if (random.chance(0.5)) reader.state.clear();
    reader.replayMax = random.chance(0.5) ? 1 : 10 ** 6;
    await meanwhile();
    void reader.boot();
  };
  const steps = {
    "an epoch ends": endEpoch,
    "it restarts": () => interrupt(() => world.run(100)),
    "it misses the end of an epoch": () => interrupt(() => endEpoch().then(() => world.run(5000))),
    "it restarts as an epoch begins": () =>
      endEpoch().then(() => interrupt(() => world.run(random.below(100)))),
    "the network is refounded": async () => {
      if (writers[1] !== world.hosts[1]) return;
      for (const host of writers.slice(1)) host.destroy();
      await world.run(500);
      const [next, joining] = [first.epoch + 1, world.hosts.slice(5)];
      refound(world, [first], { joining });
      writers = [first, ...joining];
      await until(world, () => writers.every(({ epoch }) => epoch === next));
    },
  };
  /** Rebuilds the state of the reader while it reaches nobody. Returns what it has then. */
  const rebuildAlone = async () => {
    for (const host of [reader, ...writers]) host.crash("kill");
    reader.state.clear();
    void reader.boot();
    await world.run(3000);
    return { epoch: await provenEpoch(world, reader), size: reader.head?.due.size };
  };
  return { random, world, reader, settle, steps, rebuildAlone };
}

test("a host never loses the snapshot that it offers or its proof, and never serves an older checkpoint", async () => {
  const epochs = new Set<number>();
  for (let seed = 1; seed <= draws(12, 12, 60); seed++) {
    const { random, world, reader, settle, steps, rebuildAlone } = await storyOf(seed);
    const story = [`seed ${seed}`];
    let offered = 0;
    await settle();
    for (let i = 0; i < 4; i++) {
      const [says, step] = defined(random.shuffled(Object.entries(steps))[0], "a step");
      story.push(says);
      await step();
      await settle();
      const epoch = await provenEpoch(world, reader);
      assert.equal(epoch, readOfferedSnapshot(reader.state)?.epoch ?? 0, story.join(", "));
      assert.ok(epoch >= offered, story.join(", "));
      offered = epoch;
    }
    const newest = reader.head?.due.size;
    const { epoch, size = newest } = await rebuildAlone();
    assert.deepEqual([epoch, size, world.failed], [offered, newest, []], story.join(", "));
    epochs.add(offered);
  }
  assert.ok(epochs.size >= 3, "the stories differ");
});
