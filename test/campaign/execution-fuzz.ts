import { inspect, parseArgs } from "node:util";
import { expected, fuzzExecution, summary } from "../support/mirror/execution-fuzz/run.ts";

/**
 * Fuzzes execution and the judge with correctly signed messages:
 * npm run fuzz -- execution [--minutes 1] [--seed FIRST] [--seeds COUNT] [--steps 150]
 * It continues after a failure, and prints each with the command that repeats it.
 */
const { values } = parseArgs({
  options: {
    minutes: { type: "string", default: "1" },
    seed: { type: "string", default: String(Date.now() % 1_000_000_000) },
    seeds: { type: "string" },
    steps: { type: "string", default: "150" },
  },
});
const reportEveryMs = 300_000;
const first = Number(values.seed);
const endMs = performance.now() + Number(values.minutes) * 60_000;
const counts = new Map<string, number>();
let [seeds, failures, reportedMs] = [0, 0, performance.now()];
const report = (): void =>
  void process.stdout.write(
    `${seeds} seeds from ${first}, ${failures} failed: ${summary(counts)}\n`,
  );

while (values.seeds === undefined ? performance.now() < endMs : seeds < Number(values.seeds)) {
  try {
    fuzzExecution(first + seeds++, Number(values.steps), counts);
  } catch (error) {
    failures++;
    const { message, cause } = error as Error;
    process.stdout.write(`FAULT ${message}\n${inspect(cause).slice(0, 1500)}\n`);
  }
  if (performance.now() < reportedMs + reportEveryMs) continue;
  reportedMs = performance.now();
  report();
}
report();
// A few chosen seeds need not reach everything.
const missing = values.seeds === undefined ? expected.filter((what) => !counts.has(what)) : [];
if (missing.length > 0) process.stdout.write(`NEVER HAPPENED ${missing.join(", ")}\n`);
process.exitCode = failures + missing.length > 0 ? 1 : 0;
