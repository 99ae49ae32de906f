// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { flagDays, limits } from "../../../src/core/base/index.ts";
import { checkedConfiguration } from "../../../src/core/committee/configuration.ts";
import {
  emptyMembership,
  networkOf,
  nextEpoch,
  plan,
  resizeCommittee,
  withdrawalFault,
} from "../../../src/core/committee/index.ts";
import { commitRule, dagGenesisSettings, mayStall } from "../../../src/core/dag/index.ts";
import { decide } from "../../../src/core/mirror/index.ts";
import { pbft } from "../../../src/core/pbft/index.ts";
import {
  algorithms,
  configuration,
  idOf,
  join,
  key,
  member,
  names,
  present,
  signed,
  tsMs,
  view,
} from "../../support/mirror/committee-cast.ts";

describe("a committee has 1 to 64 writers, whatever administrators sign", () => {
  test("adding a writer to a full committee is refused", () => {
    const members = Array.from({ length: limits.committeeWritersMax }, (_, i) => member(`w${i}`));
    const full = { ...configuration, ...dagGenesisSettings(members.length), members };
    const one = signed({ kind: "add", join: join("one more") }, ["a0"]);
    const decided = decide(emptyMembership, one, { ...view, configuration: full });
    assert.ok(!decided.ok && decided.error.code === "BAD_CHANGE");
  });

  test("the only writer of a committee cannot leave, even if it is convicted", () => {
    const alone = { ...configuration, ...dagGenesisSettings(1), members: [member("w0")] };
    const remove = signed({ kind: "remove", nodeKey: key("w0 node") }, ["a0"]);
    const decided = decide(emptyMembership, remove, { ...view, configuration: alone });
    assert.ok(!decided.ok && decided.error.code === "GENESIS_COUNT");
    const convicted = new Set([key("w0 node")]);
    const next = nextEpoch(emptyMembership, {
      configuration: alone,
      algorithms,
      convicted,
      tsMs: 0,
      protocol: 1,
    });
    assert.ok(next.ok);
    assert.deepEqual(next.value.retainedOffenders, [key("w0 node")]);
  });

  test("a removal whose addition was withdrawn waits, and keeps no epoch from ending", () => {
    const add = { id: idOf(0), change: { kind: "add", join: join("w4") } } as const;
    const remove = {
      id: idOf(1),
      change: { kind: "remove", nodeKey: key("w0 node") },
    } as const;
    const withdraw = { id: idOf(2), change: { kind: "withdraw", id: add.id } } as const;
    const left = [add, remove, withdraw].reduce(plan, emptyMembership);
    const now = { ...present, tsMs: flagDays.impossibleChangesWaitMs };
    const next = nextEpoch(left, now);
    assert.ok(next.ok, next.ok ? "" : next.error.detail);
    assert.deepEqual(names(next.value.configuration), ["w0", "w1", "w2", "w3"]);
    assert.deepEqual(next.value.waiting, [remove]);
    assert.deepEqual([...next.value.impossible.keys()], [remove.id]);
    const end = decide(left, signed({ kind: "end-epoch" }, ["a0", "a1"], now.tsMs + 1), {
      ...view,
      tsMs: now.tsMs,
    });
    assert.ok(end.ok && end.value.kind === "planned", "other changes are possible");
    const again = decide(left, signed(remove.change, ["a0", "a1"], now.tsMs + 1), {
      ...view,
      tsMs: now.tsMs,
    });
    assert.ok(again.ok && again.value.kind === "refused", "an impossible one is not planned");
    const [early, late] = [{ ...now, tsMs: now.tsMs - 1 }, now];
    const both = [add, remove].reduce(plan, emptyMembership);
    assert.ok(withdrawalFault(both, left, early) !== undefined, "until then, nobody withdraws it");
    assert.equal(withdrawalFault(both, left, late), undefined);
    assert.equal(withdrawalFault(left, left, early), undefined, "the plan was impossible before");
    const other = { id: idOf(3), change: { kind: "add", join: join("w5") } } as const;
    const ready = new Set([key("w5 node")]);
    const then = nextEpoch({ ...plan(left, other), ready }, now);
    assert.ok(
      then.ok && names(then.value.configuration).join() === "w1,w2,w3,w5",
      "it applies now",
    );
    const before = nextEpoch(left, early);
    assert.ok(!before.ok, "the past is judged as it was");
  });

  test("an empty committee is refused", () => {
    const empty = { ...configuration, faults: { n: 0, f: 0, c: 0, k: 0 }, members: [] };
    const checked = checkedConfiguration(empty, algorithms);
    assert.ok(!checked.ok && checked.error.code === "GENESIS_COUNT");
  });
});

test("a committee with more administrators than a change can have signatures is refused", () => {
  const administrators = Array.from({ length: limits.administratorsMax + 1 }, (_, i) =>
    key(`a${i}`),
  );
  const checked = checkedConfiguration({ ...configuration, administrators }, algorithms);
  assert.ok(!checked.ok && checked.error.code === "GENESIS_KEYS");
});

test("a genesis whose publishers no state can hold is refused", () => {
  const writers = ["w0", "w1", "w2", "w3"].map((name) => member(name));
  const publisher = { key: key("p"), name: "p", trees: ["a"] };
  const faulty = [
    { ...publisher, name: "p".repeat(limits.treeNameBytesMax + 1) },
    { ...publisher, trees: Array.from({ length: limits.grantsMax + 1 }, (_, i) => `a${i}`) },
    { ...publisher, trees: [`a/${"b".repeat(limits.grantBytesMax)}`] },
  ];
  for (const [i, one] of [publisher, ...faulty].entries()) {
    const genesis = {
      name: "x",
      timeMs: tsMs,
      ...dagGenesisSettings(4),
      publishers: [one],
      administrators: [],
    };
    assert.equal(networkOf({ ...genesis, writers }, algorithms).ok, i === 0);
  }
});

test("a budget of crash faults that breaks quorum intersection is refused", () => {
  const faults = { n: 4, f: 0, c: 3, k: 0 };
  for (const { consensus } of [
    dagGenesisSettings(4),
    { consensus: { algorithm: "pbft", parameters: {} } },
  ]) {
    const checked = checkedConfiguration({ ...configuration, faults, consensus }, [
      ...algorithms,
      pbft,
    ]);
    assert.equal(checked.ok, false);
  }
});

test("every algorithm configures a group founded by a split, whatever its size", () => {
  for (const algorithm of [...algorithms, pbft])
    for (const [n, f] of [
      [1, 0],
      [3, 0],
      [4, 1],
      [7, 2],
    ] as const) {
      const faults = { n, f, c: 0, k: 0 };
      const configured = algorithm.configureFraction(faults);
      assert.ok(configured.ok);
      const { identity } = configured.value;
      const usual = algorithm.configure(configured.value.parameters, faults);
      if (n > 3) assert.deepEqual(identity, usual.ok && usual.value.identity);
    }
});

test("no resize gives DUAL a budget with which it can stall, from protocol version 5 on", () => {
  const consensus = { algorithm: "dag", parameters: { rule: "dual", leadersPerRound: 3 } };
  const stalling = (protocol: number) =>
    [0, 1, 2, 3, 4].flatMap((c) =>
      Array.from({ length: 63 }, (_, i) => i + 1).flatMap((n) => {
        const faults = { n: 64, f: 1, c, k: 0 };
        const size = resizeCommittee({ consensus, faults }, n, { algorithms, protocol });
        assert.equal(size.ok, n >= 4 + 2 * c || (n === 1 && c === 0));
        const rule = size.ok ? commitRule("dual", size.value.faults) : size;
        return rule.ok && mayStall(rule.value) ? [{ n, c }] : [];
      }),
    );
  assert.deepEqual(stalling(4)[0], { n: 6, c: 1 });
  assert.deepEqual(stalling(5), []);
});
