// Tier: ci
// Plants faults in the code under simulation, and requires the check that is meant for each to fail the seed.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { committeeChecks, epochChecks, registerChecks } from "../../sim/index.ts";
import { messageKinds } from "../../src/core/mirror/index.ts";
import { tier } from "../support/scope.ts";
import { committeeFaults, epochFaults } from "./faults/faults.ts";
import { inputs, withFault, writers } from "./faults/plant.ts";
import { registerFaults } from "./faults/register-faults.ts";
import { committeeSeeds, epochSeeds, registerSeeds } from "./faults/worlds.ts";

const seeds = { ...committeeSeeds, ...epochSeeds, ...registerSeeds };

test("the manual lists exactly the checks of each kind of world", () => {
  const page = readFileSync(
    new URL("../../../docs/internals/invariants.md", import.meta.url),
    "utf8",
  );
  const rows = [...page.matchAll(/^\| `([\w-]+)` \| ([a-z, ]+) \|/gm)];
  const listedFor = (kind: string) =>
    rows.flatMap(([, check, worlds]) => (worlds?.includes(kind) ? check : [])).sort();
  assert.deepEqual(listedFor("committee"), committeeChecks.toSorted());
  assert.deepEqual(listedFor("epochs"), epochChecks.toSorted());
  assert.deepEqual(listedFor("registers"), registerChecks.toSorted());
});

test("checks use the product only to decode, and for constants", () => {
  const neutral =
    /^(type .*|(.* as )?((read|decode)\w*|is\w+Message)|\w+(Of|Bytes|Digest|FromWire|Endpoint|Shape)|bytesToSign|limits|messageKinds|sha256|assert|defined|Prng|StorageError)$/;
  for (const file of [
    ...["invariant-checker", "signing-checker", "signed-statements", "signers"].map(
      (name) => `consensus/${name}`,
    ),
    ...["consensus/accepted-requests", "consensus/liveness", "consensus/run"],
    ...["epochs/epoch-ledger", "epochs/epoch-probe", "epochs/epoch-return"],
    ...["kernel/usage", "kernel/state-comparison", "kernel/linearizable"],
  ]) {
    const text = readFileSync(new URL(`../../../sim/${file}.ts`, import.meta.url), "utf8");
    for (const [, names = ""] of text.matchAll(/^import \{([^}]*)\} from "[./]*\/src\//gm))
      for (const name of names
        .split(",")
        .map((one) => one.trim())
        .filter(Boolean))
        assert.match(name, neutral, file);
  }
});

for (const [name, run] of Object.entries(seeds).filter(([name]) => name !== "fork bomb"))
  test(`the seed "${name}" passes without a fault`, tier("long"), async () => {
    assert.equal(await run(), undefined);
  });

for (const [kind, table, usual] of [
  ["committee", committeeFaults, "calm"],
  ["epochs", epochFaults, "absence"],
  ["registers", registerFaults, "registers"],
] as const)
  for (const [row, [check, faults]] of Object.entries(table).entries())
    for (const [i, [says, plant, { [kind]: name = usual } = {}]] of faults.entries())
      test(
        `${check} fails the seed "${name}" if ${says}`,
        tier(i === 0 && row % 3 === 0 ? "ci" : "long"),
        async () => {
          const failure = await withFault(plant, seeds[name]);
          assert.equal(failure?.split(" ")[0], check, failure);
        },
      );

// A wait that ends without a verdict hides a halt, so the halt begins in every phase, up to the very last message.
for (const name of ["bulky", "absence"] as const)
  test(`the seed "${name}" fails whenever its network stops ordering`, tier("long"), async () => {
    let count = 0;
    const haltingAt = (first: number): Promise<string | undefined> => {
      count = 0;
      const plant = inputs(writers, (input) =>
        input.type === "submit" &&
        input.segment.kind === messageKinds.application &&
        ++count >= first
          ? { type: "tick" }
          : input,
      );
      return withFault(plant, seeds[name]);
    };
    assert.equal(await haltingAt(Infinity), undefined);
    const [total, steps] = [count, 24];
    for (let step = 1; step <= steps; step++) {
      const first = Math.ceil((total * step) / steps);
      assert.notEqual(await haltingAt(first), undefined, `from message ${first} of ${total}`);
    }
  });
