import assert from "node:assert/strict";
import { test } from "node:test";
import { defined } from "../../../src/core/base/index.ts";
import { taggedDigest } from "../../../src/core/crypto/index.ts";
import { stateKeys, updateBody } from "../../../src/core/mirror/index.ts";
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
