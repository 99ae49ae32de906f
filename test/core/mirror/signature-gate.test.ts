import assert from "node:assert/strict";
import { test } from "node:test";
import { defined, type PublicKey } from "../../../src/core/base/index.ts";
import { taggedDigest } from "../../../src/core/crypto/index.ts";
import { stateKeys, updateBody } from "../../../src/core/mirror/index.ts";
import { put } from "../../support/mirror/mirror-replica.ts";
import { ThresholdWorld } from "../../support/mirror/threshold-world.ts";

for (const protocol of [4, 5])
  test(`a signature update that cannot be published at once is logged from version 5 on: ${protocol}`, () => {
    const world = new ThresholdWorld(1, 1, { protocol });
    world.change({ kind: "joint-key", name: "k" });
    world.talk();
    const publisher = defined(world.state.thresholdKeys.get("k")?.publicKey, "a key");
    const body = updateBody({ ...world.update("files", []).record, publisher });
    world.talk([{ key: "k", payload: { kind: "update", body } }], 6);
    assert.equal(world.data.has(stateKeys.update(taggedDigest("update", body))), protocol === 5);
    assert.equal(world.state.pending.size, 0);
  });

for (const [protocol, pattern, pending] of [
  [4, "other", 1],
  [5, "other", 0],
  [5, "files/b", 0],
  [5, "files/a", 1],
] as const)
  test(`a wait for signatures ends with the publisher's rights from version 5 on: ${protocol}, ${pattern}`, () => {
    const world = new ThresholdWorld(1, 1, { protocol });
    world.change({ kind: "joint-key", name: "k" });
    world.talk();
    const key = defined(world.state.thresholdKeys.get("k")?.publicKey, "a key");
    const grant = (publisher: PublicKey, name: string, trees: readonly string[]): unknown =>
      world.change({ kind: "grant", publishers: [publisher], needs: 1, name, trees });
    grant(key, "k", ["sign:ssh:files/*"]);
    world.publish(world.update("files", [put("a", "a")]));
    assert.equal(world.state.pending.size, 1);
    grant(world.publisher.publicKey, "p", [pattern]);
    assert.equal(world.state.pending.size, pending);
  });
