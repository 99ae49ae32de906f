// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { interceptOutgoing } from "../../sim/adversaries/adversary.ts";
import { Clients, faultKinds, planOf, World } from "../../sim/index.ts";
import { Prng } from "../../src/core/base/index.ts";

test("a backup to which the collector sends nothing accepts what the others accept", async () => {
  const plan = planOf(1, { n: 4, consensus: "collector", off: faultKinds, readers: 0 });
  const conditions = { ...plan.conditions, delayMs: 5 };
  const world = new World({ ...plan, conditions, corrupt: new Map(), liars: new Map(), syncMs: 1 });
  world.links.conditions = conditions;
  await world.start();
  const { scheduler, writers } = world;
  new Clients(world, new Prng(1)).start(500, 40_000);
  await scheduler.run(scheduler.nowMs + 3000, () => true);
  interceptOutgoing(writers[0] ?? assert.fail(), (frame, peer) => (peer === 1 ? [] : [{ frame }]));
  await scheduler.run(scheduler.nowMs + 30_000, () => true);
  const [, isolated = 0, other = 0] = writers.map(({ machine }) => machine?.vitals.lastCommit);
  assert.ok(other > 30 && isolated > other - 10, `${isolated} of ${other} batches`);
  assert.equal(world.check.failure, undefined);
});
