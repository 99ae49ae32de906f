import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { Author } from "../../../src/core/base/index.ts";
import { messageKinds, readSharings } from "../../../src/core/mirror/index.ts";
import { chooseFallbacks } from "../../../src/core/mirror/threshold/fallbacks.ts";
import { withWrongShares } from "../../support/mirror/threshold-lies.ts";
import { jointLies, lying, ThresholdWorld } from "../../support/mirror/threshold-world.ts";
import { whenThorough } from "../../support/scope.ts";

test(
  "the only good sharing stays while two liars cheat another writer in each epoch",
  whenThorough,
  () => {
    const world = new ThresholdWorld(7, 1);
    world.isRestarting = false;
    const all = [...world.writers];
    const [liars, honest] = [all.slice(0, 2), all.slice(2)];
    const talkWithLiarsFirst = (): void => {
      const view = {
        state: world.state,
        get: world.get,
        configuration: world.network.configuration,
      };
      for (const [author, liar] of liars.entries())
        for (const [what, word] of liar.holder.poll(view, [])) {
          const bytes = liar.lie(word, what, liar);
          if (bytes) world.order({ author: Author(author), kind: messageKinds.joint, bytes });
        }
      world.talk();
    };
    // One liar is excluded at once, so that the first sharing has no more confirmations than the later ones.
    const unsound = jointLies["deals one coefficient more"];
    for (const liar of liars.slice(0, 1))
      liar.lie = lying(
        (body, view) => (body.kind === "deals" ? unsound(body, view) : undefined),
        world,
      );
    world.change({ kind: "joint-key", name: "k" });
    talkWithLiarsFirst();
    for (const late of honest.slice(0, 4)) {
      const victims = [all.indexOf(late) + 1];
      for (const writer of honest) writer.lie = (wire) => (writer === late ? undefined : wire);
      for (const liar of liars)
        liar.lie = lying(
          (body, { word }) => (body.kind === "deals" ? withWrongShares(word, victims) : body),
          world,
        );
      world.follow(all);
      talkWithLiarsFirst();
    }
    assert.deepEqual(
      readSharings("k", world).fallbacks.map(({ epoch }) => epoch),
      [0, 2, 3],
    );
  },
);

test("no confirmations evict the oldest sharing, or the last one that ended its epoch without blame", () => {
  const configuration = { members: ["a", "b", "c", "d"].map((nodeKey) => ({ nodeKey })) };
  const records = {
    ledger: { state: { protocol: 5 } },
    config: { configuration, configurationOf: () => configuration },
  };
  const resharing = fc.record({
    isInNextEpoch: fc.boolean(),
    silent: fc.integer({ min: 1, max: 4 }),
    isBlamed: fc.boolean(),
  });
  const holds = fc.property(fc.array(resharing, { minLength: 12, maxLength: 12 }), (all) => {
    const oldest = { epoch: 0, confirmed: new Set([1, 2, 3, 4]), faulty: new Set<number>() };
    let [current, unblamed] = [oldest, oldest];
    let fallbacks: readonly object[] = [];
    for (const { isInNextEpoch, silent, isBlamed } of all) {
      if (isInNextEpoch && current.faulty.size === 0) unblamed = current;
      const finished = {
        epoch: current.epoch + Number(isInNextEpoch),
        confirmed: new Set([1, 2, 3, 4].filter((index) => index !== silent)),
        faulty: new Set(isBlamed ? [4] : []),
      };
      fallbacks = chooseFallbacks([...fallbacks, current] as never, finished, records as never);
      assert.ok(fallbacks.length <= 3 && fallbacks[0] === oldest && fallbacks.includes(unblamed));
      current = finished;
    }
  });
  fc.assert(holds, { numRuns: 1000 });
});
