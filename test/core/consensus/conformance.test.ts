import { dag } from "../../../src/core/dag/index.ts";
import { conformance } from "../../../testing/conformance/index.ts";
import { sequencer } from "../../support/consensus/sequencer.ts";
import { isQuick } from "../../support/scope.ts";

const four = { n: 4, f: 1, c: 0, k: 0 };

for (const [rule, faults] of [
  ["three", four],
  ...(isQuick
    ? []
    : ([
        ["two", { ...four, n: 6 }],
        ["dual", { ...four, n: 7, c: 1, k: 1 }],
      ] as const)),
] as const) {
  const parameters = { rule, leadersPerRound: 2 };
  conformance({ algorithm: dag, parameters, faults }, { isCrashSafe: true });
}
conformance({ algorithm: sequencer, parameters: {}, faults: four }, { isCrashSafe: false });
