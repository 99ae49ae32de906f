// Runs a long campaign of simulated seeds: npm run sim:campaign -- --hours H [--seed FIRST] [--seeds COUNT]
// --pbft runs only the default algorithm.
import { parseArgs } from "node:util";
import {
  campaign,
  commandOf,
  defaultSeedsFrom,
  neverReached,
  seedsFrom,
  shrink,
} from "../dist/sim/index.js";

const { values } = parseArgs({
  options: {
    hours: { type: "string", default: "1" },
    seed: { type: "string", default: String(Date.now() % 1_000_000_000) },
    seeds: { type: "string" },
    pbft: { type: "boolean", default: false },
  },
});
const [firstSeed, hours, count] = [values.seed, values.hours, values.seeds ?? 1].map(Number);
if (!([firstSeed, count].every(Number.isSafeInteger) && firstSeed >= 0 && count > 0 && hours > 0)) {
  console.error("smalti: --seed and --seeds take whole numbers, and --hours a positive number");
  process.exit(2);
}
console.log(`seeds from ${firstSeed} on, for ${hours} h`);
let reportedMs = performance.now();
const result = await campaign({
  jobs: (values.pbft ? defaultSeedsFrom : seedsFrom)(
    firstSeed,
    values.seeds === undefined ? undefined : count,
  ),
  forMs: hours * 3_600_000,
  onSeed: (seed, done) => {
    if (seed.failure !== undefined)
      console.log(
        `FAILED seed ${seed.seed}: ${seed.plan}\n  ${seed.failure}\n  repeat: ${commandOf(seed, seed.options)}`,
      );
    if (performance.now() - reportedMs < 30_000) return;
    reportedMs = performance.now();
    console.log(`${done} seeds`);
  },
});
const rows = (counts) =>
  [...counts]
    .sort(([, a], [, b]) => b - a)
    .map(([name, count]) => `  ${String(count).padStart(6)}  ${name}`)
    .join("\n");
console.log(
  `\nstates reached (seeds):\n${rows(result.reached)}\n\nmisbehaviour (seeds):\n${rows(result.misbehaviours)}`,
);
for (const failed of result.failures
  .filter(({ options }) => !options.epochs && !options.registers)
  .slice(0, 5)) {
  const smallest = await shrink(failed);
  console.log(
    smallest === undefined
      ? `\nseed ${failed.seed} passes when it runs again`
      : `\nsmallest form of seed ${failed.seed}: ${commandOf(failed, smallest.options)}\n  ${smallest.failure}`,
  );
}
const hoursText = (result.simulatedS / 3600).toFixed(2);
console.log(
  `\n${result.seeds} seeds, ${hoursText} simulated hours in ${(result.wallS / 60).toFixed(1)} min, ${result.failures.length} failed`,
);
const missed = values.pbft ? [] : neverReached(result.reached, result.seeds);
for (const state of missed) console.log(`too rare: ${state}`);
process.exit(result.failures.length + missed.length === 0 ? 0 : 1);
