// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author, limits, type PublicKey } from "../../../src/core/base/index.ts";
import { sha256Text } from "../../../src/core/crypto/index.ts";
import { messageKinds, patternsDigest, signPolicy } from "../../../src/core/mirror/index.ts";
import { ThresholdWorld } from "../../support/mirror/threshold-world.ts";

/** The two messages that can carry a grant. */
const entrances = {
  "policy record": (world: ThresholdWorld, publisher: PublicKey, trees: string[]) => {
    const { administrator, network, state } = world;
    const { wire } = signPolicy(
      {
        group: network.group,
        administrator: administrator.publicKey,
        version: state.policy.version,
        publisher,
        name: "k",
        trees,
      },
      administrator.signer,
    );
    world.order({ author: Author(0), kind: messageKinds.policy, bytes: wire });
  },
  change: (world: ThresholdWorld, publisher: PublicKey, trees: string[]) =>
    world.change({ kind: "grant", publishers: [publisher], needs: 1, name: "k", trees }),
};

const patternsOf = ({ state }: ThresholdWorld, publisher: PublicKey) =>
  state.policy.publishers.find(({ key }) => key === publisher)?.trees;

for (const [entrance, grant] of Object.entries(entrances))
  for (const protocol of [4, 5]) {
    test(`a threshold key gets no trees, and no clashing rules: ${entrance}, version ${protocol}`, () => {
      const world = new ThresholdWorld(1, 1, { protocol });
      const key = world.createKey("k");
      grant(world, key, ["sign:ssh:t/*", "sign:signify:t/*"]);
      assert.equal(patternsOf(world, key)?.length, protocol === 4 && entrance === "change" ? 2 : 1);
      grant(world, key, ["t"]);
      assert.equal(patternsOf(world, key)?.[0] === "t", protocol === 4 && entrance !== "change");
    });

    test(`a full policy allows a revocation from version 5 on: ${entrance}, version ${protocol}`, () => {
      const world = new ThresholdWorld(1, 1, { protocol });
      const { policy } = world.state;
      const trees = Array.from({ length: limits.grantsMax }, (_, i) => `t${i}`);
      const others = Array.from({ length: limits.grantsTotalMax / trees.length }, (_, i) => ({
        key: sha256Text(`${i}`) as string as PublicKey,
        name: "p",
        trees,
      }));
      const key = world.createKey("k");
      const publishers = [...world.state.policy.publishers, ...others];
      world.state = { ...world.state, policy: { ...policy, publishers } };
      grant(world, key, []);
      assert.equal(patternsOf(world, key) === undefined, protocol === 5);
    });
  }

for (const protocol of [4, 5])
  test(`a threshold key gets no group, expiry or other name from version 5 on: ${protocol}`, () => {
    const world = new ThresholdWorld(1, 1, { protocol });
    const key = world.createKey("k");
    const { version } = world.state.policy;
    world.change({
      kind: "grant",
      publishers: [key],
      needs: 1,
      name: "other",
      trees: ["sign:log"],
    });
    world.change({
      kind: "grant",
      publishers: [key],
      needs: 1,
      name: "k",
      trees: ["sign:log"],
      untilMs: 2 ** 42,
    });
    const publishers = [world.publisher.publicKey, key];
    world.change({ kind: "grant", publishers, needs: 1, name: "k", trees: ["t"] });
    assert.equal(world.state.policy.version - version, protocol === 5 ? 0 : 3);
  });

for (const protocol of [4, 5])
  test(`a grant that names what it replaces holds once, and only from version 5 on: ${protocol}`, () => {
    const world = new ThresholdWorld(1, 1, { protocol });
    const key = world.createKey("k");
    const rules = () => world.state.policy.publishers.find((one) => one.key === key)?.trees ?? [];
    const before = rules();
    const replaces = patternsDigest(before);
    for (const trees of [["sign:log"], before])
      world.change({ kind: "grant", publishers: [key], needs: 1, name: "k", trees, replaces });
    assert.deepEqual(rules(), protocol === 5 ? ["sign:log"] : before);
  });
