// Scenarios for who may order a takedown notice, how often, and which pending work it affects.

import assert from "node:assert/strict";
import { type Digest, limits, type PublicKey } from "../../../../src/core/base/index.ts";
import { sha256Text } from "../../../../src/core/crypto/index.ts";
import { encodeTakedown, signApproval, signTakedown } from "../../../../src/core/mirror/index.ts";
import { type FeatureScenario, put, type ScriptedWorld, soleWriter } from "./scripted-world.ts";
import { stagingTree } from "./updates.ts";

interface NoticeOptions {
  readonly by?: PublicKey;
  readonly lifts?: number;
  readonly approve?: (id: Digest) => Uint8Array;
}

/** Orders a notice, of `ann` by default, about the content of `put("d/a")`. */
function notice(
  world: ScriptedWorld,
  trees: readonly string[],
  { by = world.ann, lifts = 0, approve }: NoticeOptions = {},
) {
  const { dice, network } = world;
  const about = { content: sha256Text("d/a"), trees, path: "", reason: "why", lifts };
  const record = { ...about, group: network.group, signer: by, nonce: dice.hex(16) };
  const signed = signTakedown(record, dice.signerOf(by));
  assert.ok(signed.ok);
  const { id } = signed.value;
  const approvals = approve === undefined ? [] : [approve(id)];
  world.send(world.message("takedown", encodeTakedown({ ...signed.value, approvals })));
  return { id, number: world.state.height };
}

export const takedownFeatures: Readonly<Record<string, FeatureScenario>> = {
  "takedown-signers": {
    since: "takedowns",
    genesis: soleWriter,
    play(world) {
      const approve = (id: Digest) => signApproval(id, world.dice.signerOf(world.ben));
      const wide = notice(world, ["tree/d", "other"], { by: world.cy });
      world.grant([world.ann, world.ben], ["tree/d"]);
      for (const trees of [[], ["other"], ["tree"], ["tree/dd"]])
        world.expect(undefined, notice(world, trees, { approve }));
      world.expect(undefined, notice(world, ["tree/d"]));
      world.expect(undefined, notice(world, ["tree/d"], { approve: () => approve(wide.id) }));
      world.expect("refused", notice(world, ["tree/d"], { approve, lifts: wide.number }));
      const lifts = notice(world, ["tree/d/a"], { approve }).number;
      for (const outcome of ["published", "refused"] as const)
        world.expect(outcome, notice(world, ["tree/d/a"], { approve, lifts }));
    },
  },
  "takedown-quota": {
    since: "takedowns",
    genesis: soleWriter,
    play(world) {
      world.grant([world.ann], ["tree"], { perHour: limits.noticesPerContentMax + 1 });
      for (let i = 0; i < limits.noticesPerContentMax; i++)
        world.expect("published", notice(world, ["tree"]));
      world.expect("refused", notice(world, ["tree"]));
      world.expect("over-quota", notice(world, ["tree"]));
      world.expect("published", notice(world, ["tree"], { by: world.ben }));
    },
  },
  "takedown-scopes": {
    since: "takedowns",
    genesis: soleWriter,
    play(world) {
      for (const pattern of ["other", "tree/e", "tree/d/a", "tree/d", "tree"]) {
        if (world.state.stages.size === 0)
          world.publish(stagingTree, [{ ...put(pattern), path: "d/a" }]);
        const pending = world.update("tree", [put("d/a")]);
        world.submit(pending);
        notice(world, [pattern], { lifts: notice(world, [pattern]).number });
        world.vote(pending);
      }
    },
  },
};
