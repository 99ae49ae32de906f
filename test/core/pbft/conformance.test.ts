// Tier: ci
import { describe } from "node:test";
import { pbft as algorithm } from "../../../src/core/pbft/index.ts";
import { conformance } from "../../../testing/conformance/index.ts";
import { tierFor } from "../../support/scope.ts";

for (const [n, f] of [
  [4, 1],
  [7, 2],
  [3, 0],
] as const)
  describe(`${n} writers`, tierFor(n), () => {
    conformance(
      { algorithm, parameters: {}, protocol: 6, faults: { n, f, c: 0, k: 0 } },
      { isCrashSafe: true },
    );
  });
