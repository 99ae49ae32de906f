import { describe } from "node:test";
import { dag } from "../../../src/core/dag/index.ts";
import { conformance } from "../../../testing/conformance/index.ts";
import { sequencer } from "../../support/consensus/sequencer.ts";
import { isQuick, sampled, whenAll } from "../../support/scope.ts";

const four = { n: 4, f: 1, c: 0, k: 0 };

for (const [rule, faults] of [
  ["three", four],
  ["two", { ...four, n: 6 }],
  ["dual", { ...four, n: 7, c: 1, k: 1 }],
] as const)
  describe(`the commit rule ${rule}`, sampled(rule === "three"), () => {
    const parameters = { rule, leadersPerRound: 2 };
    // Crashes and lossy links take most of the time.
    conformance({ algorithm: dag, parameters, faults }, { isCrashSafe: !isQuick });
  });

describe("a minimal algorithm", whenAll, () => {
  conformance({ algorithm: sequencer, parameters: {}, faults: four }, { isCrashSafe: false });
});
