// Takes walks in simulated time, as a process of its own, and prints a line of JSON for each.
// main.js [--past] [--steps K] [--first S] [--every E] [--count N] [--shorten] [NUMBER…]
// A number is a seed, or with --past the place of a walk that once failed. Without any, they run from --first on.
import "./install.ts";
import { parseArgs } from "node:util";
import { allCommands } from "../../src/cli/command-table.ts";
import { past } from "../walk/past.ts";
import { report, type Walk, type WalkFailure, walkOf } from "../walk/walk.ts";
import type { Outcome } from "../walk/walks.ts";
import { eventsSoFar, trueMs } from "./events.ts";
import { simulated } from "./ground.ts";

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    past: { type: "boolean", default: false },
    shorten: { type: "boolean", default: false },
    steps: { type: "string", default: "40" },
    first: { type: "string", default: "1" },
    every: { type: "string", default: "1" },
    count: { type: "string", default: "Infinity" },
  },
});

function* chosen(): Generator<readonly [number, Walk]> {
  const [first, every, count] = [Number(values.first), Number(values.every), Number(values.count)];
  for (let i = 0; i < (positionals.length || count); i++) {
    const number = Number(positionals[i] ?? first + i * every);
    const walk = values.past ? past[number - 1] : walkOf(number, Number(values.steps));
    if (walk === undefined) return;
    yield [number, walk];
  }
}

// Loading a module takes real time, in which the simulated one would go on.
await Promise.all([
  ...allCommands.map(({ load }) => load()),
  import("../../src/app/shared/import/index.ts"),
  import("tar/parse"),
  import("yauzl"),
  import("../../src/app/client/update/repository-check.ts"),
  import("../../src/cli/lib/failure.ts"),
  import("../../src/app/client/changes/own-signatures.ts"),
  import("../../src/app/client/changes/linked-signatures.ts"),
  import("../../src/cli/trees/signing-obstacles.ts"),
  import("../../testing/faults/index.ts"),
]);

for (const [number, walk] of chosen()) {
  const which = values.past ? "--past" : `--steps=${values.steps}`;
  const repeat = `npm run build && node dist/test/machine/main.js ${which} ${number}`;
  let pairs: readonly string[] = [];
  const onPairs = (met: readonly string[]): void => {
    pairs = met;
  };
  const tell = (said: string | undefined, isShortening = false): void => {
    const outcome: Outcome = {
      says: walk.says,
      repeat,
      report: said,
      isShortening,
      pairs: isShortening ? [] : pairs,
      simulatedMs: trueMs(),
      events: eventsSoFar(),
    };
    process.stdout.write(`${JSON.stringify(outcome)}\n`);
  };
  const onShortening = ({ at, why }: WalkFailure): void =>
    tell(`${walk.says}: step ${at + 1} fails: ${why.message}`, true);
  tell(
    await report(walk, { ground: simulated, onPairs, ...(values.shorten ? { onShortening } : {}) }),
  );
}
process.exit(0);
