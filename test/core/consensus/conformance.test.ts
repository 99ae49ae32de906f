// Tier: quick
import { describe } from "node:test";
import { dag } from "../../../src/core/dag/index.ts";
import { conformance } from "../../../testing/conformance/index.ts";
import { sequencer } from "../../support/consensus/sequencer.ts";
import { isQuick, tier } from "../../support/scope.ts";

const four = { n: 4, f: 1, c: 0, k: 0 };

for (const [rule, faults] of [
  ["three", four],
  ["two", { ...four, n: 6 }],
  ["dual", { ...four, n: 7, c: 1, k: 1 }],
] as const) {
  const candidate = { algorithm: dag, parameters: { rule, leadersPerRound: 2 }, faults };
  const isDefault = rule === "three";
  // Crashes and lossy links take most of the time.
  describe(`the commit rule ${rule}`, isDefault ? {} : tier("ci"), () => {
    conformance(candidate, { isCrashSafe: isDefault && !isQuick });
  });
  if (!isDefault)
    describe(`the commit rule ${rule}, with crashes`, tier("long"), () => {
      conformance(candidate, { isCrashSafe: true });
    });
}

describe("a minimal algorithm", tier("ci"), () => {
  conformance({ algorithm: sequencer, parameters: {}, faults: four }, { isCrashSafe: false });
});
