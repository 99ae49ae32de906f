// Tier: quick
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import {
  adversaryNames,
  campaign,
  commandOf,
  type Job,
  neverReached,
  publisherAttacks,
  type SeedResult,
  seedsFrom,
} from "../../sim/index.ts";
import { isLong, tier } from "../support/scope.ts";

const corpus = JSON.parse(
  readFileSync(new URL("../../../sim/corpus.json", import.meta.url), "utf8"),
) as readonly (Job & { readonly was: string })[];

/**
 * Worlds of every kind, with every algorithm, that reach many states and kinds of misbehaviour for their running time.
 */
const sample: readonly Job[] = [
  { seed: 1001, options: { consensus: "collector" } },
  { seed: 1006, options: {} },
  { seed: 106, options: { epochs: true } },
  { seed: 1015, options: { registers: true } },
  { seed: 1046, options: { consensus: "pbft" } },
  { seed: 216, options: { stress: true } },
];
/** More such worlds, which the consecutive seeds below do not include. */
const further = [1024, 1028, 1047];

test(
  `${sample.length} seeds of every kind of world: the invariants hold`,
  tier("quick"),
  async () => {
    const { failures, seeds, misbehaviours } = await campaign({ jobs: sample.values() });
    assert.deepEqual(failures.map(reportOf), []);
    assert.equal(seeds, sample.length);
    assert.ok(misbehaviours.size > 15, `${misbehaviours.size} kinds of misbehaviour`);
  },
);

test(`${further.length} further seeds: the invariants hold`, tier("long"), async () => {
  const jobs = further.flatMap((seed) => [...seedsFrom(seed, 1)]);
  const { failures, seeds } = await campaign({ jobs: jobs.values() });
  assert.deepEqual(failures.map(reportOf), []);
  assert.equal(seeds, further.length);
});

// Enough for every state and every misbehaviour to occur. A longer search: npm run sim:campaign.
const {
  SMALTI_SIM_FIRST: firstSeed = "1000",
  SMALTI_SIM_SEEDS: seedCount = isLong ? "300" : "16",
} = process.env;
const [first, count] = [Number(firstSeed), Number(seedCount)];

function reportOf({ seed, options, plan, failure }: SeedResult): string {
  return `${plan}\n${failure}\nrepeat it with: ${commandOf({ seed }, options)}`;
}

for (const quarter of [0, 1, 2, 3])
  test(
    `seeds that failed in the past pass, quarter ${quarter + 1}`,
    tier(quarter === 0 ? "ci" : "long"),
    async () => {
      const jobs = corpus.filter((_, i) => i % 4 === quarter);
      const { failures, seeds } = await campaign({ jobs: jobs.values() });
      assert.equal(seeds, jobs.length);
      assert.deepEqual(failures.map(reportOf), []);
    },
  );

test(`${count} seeds from ${first}: the network recovers`, tier("long"), async (t) => {
  const sums = { messages: 0, heights: 0, realCrypto: 0 };
  const { failures, seeds, reached, misbehaviours, simulatedS, wallS } = await campaign({
    jobs: seedsFrom(first, count),
    onSeed: (seed) => {
      sums.messages += seed.messages;
      sums.heights += seed.heights;
      if (seed.isRealCrypto) sums.realCrypto++;
    },
  });
  t.diagnostic(`${simulatedS.toFixed(0)} simulated seconds in ${wallS.toFixed(0)} s`);
  t.diagnostic(`${sums.messages} messages, ${sums.heights} heights ordered`);
  t.diagnostic([...reached].map(([state, hits]) => `${state}: ${hits}`).join(", "));
  assert.deepEqual(failures.map(reportOf), []);
  assert.equal(seeds, count);
  assert.ok(sums.messages > 6 * count && sums.heights > count, "clients are served");
  assert.deepEqual(neverReached(reached, seeds), []);
  if (count < 45) return;
  if (count >= 300) assert.ok(sums.realCrypto > 0, "no seed used real signatures");
  for (const attack of publisherAttacks)
    assert.ok(misbehaviours.has(`publisher: ${attack}`), `no seed tried ${attack}`);
  for (const outcome of ["malformed", "not-permitted", "over-quota", "published"])
    assert.ok(reached.has(`mallory's update is ${outcome}`), outcome);
  // adversaries.test.ts shows that each adversary misbehaves.
  const idle = adversaryNames.filter((name) => !misbehaviours.has(name));
  assert.ok(
    idle.length <= (count < 100 ? 15 : 3),
    `too many adversaries never misbehaved: ${idle.join(", ")}`,
  );
});
