// Histories that cross from one protocol version to the next.

import { signSupport } from "../../../../src/core/committee/index.ts";
import { misbehaviours } from "../../mirror/evidence-cases.ts";
import { open, seal } from "./embargoes.ts";
import { accuse } from "./evidence.ts";
import {
  put,
  type Scenario,
  type ScriptedWorld,
  threeWriters,
  withShares,
} from "./scripted-world.ts";
import { sign } from "./threshold-keys.ts";

/** Decides that the next epoch runs the next protocol version. */
export function planUpgrade(world: ScriptedWorld): void {
  const { dice, network, state } = world;
  const version = state.protocol + 1;
  const support = network.writers.map(({ nodeKey }) =>
    signSupport(network.group, version, dice.signerOf(nodeKey)),
  );
  world.change({ kind: "upgrade", version, release: "1.0.0", support });
}

/** Carries a threshold key, an embargo, a pending update and a conviction for a share into the next version. */
export const upgradeScenario: Scenario = {
  genesis: { ...threeWriters, ...withShares },
  play(world) {
    world.createKey();
    seal(world);
    world.grant([world.cy, world.ben], ["built"]);
    const pending = world.publish("built", [put("a")], { by: world.cy });
    planUpgrade(world);
    accuse(world, misbehaviours["false-share"]);
    world.endEpoch();
    world.talkUntil(() => world.state.thresholdKeys.get("k")?.epoch === 1);
    world.approve(pending);
    sign(world, "text");
    open(world);
  },
};
