// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import { interceptOutgoing, ownBlock } from "../../../sim/adversaries/adversary.ts";
import { Clients, faultKinds, planOf, World } from "../../../sim/index.ts";
import { Author, Prng } from "../../../src/core/base/index.ts";
import { segmentOf } from "../../../src/core/consensus/index.ts";
import { genesisRef, type VerifiedBlock } from "../../../src/core/dag/index.ts";
import {
  authorsOf,
  configOf,
  forge,
  machineOf,
  ownFirst,
  pushed,
  released,
} from "../../support/consensus/dag-forge.ts";
import { ruleOf } from "../../support/consensus/dag-world.ts";

/** The rounds in which writer 0 makes blocks, after the others have finished three rounds without it. */
function roundsMadeOf(n: number, f: number): readonly number[] {
  const config = configOf(ruleOf("three", n, f));
  const machine = machineOf(config, 0);
  const others = config.keys.map((_, i) => i).slice(1);
  let below = others.map((author) => genesisRef(config, Author(author)));
  for (let round = 1; round <= 3; round++) {
    // Of ten, half do not vote for the first leader of a round, so it is neither committed nor skipped.
    const leader = (round - 1) % n;
    const made = others.map((author): VerifiedBlock => {
      const isVoting = author <= n / 2 || author === leader || f === 1;
      const chosen = below.filter((ref) => isVoting || ref.author !== leader);
      return forge(config, { author, round, parents: ownFirst(chosen, author), texts: ["x"] });
    });
    for (const block of made) machine.step(pushed(block), 10 * round);
    below = made.map(({ ref }) => ref);
  }
  const blocks = released(
    machine.step({ type: "reachable", authors: authorsOf(others) }, 10_000),
  ).concat(
    released(
      machine.step(
        { type: "submit", ticket: 1, segment: segmentOf(0, [Buffer.from("m")]) },
        10_001,
      ),
    ),
  );
  return blocks.map(({ ref }) => ref.round);
}

test("where three may cheat, a late writer makes the blocks of the rounds that it missed [QXS]", () => {
  assert.deepEqual(roundsMadeOf(10, 3), [3, 4], "all rounds below the first are decided");
  assert.deepEqual(roundsMadeOf(4, 1), [4]);
});

test("ten writers order, although three cheaters shun leaders and honest ones learn rounds late", async () => {
  const plan = planOf(7, { n: 10, adversary: "shunner", off: faultKinds, readers: 0 });
  const conditions = { ...plan.conditions, delayMs: 1 };
  const corrupt = new Map([7, 8, 9].map((author) => [author, "shunner" as const]));
  const still = { liars: new Map(), isByzantineOnly: false, syncMs: 1 };
  const world = new World({ ...plan, corrupt, conditions, ...still });
  world.links.conditions = conditions;
  // The cheaters are fast. In each round, two honest writers hear from the honest ones when the next round begins.
  for (const writer of world.writers.slice(0, 7))
    interceptOutgoing(writer, (frame, peer) => {
      const round = ownBlock(writer, frame)?.ref.round ?? 0;
      const isLate = round > 0 && [round % 7, (round + 2) % 7].includes(peer);
      return [{ frame, extraMs: peer >= 7 ? 0 : isLate ? 70 : 10 }];
    });
  const clients = new Clients(world, new Prng(7));
  await world.start();
  clients.start(120, 600_000);
  await world.scheduler.run(6000, () => world.check.failure === undefined);
  assert.equal(world.check.failure, undefined);
  const [first] = world.writers;
  const { round = 0, lastCommit = 0 } = first?.machine?.vitals ?? {};
  assert.ok(world.check.messages.length > 15, `${world.check.messages.length} messages`);
  assert.ok(lastCommit > 2.8 * round, `${lastCommit} of ${3 * round} leaders are committed`);
});
