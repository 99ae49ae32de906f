// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  algorithms,
  formatGenesis,
  parseGenesis,
  parseHostGenesis,
} from "../../../src/app/shared/genesis/index.ts";
import { type Genesis, networkOf } from "../../../src/core/committee/index.ts";
import { dagConfigOf } from "../../../src/core/dag/index.ts";
import { sequencer } from "../../support/consensus/sequencer.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";

const { genesis, group } = castOf().network;
const codeOf = (change: Partial<Genesis>): string => {
  const made = networkOf({ ...genesis, ...change }, algorithms);
  return made.ok ? "a network" : made.error.code;
};
const dagWith = (parameters: unknown): string =>
  codeOf({ consensus: { algorithm: "dag", parameters } });

test("an inconsistent genesis is refused with the code of the reason", () => {
  assert.equal(codeOf({}), "a network");
  assert.equal(codeOf({ faults: { n: 5, f: 1, c: 0, k: 0 } }), "GENESIS_COUNT");
  assert.equal(codeOf({ faults: { n: 4, f: 2, c: 0, k: 0 } }), "RULE_BUDGET");
  assert.equal(codeOf({ administrators: [] }), "a network", "nobody has to be able to change it");
  assert.equal(codeOf({ name: "" }), "GENESIS_KEYS");
});

test("the algorithm that a genesis names checks its own parameters", () => {
  const unknown = codeOf({ consensus: { algorithm: "guessing", parameters: {} } });
  assert.equal(unknown, "GENESIS_CONSENSUS");
  for (const parameters of [
    undefined,
    null,
    "three",
    {},
    { rule: "four", leadersPerRound: 1 },
    { rule: "three", leadersPerRound: 1.5 },
    { rule: "three", leadersPerRound: "1" },
    { rule: "three", leadersPerRound: 1, colour: "red" },
  ])
    assert.equal(dagWith(parameters), "GENESIS_CONSENSUS", JSON.stringify(parameters));
  for (const leadersPerRound of [0, 5])
    assert.equal(dagWith({ rule: "three", leadersPerRound }), "GENESIS_LEADERS");
  assert.equal(dagWith({ rule: "two", leadersPerRound: 1 }), "RULE_BUDGET");
});

test("a genesis with a duplicate key is refused", () => {
  const [first, second, ...others] = genesis.writers;
  assert.ok(first !== undefined && second !== undefined);
  for (const role of ["nodeKey", "blockKey", "cosignKey"] as const) {
    const twin: Genesis["writers"][number] = { ...second, [role]: first[role] };
    assert.equal(codeOf({ writers: [first, twin, ...others] }), "GENESIS_KEYS", role);
  }
  const both = { ...first, cosignKey: first.blockKey };
  assert.equal(
    codeOf({ writers: [both, second, ...others] }),
    "GENESIS_KEYS",
    "a key has one role",
  );
});

test("another algorithm or other parameters make another network", () => {
  const groups = new Set([group]);
  for (const consensus of [
    { algorithm: "sequencer", parameters: {} },
    { algorithm: "dag", parameters: { rule: "three", leadersPerRound: 2 } },
    { algorithm: "dag", parameters: { rule: "dual", leadersPerRound: 1 } },
  ]) {
    const made = networkOf({ ...genesis, consensus }, [...algorithms, sequencer]);
    assert.ok(made.ok);
    groups.add(made.value.group);
  }
  assert.equal(groups.size, 4);
});

test("a genesis file of version 1 still describes the same network", () => {
  const { faults: budget, consensus, ...others } = genesis;
  const { rule: name, leadersPerRound } = consensus.parameters as Record<string, unknown>;
  const old = JSON.stringify({ version: 1, ...others, rule: { name, budget }, leadersPerRound });
  const before = parseGenesis(old, "old.json");
  const now = parseGenesis(formatGenesis(genesis), "new.json");
  assert.equal(before.group, group);
  assert.equal(now.group, group);
  assert.deepEqual(dagConfigOf(before), dagConfigOf(now));
  assert.match(formatGenesis(genesis), /"version": 2/);
  for (const text of [old.replace('"version":1', '"version":2'), old.replace("1,", "3,"), "{}"])
    assert.throws(() => parseGenesis(text, "bent.json"), /bent\.json/);
});

test("a network of the dag still tells its commit rule and leaders per round", () => {
  const network = parseGenesis(formatGenesis(genesis), "genesis.json");
  const { rule, leadersPerRound } = network;
  assert.deepEqual([rule.name, rule.n, rule.f, rule.parentQuorum], ["three", 4, 1, network.quorum]);
  assert.deepEqual({ rule: rule.name, leadersPerRound }, genesis.consensus.parameters);
  const { consensus: _, faults, ...others } = genesis;
  assert.deepEqual(network.genesis.rule, { name: "three", budget: faults });
  const before = { ...others, rule: network.genesis.rule, leadersPerRound };
  assert.match(formatGenesis(before), /"version": 1/);
  assert.equal(parseGenesis(formatGenesis(before), "old.json").group, network.group);
  const written: unknown = JSON.parse(formatGenesis(network.genesis));
  assert.deepEqual(written, { version: 2, ...genesis }, "the file has no second account of them");
});

test("a program that reads the commit rule of a pbft network gets one with the same quorum", () => {
  const consensus = { algorithm: "pbft", parameters: {} };
  const network = parseGenesis(formatGenesis({ ...genesis, consensus }), "genesis.json");
  assert.deepEqual([network.rule.parentQuorum, network.leadersPerRound], [network.quorum, 1]);
  assert.deepEqual(network.genesis.rule, { name: "three", budget: genesis.faults });
});

test("a client accepts an algorithm of a later release, and a host refuses it", () => {
  const consensus = { algorithm: "later", parameters: { any: 1 } };
  const text = formatGenesis({ ...genesis, consensus });
  const network = parseGenesis(text, "genesis.json");
  assert.equal(network.quorum, genesis.faults.n - genesis.faults.f);
  assert.throws(() => network.consensus.genesisDigest, { code: "UPGRADE_REQUIRED" });
  assert.throws(() => parseHostGenesis(text, "genesis.json"), { code: "GENESIS_CONSENSUS" });
  const unsafe = formatGenesis({ ...genesis, consensus, faults: { ...genesis.faults, c: 2 } });
  assert.throws(() => parseGenesis(unsafe, "genesis.json"), { code: "GENESIS_CONSENSUS" });
});
