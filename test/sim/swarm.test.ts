// Tier: ci
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Swarm, type SwarmOptions } from "../../sim/index.ts";
import { draws } from "../support/scope.ts";

/** Length of a round in these tests, milliseconds. Hosts gossip every other round. */
const roundMs = 5000;
const many = draws(60, 200, 1000);

async function startSwarm(options: Omit<SwarmOptions, "seed">): Promise<Swarm> {
  const swarm = new Swarm({ seed: 7, ...options });
  swarm.start(20_000);
  await swarm.run(60_000);
  swarm.publish();
  await swarm.run(20_000);
  return swarm;
}

/** Publishes a commit. Returns the number of rounds until all honest readers have it. */
async function roundsOf(swarm: Swarm): Promise<number> {
  const commit = swarm.publish();
  for (let rounds = 1; rounds <= 60; rounds++) {
    await swarm.run(roundMs);
    if (swarm.spread(commit).missing === 0) return rounds;
  }
  return assert.fail(`${swarm.spread(commit).missing} readers lack the commit`);
}

describe("updates among many readers", () => {
  test("reach all within one round, at nearly constant load of the writers", async () => {
    const sent: number[] = [];
    for (const readers of [50, many]) {
      const swarm = await startSwarm({ readers });
      const writers = swarm.hosts.filter(({ kind }) => kind === "writer");
      const messages = (): number => writers.reduce((sum, host) => sum + host.sent.messages, 0);
      const before = messages();
      for (let i = 0; i < 5; i++) assert.equal(await roundsOf(swarm), 1);
      sent.push(messages() - before);
    }
    const [few = 0, more = 0] = sent;
    // Four times the readers cause up to 1.7 times the load, and twenty times up to 2.9 times.
    const most = few * draws(1.3, 1.69, 3);
    assert.ok(more < most, `${few} messages for 50 readers, ${more} for ${many}`);
  });

  test("reach all in O(log n) rounds despite 20 % loss and 10 % bad readers", async () => {
    const swarm = await startSwarm({
      readers: many,
      loss: 0.2,
      kinds: { mute: 0.03, boaster: 0.03, idle: 0.04 },
    });
    const most = Math.log2(many) + 8;
    for (let i = 0; i < 4; i++) {
      const rounds = await roundsOf(swarm);
      assert.ok(rounds <= most, `${rounds} rounds`);
    }
  });

  test("reach every honest reader although 30 % of the readers withhold them", async () => {
    const swarm = await startSwarm({ readers: many, kinds: { sybil: 0.3 } });
    // A reader with only such neighbours notices that it receives nothing from the writers, and polls one of them.
    for (let i = 0; i < 3; i++) assert.ok((await roundsOf(swarm)) <= 45);
  });

  test("reach partitioned readers within a minute after the partition heals", async () => {
    const swarm = await startSwarm({ readers: many });
    const cutOff = new Set(swarm.honest.filter((_, i) => i % 2 === 0));
    swarm.canReach = (from, to) => cutOff.has(from) === cutOff.has(to);
    swarm.publish();
    await swarm.run(120_000);
    swarm.canReach = () => true;
    const rounds = await roundsOf(swarm);
    assert.ok(rounds * roundMs <= 60_000, `${rounds} rounds`);
  });

  test("reach all while 10 % of the readers are replaced every minute", async () => {
    const swarm = await startSwarm({ readers: many });
    for (let minute = 0; minute < 3; minute++) {
      const leaving = swarm.honest.slice(0, many / 10);
      for (const host of leaving) host.stop();
      const rounds = await roundsOf(swarm);
      assert.ok(rounds <= 8, `${rounds} rounds`);
      for (const host of leaving) host.start();
      await swarm.run(60_000 - rounds * roundMs);
    }
  });
});
