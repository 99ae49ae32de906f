import assert from "node:assert/strict";
import { test } from "node:test";
import { SplitDesk } from "../../src/app/committee/split-desk.ts";
import { castOf, digestOf, logOf, noteOf } from "../support/evidence-cast.ts";

test("no operator consents to a plan whose checkpoint is dated in the future", () => {
  const cast = castOf();
  const { network, verifier } = cast;
  const joined = (aheadS: number): readonly unknown[] => {
    const timeS = Math.floor(Date.now() / 1000) + aheadS;
    const checkpoint = { origin: network.origin, epoch: 0, size: 6, root: logOf(6).root, timeS };
    const plan = { id: digestOf("plan"), parent: { size: 6, note: noteOf(cast, checkpoint) } };
    const inputs: string[] = [];
    const writer = { plans: [{ plan }], push: ({ type }: { type: string }) => inputs.push(type) };
    const desk = new SplitDesk({ network, verifier, heads: {}, writer } as never);
    return [desk.join(plan.id).ok, ...inputs];
  };
  assert.deepEqual(joined(0), [true, "split-plan", "split-join"]);
  assert.deepEqual(joined(7200), [false]);
});
