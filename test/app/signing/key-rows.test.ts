// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { ThresholdKeyService } from "../../../src/app/host/signing/threshold-key-service.ts";
import { withWrongShares } from "../../support/mirror/threshold-lies.ts";
import { lying, ThresholdWorld } from "../../support/mirror/threshold-world.ts";

/** What a host of this world lists about the progress of its only key. */
function progressOf(world: ThresholdWorld) {
  const deps = {
    network: world.network,
    role: { state: world.state },
    store: { state: { get: world.get } },
    archive: { outcome: () => undefined },
  };
  const [row] = new ThresholdKeyService(deps as never, { exposureOf: () => "none" }).rows();
  const { waitsFor, unconfirmed, isBlamed } = row ?? {};
  return { waitsFor, unconfirmed, isBlamed };
}

test("a host names the writer that has not confirmed a resharing, and reports its late blame", () => {
  const world = new ThresholdWorld(4);
  world.change({ kind: "joint-key", name: "k" });
  world.talk();
  const none = { waitsFor: undefined, unconfirmed: undefined, isBlamed: undefined };
  assert.deepEqual(progressOf(world), none);

  const [liar, , , victim] = world.writers;
  assert.ok(liar && victim);
  const names = world.network.writers.map(({ name }) => name);
  liar.lie = lying(
    (body, { word }) => (body.kind === "deals" ? withWrongShares(word, [4]) : body),
    world,
  );
  victim.lie = () => undefined;
  world.follow(world.writers);
  assert.deepEqual(progressOf(world), { ...none, waitsFor: names });
  world.talk();
  assert.deepEqual(progressOf(world), { ...none, unconfirmed: [names[3]], isBlamed: false });

  for (const writer of world.writers) writer.lie = () => undefined;
  victim.lie = (wire, what) => (what.startsWith("deal") ? undefined : wire);
  world.talk();
  const { isBlamed, waitsFor } = progressOf(world);
  assert.equal(isBlamed, true);
  assert.ok(waitsFor?.includes(names[1] ?? ""), "the repair waits for the dealers");
});
