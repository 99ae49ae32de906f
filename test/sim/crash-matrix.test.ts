// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import { campaign, commandOf, diskFaults, faultKinds, type Job } from "../../sim/index.ts";
import { isLong } from "../support/scope.ts";

/** Steps of the first start and the first rounds (all of them in a long run), and some much later. */
const every = (last: number): number[] =>
  Array.from({ length: last }, (_, i) => i + 1).filter(
    (step) => isLong || step < 5 || step % 7 === 0,
  );

const rows = [
  { host: "w0", description: "a writer", steps: [...every(20), 55, 120] },
  { host: "r0", description: "a reader", steps: [...every(10), 20] },
];

/**
 * A misdirected write may destroy the disk's content. Simulated seeds cover it, with an operator who replaces the disk.
 */
const faults = diskFaults.filter((what) => what !== "misdirected");

for (const { host, description, steps } of rows) {
  test(`${steps.length} faulty durable steps of ${description} lose nothing acknowledged`, async (t) => {
    const jobs = faults.flatMap((what, i) =>
      // In a short run, each step meets every other fault.
      steps
        .filter((_, k) => isLong || (i + k) % 2 === 0)
        .map((step): Job => {
          const fault = { host, step, what };
          const options = { n: 4, cheats: 0, readers: 1, off: faultKinds, stormMs: 5000, fault };
          return { seed: step, options };
        }),
    );
    const result = await campaign({ jobs: jobs.values() });
    const reports = result.failures.map(
      ({ seed, options, failure }) => `${failure}\nrepeat it with: ${commandOf({ seed }, options)}`,
    );
    assert.deepEqual(reports, []);
    assert.equal(result.seeds, jobs.length);
    const struck = result.reached.get("the planned fault") ?? 0;
    t.diagnostic(`the fault struck in ${struck} of ${jobs.length} runs`);
    assert.ok(struck > 0.8 * jobs.length, "most planned faults must strike");
  });
}
