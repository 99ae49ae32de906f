// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { DagWorld, ruleOf } from "../../support/consensus/dag-world.ts";

const pauseMs = 900_000;

/** How much earlier than its submission a message is dated, if its writer acts as if the network had not paused. */
function backdatedMs(faulty: number, options: ConstructorParameters<typeof DagWorld>[0]): number {
  const world = new DagWorld(options);
  world.submit(0, ["before"]);
  world.run(world.now + 10_000);
  world.now += pauseMs;
  world.clockLags.set(faulty, pauseMs - 20_000);
  const submittedMs = world.now;
  world.submit(faulty, ["after"]);
  world.run(world.now + 10_000);
  const honest = (faulty + 1) % options.rule.n;
  assert.deepEqual(world.messages(honest), ["before", "after"]);
  const batch = world.hosts[honest]?.batches.findLast(({ payloads }) => payloads.length > 0);
  return submittedMs - (batch?.tsMs ?? 0);
}

for (const rule of [ruleOf("three", 4, 1), ruleOf("two", 6, 1)])
  test(`no writer can date a message before a pause, under the rule ${rule.name}`, () => {
    const worst = (hasAbstentions: boolean): number =>
      Math.max(
        ...Array.from({ length: 3 * rule.n }, (_, seed) =>
          backdatedMs(seed % rule.n, { rule, seed, hasAbstentions }),
        ),
      );
    assert.ok(worst(false) > pauseMs / 2, "without abstentions it can");
    assert.ok(worst(true) <= 1);
  });

test("a writer that always abstains cannot keep a distant one from voting in time", () => {
  const rule = ruleOf("three", 4, 1);
  const world = new DagWorld({
    rule,
    seed: 1,
    delayMs: 2,
    hasAbstentions: true,
    statesOwnClock: 1,
  });
  world.clockLags.set(1, 1);
  world.distances.set(3, 600);
  const texts = Array.from({ length: 3 }, (_, i) => `${i}`);
  for (const text of texts) {
    world.submit(0, [text]);
    world.run(world.now + 20_000);
  }
  assert.deepEqual(world.messages(0), texts);
});

test("few rounds pass while one writer abstains and another is down, and ordering resumes at once", () => {
  const rule = ruleOf("three", 4, 1);
  const world = new DagWorld({
    rule,
    seed: 1,
    delayMs: 20,
    hasAbstentions: true,
    statesOwnClock: 1,
  });
  world.clockLags.set(1, 1);
  world.kill(3);
  world.submit(0, ["waits"]);
  for (let ms = 0; ms < 20_000; ms += 40) {
    world.submit(1, [`${ms}`]);
    world.run(ms + 40);
  }
  const { round = 0, decidedRound = 0 } = world.hosts[0]?.machine ?? {};
  assert.ok(round - decidedRound > 40 && round - decidedRound < 100, `${round} ${decidedRound}`);
  world.restart(3);
  world.distances.set(1, 600_000);
  world.run(world.now + 10_000);
  assert.ok(world.messages(0).includes("waits"));
});
