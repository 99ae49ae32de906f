// Scenarios for the rules about updates, stages, takedowns and the broadcast.

import { limits } from "../../../../src/core/base/index.ts";
import { sha256Text } from "../../../../src/core/crypto/index.ts";
import {
  type Change,
  encodeTakedown,
  signAppend,
  signTakedown,
} from "../../../../src/core/mirror/index.ts";
import { split } from "../../mirror/execution-fuzz/accusers.ts";
import { refound } from "../../mirror/execution-fuzz/administrators.ts";
import { put, type Scenario, type ScriptedWorld, soleWriter } from "./scripted-world.ts";

export const stagingTree = "tree~s0000000";
const source = { kind: "http", url: "http://example.org/", observers: 1 };

/** Orders an administrator's notice about the content of {@link put}. Returns its number. */
function notice(world: ScriptedWorld, path: string, lifts = 0): number {
  const { dice, network, state } = world;
  const signer = dice.signerOf(state.policy.administrators[0]);
  const about = { content: sha256Text(path), trees: [], path: "", reason: "why", lifts };
  const record = { ...about, group: network.group, signer: signer.publicKey, nonce: dice.hex(16) };
  const signed = signTakedown(record, signer);
  if (signed.ok) world.send(world.message("takedown", encodeTakedown(signed.value)));
  return world.state.height;
}

function append(world: ScriptedWorld, sequence: number, more: { isChained?: true } = {}): void {
  const messages = { lengths: Uint8Array.of(1, 0, 0, 0), data: Uint8Array.of(7) };
  const record = { ...messages, ...more, group: world.network.group, client: world.ann, sequence };
  world.send(world.message("append", signAppend(record, world.dice.signerOf(world.ann)).wire));
}

/** Few files in this many directories. The names are just long enough for a list to be accepted. */
function deepFiles(directories: number): readonly Change[] {
  const depth = 50;
  const below = `/${"d".repeat(limits.bytesPerDirectoryMin)}`.repeat(depth);
  const length = Math.ceil(directories / depth);
  return Array.from({ length }, (_, i) => ({ ...put(""), path: `${10_000 + i}${below}` }));
}

/** Opens a stage, and changes its target, so that each list that continues the stage is charged for a merge. */
function stageToMerge(world: ScriptedWorld) {
  const { link } = world.publish(stagingTree, [put("a")]);
  world.publish("tree", [put("moved")]);
  return link;
}

/** The merges that use up a publisher's budget of one commit. */
const mergesPerCommit = limits.changesMax / limits.stageMergeChangesMax;

export const updateScenarios: Readonly<Record<string, Scenario>> = {
  chainedAppends: {
    play(world) {
      append(world, 1);
      for (const sequence of [3, 2, 3]) append(world, sequence, { isChained: true });
    },
  },
  forgottenNumbersMs: {
    play(world) {
      const sequence = world.nowMs * 256;
      append(world, sequence);
      refound(world);
      append(world, sequence);
    },
  },
  splitAppends: {
    play(world) {
      append(world, 1);
      const certified = world.state;
      append(world, 2);
      world.host.state = certified;
      world.send(...split(world));
    },
  },
  staging: {
    play(world) {
      const first = world.publish(stagingTree, [put("a")]);
      const second = world.publish(stagingTree, [put("b")], { stage: first.link });
      world.publish("tree", [put("c")], { stage: second.link });
    },
  },
  snapshotsWithoutHistory: {
    play(world) {
      world.publish("tree", [put("a/b"), put("c")]);
      world.publish("tree", [{ ...put("a/b"), leaf: undefined }]);
      world.wait(2000);
      world.endEpoch();
    },
  },
  takedowns: {
    play(world) {
      world.publish("tree", [put("a")]);
      notice(world, "a", notice(world, "a"));
    },
  },
  builders: {
    play(world) {
      world.grant([world.ann, world.ben], ["tree"]);
      const waiting = world.publish("tree", [put("a")]);
      world.publish("tree", [put("a")], { by: world.ben });
      world.approve(world.publish("tree", [put("b")]));
      world.submit(world.update("other", [put("a")], { by: world.cy }));
      world.wait(limits.pendingUpdateMs + 1);
      world.approve(waiting);
    },
  },
  noStagedBuilds: {
    play(world) {
      world.grant([world.ann, world.ben], ["tree"]);
      world.approve(world.publish(stagingTree, [put("a")]));
    },
  },
  approverRights: {
    genesis: soleWriter,
    play(world) {
      const key = world.createKey();
      world.grant([key], ["sign:ssh:signed/*"]);
      world.publish("signed", [put("a")]);
      world.grant([world.ann, world.ben], ["tree"]);
      const update = world.publish("tree", [put("a")]);
      world.grant([world.ben], ["other"]);
      world.approve(update);
    },
  },
  waivedApprovals: {
    play(world) {
      world.grant([world.ann, world.ben], ["tree"]);
      world.publish("tree", [put("a")]);
      world.grant([world.ann], ["tree"]);
    },
  },
  voidedVotes: {
    play(world) {
      const { link: stage } = world.publish(stagingTree, [put("staged")]);
      const update = world.update("other", [put("a")]);
      world.submit(update);
      const lifts = notice(world, "a");
      world.vote(update);
      notice(world, "a", lifts);
      world.vote(update);
      world.vote(update);
      world.publish("tree", [put("b")], { stage });
    },
  },
  importExpiry: {
    play(world) {
      const by = world.cy;
      const { link: stage } = world.publish(stagingTree, [put("a")], { by, source });
      world.grant([world.ann, world.ben], ["other"]);
      const update = world.publish("other", [put("a")], { source });
      world.wait(limits.pendingUpdateMs + 1);
      world.approve(update);
      world.vote(update);
      world.publish("tree", [put("b")], { by, source, stage });
    },
  },
  chargedDirectories: {
    play(world) {
      // Merges take most of the budget. Lists that conflict leave their stage open, and write no directories.
      const stage = stageToMerge(world);
      const conflicting = { ...put("other content"), path: "moved", expect: "absent" } as const;
      const merges = Array.from({ length: mergesPerCommit - 1 }, () =>
        world.update("tree", [conflicting], { stage }),
      );
      const files = deepFiles(limits.stageMergeChangesMax);
      const gone = { name: "other~s0000000", follows: stage.follows };
      const updates = [...merges, world.update("other", files, { stage: gone })];
      world.submit(...updates);
      world.vote(...updates);
    },
  },
  stageOwnerPays: {
    play(world) {
      const stage = stageToMerge(world);
      const foreign = Array.from({ length: mergesPerCommit }, () =>
        world.update("tree", [put("b")], { by: world.ben, stage }),
      );
      world.submit(...foreign);
      world.vote(...foreign);
    },
  },
  markedRefusals: {
    play(world) {
      world.grant([world.ben], ["other"]);
      world.submit(world.update("tree", [put("a")], { by: world.ben }));
      world.submit(world.update("tree", [put("a")]));
      world.wait(limits.pendingUpdateMs + 1);
    },
  },
};
