// Scenarios for the rules about embargoes.

import {
  announcedRecipients,
  type Change,
  neverMs,
  newEmbargo,
  releasedMark,
  rescheduleTerms,
  type StageLink,
} from "../../../../src/core/mirror/index.ts";
import { put, type Scenario, type ScriptedWorld, soleWriter } from "./scripted-world.ts";

export const sealedTree = "tree~0123abcd";
const deletion: Change = { path: "0", leaf: undefined, expect: "anything" };
export const embargoMs = 3_600_000;

/** Publishes sealed content under an embargo of an hour. Its release may switch to a stage. */
export function seal(world: ScriptedWorld, tree = sealedTree, stage?: StageLink): void {
  const { dice, network, state, nowMs } = world;
  const { group, configuration } = network;
  const released = [
    world.update("tree", [put("released")], { embargo: releasedMark, ...(stage && { stage }) }),
    world.update(tree, [deletion], { embargo: releasedMark }),
  ];
  const recipients = announcedRecipients({ shareKeys: state.shareKeys, configuration }, "embargo");
  const untilMs = nowMs + embargoMs;
  const embargo = newEmbargo(dice.bytes).terms(
    { group, publisher: world.ann, tree, untilMs, configuration, recipients },
    released.map(({ wire }) => wire),
  );
  world.publish(tree, [put("0")], { embargo });
}

/** Lets the embargoes end, and the writers publish their releases. */
export function open(world: ScriptedWorld): void {
  world.wait(embargoMs);
  world.talkUntil(() => world.state.embargoes.size === 0);
}

export const embargoScenarios: Readonly<Record<string, Scenario>> = {
  embargoesMs: {
    genesis: soleWriter,
    play(world) {
      seal(world);
      open(world);
    },
  },
  dueEmbargoIsFinal: {
    genesis: soleWriter,
    play(world) {
      seal(world);
      world.wait(embargoMs);
      world.publish(sealedTree, [put("0")], { embargo: rescheduleTerms(world.nowMs + embargoMs) });
    },
  },
  checkedWithdrawal: {
    genesis: soleWriter,
    play(world) {
      seal(world);
      world.publish(sealedTree, [deletion], { embargo: rescheduleTerms(neverMs) });
    },
  },
  exclusiveEmbargoes: {
    genesis: soleWriter,
    play(world) {
      seal(world, sealedTree, world.publish("tree~s0000000", [put("staged")]).link);
      seal(world, "tree~11111111");
      open(world);
      seal(world, "tree~22222222");
    },
  },
  certifiedResharing: {
    genesis: soleWriter,
    play(world) {
      world.talk();
      seal(world);
      world.endEpoch();
      world.talkUntil(() => [...world.state.embargoes.values()].every(({ epoch }) => epoch === 1));
    },
  },
};
