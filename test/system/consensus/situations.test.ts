// Tier: long
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { type Letter, letters, type Situation, situations } from "../../../sim/index.ts";
import { readOrder } from "../../support/hosts/load.ts";
import { until } from "../../support/hosts/net.ts";
import { RealStage } from "../../support/hosts/real-stage.ts";

/** Returns the order of messages at each correct host, once all have equally many, and at least the expected ones. */
async function sequencesOf(
  stage: RealStage,
  { correct, ordered }: Situation,
): Promise<ReadonlyMap<Letter, readonly string[]>> {
  const counts = async (): Promise<number[]> =>
    Promise.all(correct.map(async (letter) => (await stage.host(letter).status()).messages));
  await until(
    async () => {
      const all = await counts();
      return new Set(all).size === 1 && (all[0] ?? 0) >= ordered.length;
    },
    20_000,
    "all correct hosts have the same number of messages",
  );
  const [count = 0] = await counts();
  const sequences = new Map<Letter, readonly string[]>();
  for (const letter of correct) sequences.set(letter, await readOrder(stage.host(letter), count));
  return sequences;
}

/** Plays a situation, and checks its opinions, order and convictions. */
async function play(situation: Situation): Promise<void> {
  const stage = await RealStage.open(situation);
  try {
    await stage.play(situation);
    const sequences = await sequencesOf(stage, situation);
    const [first = []] = sequences.values();
    for (const [letter, sequence] of sequences)
      assert.deepEqual(sequence, first, `${letter} has the same sequence`);
    for (const text of situation.ordered) assert.ok(first.includes(text), `"${text}" is ordered`);
    const cheater = situation.equivocator && `w${letters.indexOf(situation.equivocator)}`;
    await until(
      async () => {
        const [any = "A"] = situation.correct;
        const { convicted } = await stage.report(any);
        return convicted.length === (cheater === undefined ? 0 : 1);
      },
      10_000,
      "only the cheater is convicted",
    );
    for (const letter of situation.correct) {
      const { convicted } = await stage.report(letter);
      assert.deepEqual(
        convicted.map(({ host }) => host),
        cheater === undefined ? [] : [cheater],
      );
    }
  } finally {
    await stage.close();
  }
}

describe("situations, with real processes", { concurrency: 2 }, () => {
  for (const situation of situations)
    test(`${situation.number}: ${situation.title}`, () => play(situation));
});
