// Scenarios for the rules about grants and committees.

import { defined, limits, type PublicKey } from "../../../../src/core/base/index.ts";
import { patternsDigest, signPolicy } from "../../../../src/core/mirror/index.ts";
import { joinRequest } from "../../mirror/execution-fuzz/administrators.ts";
import {
  put,
  type Scenario,
  type ScriptedWorld,
  sevenWithDual,
  soleWriter,
  threeWriters,
} from "./scripted-world.ts";
import { importKey } from "./threshold-keys.ts";

/** Orders a grant that one administrator has signed. */
export function policy(
  world: ScriptedWorld,
  grant: { publisher: PublicKey; trees: readonly string[]; nonce?: Uint8Array },
): void {
  const { version, administrators } = world.state.policy;
  const signer = world.dice.signerOf(administrators[0]);
  const by = { group: world.network.group, administrator: signer.publicKey, version };
  world.send(world.message("policy", signPolicy({ ...by, name: "k", ...grant }, signer).wire));
}

export const firstWriter = ({ network }: ScriptedWorld): PublicKey =>
  defined(network.writers[0], "a writer").nodeKey;

export const governanceScenarios: Readonly<Record<string, Scenario>> = {
  impossibleChangesWaitMs: {
    play(world) {
      const id = world.change({ kind: "add", join: joinRequest(world) });
      world.change({ kind: "remove", nodeKey: firstWriter(world) });
      world.change({ kind: "withdraw", id });
      world.change({ kind: "end-epoch" });
      for (let round = 0; round < 2; round++) world.talk();
    },
  },
  threeBearCrashMs: {
    genesis: soleWriter,
    play(world) {
      for (let i = 0; i < 2; i++) world.change({ kind: "add", join: joinRequest(world) });
      world.endEpoch();
    },
  },
  threeRunDag: {
    genesis: { ...soleWriter, consensus: { algorithm: "pbft", parameters: {} } },
    play(world) {
      for (const joining of [2, 1]) {
        for (let i = 0; i < joining; i++) world.change({ kind: "add", join: joinRequest(world) });
        world.endEpoch();
      }
    },
  },
  commitBudget: {
    genesis: soleWriter,
    play(world) {
      for (const changes of [1, limits.changesMax]) world.change({ kind: "budget", changes });
      world.endEpoch();
    },
  },
  timeResets: {
    genesis: soleWriter,
    play(world) {
      world.change({ kind: "reset-time", timeMs: 1 });
      world.endEpoch();
    },
  },
  boundedRepeats: {
    genesis: soleWriter,
    play(world) {
      world.grant([world.ann], ["other"]);
      const updates = Array.from({ length: 33 }, (_, i) => world.update("tree", [put(`${i}`)]));
      world.send(...updates.map(({ wire }) => world.message("update", wire)));
    },
  },
  liveResize: {
    genesis: sevenWithDual,
    play(world) {
      world.change({ kind: "remove", nodeKey: firstWriter(world) });
      world.endEpoch();
    },
  },
  revisedSignatures: {
    genesis: threeWriters,
    play(world) {
      const key = world.createKey();
      world.grant([key], ["sign:pacman:tree/*"]);
      world.grant([key], ["sign:openpgp,keep:tree/Release"]);
    },
  },
  separateFormats: {
    genesis: soleWriter,
    play(world) {
      const trees = ["sign:ssh:tree/*", "sign:signify:tree/*"];
      const publisher = world.createKey();
      world.grant([publisher], trees);
      policy(world, { publisher, trees });
    },
  },
  uniformGrants: {
    genesis: soleWriter,
    play(world) {
      const publisher = world.createKey();
      policy(world, { publisher, trees: ["tree"] });
      world.grant([publisher], ["sign:log"], { name: "other" });
      world.grant([publisher], ["sign:log"], { untilMs: 2 ** 42 });
      world.grant([world.ann, publisher], ["tree"]);
      world.grant([importKey(world, "imported")], []);
    },
  },
  conditionalGrants: {
    play(world) {
      const replaces = patternsDigest(["*"]);
      for (const tree of ["one", "two"]) world.grant([world.ann], [tree], { replaces });
    },
  },
  policyNonces: {
    play(world) {
      policy(world, { publisher: world.ann, trees: ["tree"], nonce: world.dice.bytes(16) });
    },
  },
};
