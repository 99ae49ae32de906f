// Random walks over all operations that users perform on a network, in simulated time:
// npm run walk [-- --seed S] [--seeds N] [--steps K] [--minutes M] [--real]
// A failing walk is printed as commands; in simulated time it is shrunk first. --minutes runs for that long. --real
// uses real processes, sockets and time.
import { availableParallelism } from "node:os";
import { parseArgs } from "node:util";
import { features, pairsOf } from "../dist/test/walk/pool.js";
import { real } from "../dist/test/walk/real.js";
import { report, walkOf } from "../dist/test/walk/walk.js";
import { walks } from "../dist/test/walk/walks.js";

const { values } = parseArgs({
  options: {
    seed: { type: "string", default: "1" },
    seeds: { type: "string", default: "1" },
    steps: { type: "string", default: "40" },
    minutes: { type: "string", default: "0" },
    real: { type: "boolean", default: false },
  },
});
const numbers = [values.seed, values.seeds, values.steps, values.minutes].map(Number);
const [first, count, steps, minutes] = numbers;
if (!numbers.every((value, i) => Number.isSafeInteger(value) && value >= (i === 3 ? 0 : 1))) {
  console.error("smalti: --seed, --seeds, --steps and --minutes take positive integers");
  process.exit(2);
}
if (values.real && minutes > 0) {
  console.error(
    "smalti: --minutes is for simulated time; with --real, set the number of walks with --seeds N",
  );
  process.exit(2);
}

async function* onThisMachine() {
  for (let seed = first; seed < first + count; seed++) {
    const pairs = [];
    const options = { ground: real, onPairs: (met) => pairs.push(...met) };
    yield { says: `seed ${seed}`, report: await report(walkOf(seed, steps), options), pairs };
  }
}

/**
 * Seeds per process of a campaign. The memory that Node retains of finished networks is released when the process
 * exits.
 */
const perProcess = 20;

let next = first;

/** Runs seeds in one process after another, until none are left. Each processor has one such lane. */
async function* lane() {
  const last = minutes > 0 ? Number.POSITIVE_INFINITY : first + count;
  while (next < last) {
    const share = Math.min(perProcess, Math.ceil((last - next) / (2 * availableParallelism())));
    const args = ["--shorten", `--steps=${steps}`, `--first=${next}`, `--count=${share}`];
    next += share;
    yield* walks([args]);
  }
}

const startedMs = performance.now();
const total = { held: 0, simulatedMs: 0 };
/** A walk counts as failed before it is shrunk, since the time may run out meanwhile. */
const failed = new Set();
/** Pair of features → the number of walks in which they met on one tree. */
const meetings = new Map(pairsOf(features).map((pair) => [pair, 0]));

function printMeetings() {
  const rarest = [...meetings].sort(([, a], [, b]) => a - b);
  const missing = rarest.filter(([, met]) => met === 0).length;
  console.log(`${meetings.size - missing} of ${meetings.size} pairs of features met on one tree`);
  // A short run shows what met, and a long one what is missing.
  const isShort = missing > meetings.size / 2;
  const shown = isShort ? rarest.slice(missing) : rarest.slice(0, Math.max(missing, 10));
  console.log(
    `  ${isShort ? "met" : "rarest"}: ${shown.map(([pair, met]) => `${pair} (${met})`).join(", ")}`,
  );
}

const end = () => {
  printMeetings();
  const tookMin = (performance.now() - startedMs) / 60_000;
  const hours = (total.simulatedMs / 3_600_000).toFixed(2);
  console.log(
    `${total.held} walks held, ${failed.size} failed: ${hours} simulated hours in ${tookMin.toFixed(1)} minutes`,
  );
  process.exit(failed.size === 0 ? 0 : 1);
};
if (minutes > 0) setTimeout(end, minutes * 60_000);
async function follow(outcomes) {
  for await (const one of outcomes) {
    if (one.report === undefined) total.held++;
    else failed.add(one.says);
    for (const pair of one.pairs ?? []) meetings.set(pair, meetings.get(pair) + 1);
    total.simulatedMs += one.simulatedMs ?? 0;
    if (one.isShortening)
      console.log(`${one.report}\n  repeat: ${one.repeat}\n  looking for fewer steps…`);
    else if (one.report !== undefined || minutes === 0)
      console.log(one.report ?? `${one.says}: all ${steps} steps hold`);
    else if (total.held % 50 === 0) console.log(`${total.held} walks held so far`);
  }
}
const lanes = values.real
  ? [onThisMachine()]
  : Array.from({ length: availableParallelism() }, lane);
await Promise.all(lanes.map(follow));
end();
