// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author, type Digest, type PublicKey } from "../../../src/core/base/index.ts";
import { taggedDigest } from "../../../src/core/crypto/index.ts";
import {
  messageKinds,
  signApproval,
  stateKeys,
  updateBody,
} from "../../../src/core/mirror/index.ts";
import { newKey } from "../../../src/io/files/index.ts";
import { put } from "../../support/mirror/mirror-replica.ts";
import { ThresholdWorld } from "../../support/mirror/threshold-world.ts";

for (const protocol of [4, 5])
  test(`a signature update that cannot be published at once is logged from version 5 on: ${protocol}`, () => {
    const world = new ThresholdWorld(1, 1, { protocol });
    const publisher = world.createKey("k");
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
    const key = world.createKey("k");
    const grant = (publisher: PublicKey, name: string, trees: readonly string[]): unknown =>
      world.change({ kind: "grant", publishers: [publisher], needs: 1, name, trees });
    grant(key, "k", ["sign:ssh:files/*"]);
    world.publish(world.update("files", [put("a", "a")]));
    assert.equal(world.state.pending.size, 1);
    grant(world.publisher.publicKey, "p", [pattern]);
    assert.equal(world.state.pending.size, pending);
  });

for (const [protocol, rule, waits] of [
  [4, "sign:ssh:files/*", false],
  [5, "sign:ssh:files/*", true],
  [5, "sign:", false],
] as const)
  test(`an update that lost its approval waits for a later rule from version 5 on: ${protocol}, ${rule}`, () => {
    const world = new ThresholdWorld(1, 1, { protocol });
    const second = newKey();
    const grant = (publishers: PublicKey[], trees: string[], needs = 1) =>
      world.change({ kind: "grant", publishers, needs, name: "k", trees });
    const approve = (id: Digest, { signer }: typeof second) =>
      world.order({
        author: Author(0),
        kind: messageKinds.approval,
        bytes: signApproval(id, signer),
      });
    const key = world.createKey("k");
    grant([key], ["sign:ssh:files/*"]);
    grant([world.publisher.publicKey, second.publicKey], ["files"], 2);
    const update = world.update("files", [put("a", "a")]);
    world.publish(update);
    approve(update.id, second);
    assert.equal(world.state.pending.get(update.id)?.signatureWait?.kind, "indefinite");
    grant([second.publicKey], []);
    grant([key], ["sign:"]);
    grant([key], [rule]);
    grant([world.publisher.publicKey, second.publicKey], ["files"], 2);
    assert.equal(world.state.pending.has(update.id), waits);
  });
