// Tier: ci
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { runSituation, type Situation, type SituationResult, situations } from "../../sim/index.ts";

const picture = (number: number): string =>
  readFileSync(
    fileURLToPath(new URL(`../../../docs/background/situation-${number}.svg`, import.meta.url)),
    "utf8",
  );

const played = new Map<number, SituationResult>();

async function once(situation: Situation): Promise<SituationResult> {
  const known = played.get(situation.number) ?? (await runSituation(situation));
  played.set(situation.number, known);
  return known;
}

describe("the six situations, simulated", () => {
  for (const situation of situations) {
    test(`${situation.number}: ${situation.title}`, async () => {
      const { failure, sequences, missed, convicted, svg } = await once(situation);
      assert.equal(failure, undefined);
      assert.deepEqual(missed, [], "events of the situation that did not occur");
      const [first = []] = sequences.values();
      for (const [letter, sequence] of sequences)
        assert.deepEqual(sequence, first, `${letter} has the same sequence`);
      for (const text of situation.ordered) assert.ok(first.includes(text), `"${text}" is ordered`);
      const cheaters = situation.equivocator === undefined ? [] : [situation.equivocator];
      assert.deepEqual(convicted, cheaters, "exactly the cheaters are convicted");
      assert.equal(svg, picture(situation.number), "redraw it: npm run situations");
    });
  }

  test("in the first situation, C and D receive the messages in opposite orders", async () => {
    const [first] = situations;
    assert.ok(first !== undefined);
    const { firstSeen } = await once(first);
    const at = (key: string): number => firstSeen.get(key) ?? Number.NaN;
    assert.ok(at("B>C") < at("A>C"), "C received B's message first");
    assert.ok(at("A>D") < at("B>D"), "D received A's message first");
  });
});
