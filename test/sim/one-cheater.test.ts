// Tier: ci
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { ScriptedWriter } from "../../sim/adversaries/scripted-writer.ts";
import {
  type AdversaryName,
  Clients,
  faultKinds,
  Liveness,
  planOf,
  World,
} from "../../sim/index.ts";
import { limits, Prng, protocolVersions } from "../../src/core/base/index.ts";
import { isLong } from "../support/scope.ts";

/** Four writers, the last of which is Byzantine. The only other faults are those that the test causes. */
class Scenario {
  readonly world: World;
  readonly #clients: Clients;
  readonly liveness: Liveness;

  constructor(adversary: AdversaryName, seed: number) {
    const plan = planOf(seed, {
      n: 4,
      adversary,
      off: faultKinds,
      readers: 1,
      protocol: protocolVersions.newest,
    });
    const conditions = { ...plan.conditions, delayMs: 5 };
    const corrupt = new Map([[3, adversary]]);
    this.world = new World({
      ...plan,
      corrupt,
      conditions,
      liars: new Map(),
      isByzantineOnly: false,
      syncMs: 1,
    });
    this.world.links.conditions = conditions;
    this.#clients = new Clients(this.world, new Prng(seed));
    this.liveness = new Liveness(this.world);
  }

  async start(everyMs = 120): Promise<void> {
    await this.world.start();
    this.#clients.start(everyMs, 600_000);
  }

  async run(ms: number): Promise<void> {
    const { scheduler, check } = this.world;
    await scheduler.run(scheduler.nowMs + ms, () => {
      this.liveness.check();
      return check.failure === undefined;
    });
    assert.equal(check.failure, undefined);
  }

  /** Runs for `ms` milliseconds. Returns how many messages were ordered meanwhile. */
  async orderedIn(ms: number): Promise<number> {
    const before = this.world.check.messages.length;
    await this.run(ms);
    return this.world.check.messages.length - before;
  }

  stopAdversary(): void {
    const [byzantine] = this.world.writers.slice(3);
    byzantine?.crash("kill");
    if (byzantine !== undefined) byzantine.isRetired = true;
  }

  commitOf(i: number): number {
    return this.world.writers[i]?.machine?.vitals.lastCommit ?? 0;
  }
}

describe("a writer returns while another one withholds blocks", () => {
  for (const adversary of isLong ? (["abstainer", "divider"] as const) : (["divider"] as const))
    test(`${adversary}: it catches up, and ordering continues without the adversary`, async () => {
      const scenario = new Scenario(adversary, 11);
      await scenario.start();
      await scenario.run(2000);
      const [first] = scenario.world.writers;
      first?.crash("kill");
      await scenario.run(12_000);
      const behind = scenario.commitOf(1);
      assert.ok(behind > limits.commitLagMax, `only ${behind} commits meanwhile`);
      void first?.boot();
      await scenario.run(6000);
      assert.ok(
        scenario.commitOf(0) > behind,
        `it is at commit ${scenario.commitOf(0)} of ${scenario.commitOf(1)}`,
      );
      scenario.stopAdversary();
      await scenario.run(1000);
      assert.ok((await scenario.orderedIn(6000)) > 10, "three honest writers order too little");
    });
});

describe("honest writers keep ordering while one is Byzantine, and after it has left", () => {
  const all = ["abstainer", "sniper", "flooder", "divider", "hoarder", "filler"] as const;
  for (const adversary of isLong ? all : all.slice(0, 3))
    test(adversary, async () => {
      const scenario = new Scenario(adversary, 21);
      await scenario.start();
      await scenario.run(1500);
      assert.ok((await scenario.orderedIn(4000)) > 8, "they order too little while it attacks");
      scenario.stopAdversary();
      await scenario.run(1000);
      assert.ok((await scenario.orderedIn(3000)) > 5, "they order too little after it has left");
    });
});

test("a writer that skips rounds delays the order by less than a factor of three", async () => {
  const fast = new Scenario("abstainer", 41);
  const slow = new Scenario("truant", 41);
  for (const scenario of [fast, slow]) {
    await scenario.start();
    await scenario.run(3500);
  }
  const meanWaitMs = async (scenario: Scenario): Promise<number> => {
    const before = { ...scenario.liveness.ordered };
    await scenario.run(8000);
    const { count, sumMs } = scenario.liveness.ordered;
    return (sumMs - before.sumMs) / (count - before.count);
  };
  const [punctualMs, truantMs] = [await meanWaitMs(fast), await meanWaitMs(slow)];
  assert.ok(truantMs < 3 * punctualMs, `${truantMs} ms instead of ${punctualMs} ms`);
});

test("after a full restart, false progress claims delay the others only briefly", async () => {
  const scenario = new Scenario("boaster", 31);
  await scenario.start();
  await scenario.run(5000);
  const honest = scenario.world.writers.slice(0, 3);
  for (const writer of scenario.world.writers) writer.crash("kill");
  for (const writer of scenario.world.writers) void writer.boot();
  const { check, scheduler } = scenario.world;
  const before = check.messages.length;
  const fromMs = scheduler.nowMs;
  const isPaused = (): boolean => honest.some(({ machine }) => machine?.vitals.isPaused !== false);
  await scheduler.run(fromMs + 30_000, () => check.messages.length === before || isPaused());
  const tookMs = scheduler.nowMs - fromMs;
  assert.equal(check.failure, undefined);
  // Three requests of three seconds each, which it leaves unanswered.
  assert.ok(tookMs < 11_000, `nothing is ordered for ${Math.round(tookMs)} ms`);
});

test("false progress claims do not pause a writer that restarts in a busy network", async () => {
  const scenario = new Scenario("boaster", 31);
  await scenario.start();
  await scenario.run(3000);
  const [writer = assert.fail()] = scenario.world.writers;
  writer.crash("kill");
  void writer.boot();
  await scenario.run(1400);
  assert.equal(writer.machine?.vitals.isPaused, false);
});

for (const [outcome, everyNth, smallLimits] of [
  ["many commits at once", 3, { syncCommitsMax: 120 }],
  ["a commit that is cut short", 1, { commitBlocksMax: 20, syncBytesMax: 1 }],
] as const)
  test(`a writer that missed a long stall, which ends in ${outcome}, restarts and completes the quorum`, async (t) => {
    const usual = { ...limits };
    t.after(() => Object.assign(limits, usual));
    Object.assign(limits, smallLimits);
    const scenario = new Scenario("abstainer", 51);
    await scenario.start(2000);
    await scenario.run(3000);
    const { writers, scheduler, links } = scenario.world;
    const [late = assert.fail(), , , { scripted } = assert.fail()] = writers;
    assert.ok(scripted instanceof ScriptedWriter);
    late.crash("kill");
    scripted.abstainsIn = (round) => round % everyNth === 0;
    await scenario.run(10_000);
    const stalledAt = scenario.commitOf(1);
    await scenario.run(140_000);
    assert.equal(scenario.commitOf(1), stalledAt, "the order stalls");
    scripted.abstainsIn = () => false;
    await scenario.run(20_000);
    scenario.stopAdversary();
    void late.boot();
    // The commit that is cut short moves the horizon past all its blocks.
    const isMidway = (): boolean =>
      scenario.commitOf(0) > stalledAt &&
      (everyNth > 1 || late.machine?.vitals.own["graphBlocks"] === 0);
    await scheduler.run(scheduler.nowMs + 20_000, () => !isMidway());
    assert.ok(isMidway(), "it catches up");
    for (const { author } of writers.slice(1)) links.ban(late.id, author, 3000);
    await scenario.run(2900);
    late.crash("kill");
    void late.boot();
    await scenario.run(20_000);
    assert.ok((await scenario.orderedIn(20_000)) > 2, "three honest writers order too little");
  });
