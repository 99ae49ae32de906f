// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author, type Digest } from "../../../src/core/base/index.ts";
import {
  decodeSnapshotRecord,
  encodeTransferred,
  type MirrorConfig,
  messageKinds,
  stateKeys,
} from "../../../src/core/mirror/index.ts";
import { fakeSigner } from "../../support/consensus/dag-world.ts";
import { lonelyMirror } from "../../support/mirror/mirror-config.ts";
import { group, Replica } from "../../support/mirror/mirror-replica.ts";

class InEpochOne extends Replica {
  override readonly config: MirrorConfig = {
    ...lonelyMirror(group, 3),
    configuration: { ...lonelyMirror(group, 3).configuration, epoch: 1 },
  };
}

test("a snapshot gets the digest that a quorum of writers reports, not the first one", () => {
  const replica = new InEpochOne(fakeSigner("admin"), []);
  const [invented, real] = ["ee", "aa"].map((byte) => byte.repeat(32)) as [Digest, Digest];
  const says = (by: number, digest: Digest): void =>
    void replica.run([
      {
        author: Author(by),
        kind: messageKinds.transferred,
        bytes: encodeTransferred(1, { digest, bytes: 10 }),
      },
    ]);
  const named = (): Digest | undefined => {
    const stored = replica.data.get(stateKeys.snapshot(1));
    const record = stored && decodeSnapshotRecord(stored);
    return record?.ok ? record.value.digest : undefined;
  };
  says(3, invented);
  says(3, real);
  says(0, real);
  says(1, real);
  assert.equal(
    named(),
    undefined,
    "two of four are no quorum, and a writer's second report does not count",
  );
  says(2, real);
  assert.equal(named(), real);
});
