// Tier: quick
import { describe } from "node:test";
import { collector } from "../../../src/core/pipelined-pbft/index.ts";
import { conformance } from "../../../testing/conformance/index.ts";
import { pipelinedPbft as pbft } from "../../support/consensus/pipelined.ts";
import { isLong, isQuick } from "../../support/scope.ts";

// Usual sizes of committees. The large ones take long.
for (const n of isLong ? [1, 4, 5, 7, 10, 13] : isQuick ? [4] : [1, 4])
  describe(`a committee of ${n}`, () => {
    const faults = { n, f: Math.floor((n - 1) / 3), c: 0, k: 0 };
    // Crashes and lossy links take most of the time.
    const isCrashSafe = n > 1 && !isQuick;
    for (const algorithm of [pbft, collector])
      conformance({ algorithm, parameters: {}, faults }, { isCrashSafe });
  });
