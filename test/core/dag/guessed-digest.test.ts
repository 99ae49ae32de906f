// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { segmentOf } from "../../../src/core/consensus/index.ts";
import type { DagMachine } from "../../../src/core/dag/machine.ts";
import {
  authorsOf,
  configOf,
  forge,
  fullRounds,
  machineOf,
  ownFirst,
  pushed,
  released,
} from "../../support/consensus/dag-forge.ts";
import { ruleOf } from "../../support/consensus/dag-world.ts";

test("a block that references an own block before it is signed does not wait forever", () => {
  const config = configOf(ruleOf("three", 4, 1), { leadersPerRound: 1 });
  const [first = []] = fullRounds(config, 1);
  const others = first.filter(({ ref }) => ref.author !== 1);
  const propose = (machine: DagMachine) => {
    const segment = segmentOf(0, [Buffer.from("x")]);
    machine.step({ type: "submit", ticket: 1, segment }, 1000);
    return released(machine.step({ type: "reachable", authors: authorsOf([0, 2, 3]) }, 1000));
  };
  const [twin, machine] = [machineOf(config, 1), machineOf(config, 1)];
  for (const one of [twin, machine]) for (const block of others) one.step(pushed(block), 1000);
  const [guessed] = propose(twin);
  assert.equal(guessed?.ref.round, 2);

  const below = others.map(({ ref }) => ref);
  const second = below.map(({ author }) =>
    forge(config, { author, round: 2, parents: ownFirst(below, author) }),
  );
  const parents = ownFirst([...second.map(({ ref }) => ref), guessed.ref], 3);
  const early = forge(config, { author: 3, round: 3, parents });
  machine.step(pushed(early), 1000);
  assert.deepEqual(
    propose(machine).map(({ ref }) => ref),
    [guessed.ref],
  );
  for (const block of second) machine.step(pushed(block), 1000);
  assert.ok(machine.block(early.ref) !== undefined, "it has all its parents");
});
