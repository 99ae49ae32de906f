// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import { sourceTactics } from "../../sim/adversaries/lying-source.ts";
import { makeFaulty } from "../../sim/epochs/epoch-adversary.ts";
import { probeOrder, requireStep } from "../../sim/epochs/epoch-probe.ts";
import { copiesMax, runAbsence, sendBulk } from "../../sim/epochs/epoch-return.ts";
import { consensusNames, EpochWorld } from "../../sim/index.ts";
import { HostStore } from "../../src/app/host/store/index.ts";

for (const consensus of consensusNames)
  test(`${consensus}: at 128 kB/s, a writer receives at most ${copiesMax} times what it missed`, async () => {
    const world = new EpochWorld(1, { consensus });
    await world.boot();
    await world.run(2000);
    const meanwhile = async (): Promise<void> => {
      await sendBulk(world, 2_000_000);
      await world.run(8000);
    };
    const absence = { host: world.host("h3"), rate: 128, isOwnLine: true, meanwhile };
    const { missedBytes, receivedBytes } = await runAbsence(world, absence);
    assert.deepEqual(world.failed, []);
    assert.ok(missedBytes > 2_000_000, `it missed ${missedBytes} bytes`);
    assert.ok(receivedBytes <= copiesMax * missedBytes, `it received ${receivedBytes} bytes`);
  });

for (const [i, tactic] of sourceTactics.entries())
  test(`a writer returns after two epochs and dropped history, beside a source that is ${tactic}`, async () => {
    const world = new EpochWorld(10 + i, { consensus: consensusNames[i % 3] ?? "dag" });
    world.ignoresHints = true;
    for (const host of world.hosts) host.history = "epoch";
    await world.boot();
    let lies = 0;
    makeFaulty(world, world.host("h0"), { fate: "voting", tactic, onLie: () => lies++ });
    const meanwhile = async (): Promise<void> => {
      for (let epoch = 0; epoch < 2; epoch++) {
        await sendBulk(world, 200_000);
        world.change({ kind: "end-epoch" });
        await world.run(15_000);
      }
      await sendBulk(world, 200_000);
      await world.run(3000);
      lies = 0;
    };
    const host = world.host("h3");
    await runAbsence(world, { host, rate: 64, isOwnLine: true, meanwhile });
    assert.deepEqual(world.failed, []);
    assert.ok(host.epoch >= 1 && lies > 0, `epoch ${host.epoch}, ${lies} lies`);
  });

test("a reader gets a batch that takes minutes on its line", async () => {
  const world = new EpochWorld(1, { consensus: "pbft" });
  const host = Object.assign(world.host("h4"), { role: "reader", configured: ["http://h0"] });
  await world.boot();
  await world.run(2000);
  const meanwhile = async (): Promise<void> => {
    await sendBulk(world, 2_000_000, 0);
    await world.run(5000);
  };
  await runAbsence(world, { host, rate: 4, isOwnLine: true, meanwhile });
  assert.deepEqual(world.failed, []);
  assert.ok(world.largestBatchBytes > 480_000, `${world.largestBatchBytes} bytes`);
});

test("a joining host with an old checkpoint is ready only once it has reached the newest", async () => {
  const world = new EpochWorld(3, { consensus: "pbft", others: 1 });
  const joiner = world.host("h4");
  await world.boot();
  // A proposal that is never approved makes a checkpoint.
  world.change({ kind: "end-epoch" }, { signers: 1 });
  void joiner.boot();
  await world.run(5000);
  assert.ok(joiner.head);
  joiner.crash("kill");
  world.change({ kind: "add", join: world.joinRequestFor(joiner) });
  await sendBulk(world, 2_000_000);
  world.change({ kind: "end-epoch" }, { signers: 1 });
  await world.run(2000);
  const { size } = world.newest.head?.due ?? assert.fail();
  world.lines.setRates(joiner.name, { down: 64 });
  void joiner.boot();
  await requireStep(world, ["I23", "it is not ready"], () =>
    Boolean(world.newest.machine?.state.membership.ready.has(joiner.member.nodeKey)),
  );
  assert.deepEqual(world.failed, []);
  assert.ok((joiner.head?.due.size ?? 0) >= size, `${joiner.head?.due.size} of ${size} leaves`);
});

for (const [consensus, lag] of [
  ["dag", 40],
  ["pbft", 3],
] as const)
  test(`${consensus}: a writer that gets no batches over HTTP fetches its gap over its links`, async () => {
    // From version 6 on, PBFT does so at once.
    const world = new EpochWorld(1, { consensus, protocol: 5 });
    const [host, peer] = [world.host("h3"), world.host("h0")];
    const lastCommitOf = ({ machine }: typeof host): number => machine?.state.commit.index ?? 0;
    await world.boot();
    await world.run(2000);
    const goal = lastCommitOf(peer) + lag;
    host.crash("kill");
    while (lastCommitOf(peer) < goal) {
      world.send();
      await world.run(500);
    }
    // Running writers of the DAG push their own blocks unasked.
    world.host("h2").crash("kill");
    for (const { name } of world.hosts) world.http.listen(name, async () => "silence");
    void host.boot();
    await world.run(10_000);
    assert.ok(lastCommitOf(host) < goal, "it waits for the responses");
    await world.run(50_000);
    assert.ok(lastCommitOf(host) >= goal, world.describe());
    assert.deepEqual(world.failed, []);
  });

test("a host that cannot remove its old batches keeps running", async (t) => {
  const world = new EpochWorld(1, { consensus: "pbft" });
  for (const host of world.hosts) host.history = "epoch";
  const forget = t.mock.method(HostStore.prototype, "forget", () =>
    Promise.reject(new Error("EIO")),
  );
  await world.boot();
  await world.run(2000);
  world.change({ kind: "end-epoch" });
  await requireStep(world, ["I23", "no history is dropped"], () => forget.mock.callCount() >= 4);
  await probeOrder(world);
  assert.deepEqual(world.failed, []);
  assert.equal(world.writers.length, 4);
});
