// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { Author, defined } from "../../../src/core/base/index.ts";
import {
  messageKinds,
  openSessions,
  readSharings,
  stateKeys,
} from "../../../src/core/mirror/index.ts";
import { holdersNeeded } from "../../../src/core/mirror/threshold/dkg-v2.ts";
import { chooseFallbacks } from "../../../src/core/mirror/threshold/fallbacks.ts";
import { withWrongShares } from "../../support/mirror/threshold-lies.ts";
import { jointLies, lying, ThresholdWorld, Writer } from "../../support/mirror/threshold-world.ts";
import { tier } from "../../support/scope.ts";

test(
  "the only good sharing stays while two liars cheat another writer in each epoch",
  tier("ci"),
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
      [0, 1, 2],
    );
  },
);

test("a key keeps a sharing that enough honest writers confirmed, until its committee has changed twice", async () => {
  const resharing = fc.record({
    // Mostly the same committee.
    replaced: fc.integer({ min: 0, max: 30 }),
    silent: fc.subarray([1, 2, 3, 4, 5, 6, 7], { minLength: 1, maxLength: 2 }),
  });
  const holds = fc.property(fc.array(resharing, { minLength: 15, maxLength: 15 }), (all) => {
    const faults = { n: 7, f: 2, c: 0, k: 0 };
    const configurations = [
      { epoch: 0, faults, members: [..."abcdeXY"].map((nodeKey) => ({ nodeKey })) },
    ];
    const sharingOf = (epoch: number, changes: number, silent: readonly number[]) => ({
      epoch,
      changes,
      holders: { threshold: 5 },
      confirmed: new Set([1, 2, 3, 4, 5, 6, 7].filter((index) => !silent.includes(index))),
    });
    const isGood = ({ confirmed }: ReturnType<typeof sharingOf>): boolean =>
      [1, 2, 3, 4, 5].every((index) => confirmed.has(index));
    let [stored, changes] = [[sharingOf(0, 0, [1, 2])], 0];
    for (const [i, { replaced, silent }] of all.entries()) {
      const members = defined(configurations[i], "an epoch").members.map((one, j) =>
        j === replaced ? { nodeKey: `new ${i}` } : one,
      );
      changes += Number(replaced < 7);
      const configuration = { epoch: i + 1, faults, members };
      configurations.push(configuration);
      const config = { configuration, configurationOf: (epoch: number) => configurations[epoch] };
      const finished = sharingOf(i + 1, changes, silent);
      const records = { ledger: { state: { protocol: 5 } }, config };
      const kept = chooseFallbacks(stored as never, finished, records as never);
      if (kept === undefined) continue;
      assert.ok(kept.length <= 3 && kept[0]?.epoch === 0);
      const good = stored.findLast(isGood);
      stored = [...(kept as unknown as typeof stored), finished];
      if (good !== undefined && good.changes + 2 > changes) assert.ok(stored.some(isGood));
    }
  });
  await fc.assert(holds, { numRuns: 1000 });
});

test(
  "a resharing that would evict a needed fallback waits quietly for more confirmations",
  tier("ci"),
  () => {
    const world = new ThresholdWorld(4);
    world.isRestarting = false;
    world.change({ kind: "joint-key", name: "k" });
    world.talk();
    const writers = world.writers.with(0, new Writer("new", () => world.network.group));
    for (const away of writers) {
      for (const writer of writers)
        writer.lie = (wire, what) =>
          writer === away && what.startsWith("verify") ? undefined : wire;
      world.follow(writers);
      world.talk();
    }
    const epochs = () => {
      const { current, fallbacks } = readSharings("k", world);
      return [...fallbacks, current].map((sharing) => sharing?.epoch);
    };
    assert.deepEqual(epochs(), [0, 1, 2, 3]);
    const view = { state: world.state, get: world.get, configuration: world.network.configuration };
    const { holder } = defined(writers[0], "a writer");
    holder.poll(view, []);
    assert.deepEqual([holder.finishesAtMs, holder.overdue], [Number.POSITIVE_INFINITY, []]);
    for (const writer of writers) writer.lie = (wire) => wire;
    world.talk();
    assert.deepEqual(epochs(), [4]);
  },
);

test("a blame removes a false dealing from every session that has it", () => {
  const world = new ThresholdWorld(4);
  world.change({ kind: "joint-key", name: "k" });
  world.talk();
  const sharing = defined(world.get(stateKeys.currentSharing("k")), "a sharing");
  world.data.set(stateKeys.fallbackSharing("k"), sharing);
  world.follow(world.writers);
  const view = () => ({
    state: world.state,
    get: world.get,
    configuration: world.network.configuration,
  });
  defined(world.writers[0], "a writer").lie = lying(
    (body, { word }) => (body.kind === "deals" ? withWrongShares(word, [4]) : body),
    world,
  );
  for (const [author, writer] of world.writers.entries()) {
    const [[what, word] = []] = writer.holder.poll(view(), []);
    const bytes = writer.lie(defined(word, "a dealing or a blame"), what ?? "", writer);
    world.order({ author: Author(author), kind: messageKinds.joint, bytes: defined(bytes, "it") });
  }
  const sessions = openSessions("k", readSharings("k", world), view());
  assert.deepEqual(
    sessions.map(({ dealings }) => [...dealings.keys()]),
    [
      [2, 3],
      [2, 3],
    ],
  );
});

test("shares count as confirmed only if enough remain after f lies and c crashes", () => {
  const needed = (protocol: number, [n, f, c]: readonly number[]): number =>
    holdersNeeded({ configuration: { faults: { n, f, c, k: 0 } }, state: { protocol } } as never);
  assert.deepEqual([needed(5, [6, 1, 1]), needed(4, [6, 1, 1]), needed(5, [3, 0, 1])], [6, 5, 2]);
});

test("a dealing enters every session whose sharing gives its dealer that share", () => {
  const world = new ThresholdWorld(4);
  world.change({ kind: "joint-key", name: "k" });
  world.talk();
  // A faulty dealer can make the shares of one writer equal. Here those of all are.
  const sharing = defined(world.get(stateKeys.currentSharing("k")), "a sharing");
  world.data.set(stateKeys.fallbackSharing("k"), sharing);
  world.follow(world.writers);
  const view = () => ({
    state: world.state,
    get: world.get,
    configuration: world.network.configuration,
  });
  const [bytes] = defined(world.writers[0], "a writer").holder.poll(view(), []).values();
  world.order({ author: Author(0), kind: messageKinds.joint, bytes: defined(bytes, "a dealing") });
  const sessions = openSessions("k", readSharings("k", world), view());
  assert.deepEqual(
    sessions.map(({ dealings }) => [...dealings.keys()]),
    [[1], [1]],
  );
});
