import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { SignedUpdates } from "../../../src/app/host/signing/signed-updates.ts";
import { CancelledError } from "../../../src/app/host/signing/signing.ts";
import { Author } from "../../../src/core/base/index.ts";
import { realSigner } from "../../support/consensus/dag-world.ts";
import { ThresholdWorld } from "../../support/mirror/threshold-world.ts";

/** How often a writer begins to sign an update in 40 polls, if every attempt is cancelled. */
async function attempts(world: ThresholdWorld, voters: readonly number[]): Promise<number> {
  const { id, wire, record } = world.update("files", []);
  const update = {
    id,
    wire,
    publisher: record.publisher,
    heldBy: new Set(voters.map(Author)),
    approvedBy: new Set(),
    signatureWait: { kind: "indefinite" },
  };
  let count = 0;
  const read = (): never => {
    count++;
    throw new CancelledError();
  };
  const updates = new SignedUpdates(
    {
      network: world.network,
      nodeKey: world.writers[0]?.node,
      role: { state: { ...world.state, pending: new Map([[id, update]]) } },
      fetcher: { lists: { read } },
    } as never,
    { signing: { pollAgain: () => undefined } } as never,
  );
  for (let i = 0; i < 40; i++) {
    updates.poll();
    await setImmediate();
  }
  return count;
}

test("the updates of a publisher wait after 16 abandoned attempts", async () => {
  assert.equal(await attempts(new ThresholdWorld(4), [0, 1, 2]), 16);
});

test("an update is not signed while it lacks a vote, an approval or a grant", async () => {
  const world = new ThresholdWorld(4);
  assert.equal(await attempts(world, [0, 1]), 0);
  const publishers = [world.publisher.publicKey, realSigner().publicKey];
  world.change({ kind: "grant", publishers, needs: 2, name: "builders", trees: ["files"] });
  assert.equal(await attempts(world, [0, 1, 2]), 0);
  const alone = [world.publisher.publicKey];
  world.change({ kind: "grant", publishers: alone, needs: 1, name: "p", trees: ["other"] });
  assert.equal(await attempts(world, [0, 1, 2]), 0);
});
