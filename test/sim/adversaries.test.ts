// Tier: ci
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import {
  type AdversaryName,
  adversaries,
  adversariesAgainst,
  consensusNames,
  faultKinds,
  planOf,
  runPlan,
} from "../../sim/index.ts";
import { isLong, tier } from "../support/scope.ts";

/** What honest hosts observe of an adversary, in addition to the misbehaviour that it counts itself. */
const traces: Partial<Record<AdversaryName, RegExp>> = {
  twins: /evidence: equivocation/,
  equivocator: /evidence: equivocation/,
  mutator: /evidence: invalid-block/,
  miscosigner: /OTHER_ROOT/,
  futurist: /FAR_FUTURE/,
  garbler: /MALFORMED|NOT_CANONICAL|BAD_SIGNATURE|WRONG_PAYLOAD/,
  replayer: /REPEATED_ROUND|SECOND_HELLO|NOT_ASKED|NOT_WANTED/,
  "double-proposer": /evidence: /,
  "double-voter": /evidence: /,
  mixer: /NO_QUORUM|NOT_JUSTIFIED/,
};

const atViewChanges: readonly string[] = ["mixer", "hider", "reopener"];

describe("each adversary misbehaves, and the invariants hold", () => {
  test("every adversary name has an implementation", () => {
    const names = new Set([...adversariesAgainst("dag"), ...adversariesAgainst("pbft")]);
    assert.deepEqual(adversaries.map(({ name }) => name).sort(), [...names].sort());
  });

  for (const [i, { name, description }] of adversaries.entries()) {
    test(`${name}: ${description}`, tier(i % 3 === 0 ? "ci" : "long"), async () => {
      const seen: string[] = [];
      // Blocks are large enough to be relayed.
      const isDag = adversariesAgainst("dag").includes(name);
      const worlds = [
        [1, isDag ? "dag" : "pbft"],
        [2, isDag ? "dag" : "collector"],
      ] as const;
      for (const [seed, consensus] of isLong || !isDag ? worlds : worlds.slice(0, 1)) {
        const options = { n: 4, adversary: name, off: faultKinds, stormMs: 8000, consensus };
        const plan = planOf(seed, options);
        // Some adversaries act only as leader, so they lead first. Others act only when the view changes.
        const isLater = atViewChanges.includes(name) || name === "double-voter";
        const corrupt = isDag ? plan.corrupt : new Map([[isLater ? 1 : 0, name]]);
        const outcome = await runPlan({ ...plan, corrupt }, (world) => {
          const [first] = world.writers;
          if (atViewChanges.includes(name) && first !== undefined)
            for (const atMs of [1500, 4500, 8000]) {
              world.scheduler.after(atMs, () => first.crash("kill"));
              world.scheduler.after(atMs + 1500, () => void first.boot());
            }
          world.onDropped = (code) => seen.push(code);
        });
        assert.equal(outcome.failure, undefined, `seed ${seed}`);
        assert.ok(
          (outcome.misbehaviours.get(name) ?? 0) > 0,
          `seed ${seed}: the adversary did not misbehave`,
        );
        seen.push(...outcome.reached.keys());
      }
      const trace = traces[name];
      if (trace !== undefined) assert.match(seen.join("\n"), trace);
    });
  }
});

for (const consensus of consensusNames)
  test(
    `control, ${consensus}: too many twins cause forks, which expose the offenders`,
    tier(consensus === "dag" ? "ci" : "long"),
    async (t) => {
      let forks = 0;
      let named = 0;
      for (let seed = 1; seed <= 8; seed++) {
        const options = {
          n: 4,
          adversary: "twins",
          cheats: 2,
          off: faultKinds,
          stormMs: 15_000,
          consensus,
        };
        const { failure, culprits: offenders, plan } = await runPlan(planOf(seed, options));
        for (const author of offenders)
          assert.ok(plan.corrupt.has(author), `seed ${seed}: ${author} is honest`);
        if (failure?.startsWith("I1 ") !== true) continue;
        forks++;
        if (offenders.length === plan.corrupt.size) named++;
      }
      t.diagnostic(`${forks} of 8 seeds fork; in ${named} of them both offenders are proven`);
      assert.ok(forks > 0, "no run forked");
      // If two views accepted different batches, each vote may have been honest.
      if (consensus === "dag") assert.equal(named, forks, "a fork exposes f + 1 writers");
      else assert.ok(named > 0, "a fork in one view exposes f + 1 writers");
    },
  );
