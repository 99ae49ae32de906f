// Scenarios for what publishers may write, and for updates that wait: in a stage, under an embargo, or for signatures.

import assert from "node:assert/strict";
import { limits } from "../../../../src/core/base/index.ts";
import { embargoMs, seal, sealedTree } from "./embargoes.ts";
import { type FeatureScenario, put, soleWriter, withShares } from "./scripted-world.ts";
import { pathsInSubtrie, remove } from "./trees.ts";
import { stagingTree } from "./updates.ts";

export const publishingFeatures: Readonly<Record<string, FeatureScenario>> = {
  "path-grants": {
    genesis: soleWriter,
    play(world) {
      world.grant([world.ann], ["tree/a/b", "tree/c", "ref:name/*"]);
      world.expect("published", world.publish("tree", [put("a/b/file"), put("c")]));
      for (const paths of [["a"], ["a/bc"], ["a/b/other", "d"]])
        world.expect("not-permitted", world.publish("tree", paths.map(put)));
      const waiting = world.update("tree", [remove("c")]);
      world.submit(waiting);
      world.grant([world.ann], ["tree/a"]);
      world.vote(waiting);
      world.expect("not-permitted", waiting);
      world.grant([world.ann, world.ben], ["ref:name"]);
    },
  },
  "stage-conflicts": {
    since: "staging",
    genesis: soleWriter,
    play(world) {
      // The merges compare a bucket with an inner node, two inner nodes, and an inner node with a bucket.
      const paths = pathsInSubtrie("0", 20);
      world.publish("tree", paths.slice(0, 3).map(put));
      let part = world.publish(stagingTree, [put("a")]);
      for (const changes of [
        paths.map(put),
        paths.slice(18).map(remove),
        paths.slice(2).map(remove),
      ]) {
        world.publish("tree", changes);
        part = world.publish(stagingTree, [put(`part${changes.length}`)], { stage: part.link });
        world.expect("published", part);
      }
      const finish = () => world.publish("tree", [put("last")], { stage: part.link });
      world.publish("tree", [{ ...put("other content"), path: "a" }]);
      world.expect("conflict", finish());
      world.publish("tree", [put("a")]);
      world.expect("published", finish());
      world.expect("expired", finish());
      world.endEpoch();
    },
  },
  "stage-limits": {
    since: "staging",
    genesis: soleWriter,
    play(world) {
      const open = (name: string) => world.publish(name, [put("a")]);
      for (let i = 0; i < limits.stagesPerPublisherMax; i++) open(`t${i}~s0000000`);
      world.expect("refused", open("t0~s0000000"));
      world.expect("busy", open(stagingTree));
      world.expect("published", open("t0~s0000001"));
      world.wait(limits.stageAbandonedMs);
      world.expect("published", open(stagingTree));
      world.wait(limits.stageIdleMs);
      world.publish("tree", [put("a")]);
      assert.equal(world.state.stages.size, 0);
    },
  },
  "deferred-release-long": {
    genesis: { ...soleWriter, ...withShares },
    play(world) {
      // The release waits while its publisher lacks the right to write the tree.
      seal(world);
      world.wait(embargoMs);
      world.talkUntil(() => world.state.pending.size > 0);
      world.grant([world.ann], ["other"]);
      world.talk();
      assert.equal(world.state.pending.size, 1);
      world.grant([world.ann], ["tree"]);
      world.talkUntil(() => world.state.embargoes.size === 0);
      world.grant([world.ann], ["tree/0"]);
      world.expect("not-permitted", world.publish(sealedTree, [put("0")]));
    },
  },
  "signature-files-long": {
    since: "revisedSignatures",
    genesis: soleWriter,
    play(world) {
      world.grant([world.createKey()], ["sign:ssh:tree/ssh/*", "sign:openpgp,keep:tree/Release"]);
      for (const path of ["ssh/a.sig", "other.asc", "Release.sig"])
        world.expect("published", world.publish("tree", [put(path)]));
      for (const path of ["InRelease", "Release.gpg"])
        world.expect(undefined, world.publish("tree", [put(path)]));
    },
  },
};
