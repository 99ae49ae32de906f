// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import {
  Author,
  type Digest,
  flagDays,
  limits,
  type PublicKey,
} from "../../../src/core/base/index.ts";
import {
  approve,
  areKeysUnused,
  type CommitteeChange,
  decodeConfiguration,
  type EpochConfiguration,
  emptyMembership,
  encodeConfiguration,
  isEnding,
  type Membership,
  networkOf,
  nextEpoch,
  plan,
  successorOf,
} from "../../../src/core/committee/index.ts";
import { dagGenesisSettings } from "../../../src/core/dag/index.ts";
import { isEpochEndDue } from "../../../src/core/mirror/governance/epoch-end.ts";
import { decide, readChange, signChange } from "../../../src/core/mirror/index.ts";
import { initialState, successorState } from "../../../src/core/replica/index.ts";

import {
  admins,
  algorithms,
  configuration,
  group,
  idOf,
  join,
  key,
  member,
  names,
  planned,
  present,
  signatures,
  signed,
  tsMs,
  view,
} from "../../support/mirror/committee-cast.ts";

describe("a change needs the signatures of several administrators", () => {
  const end: CommitteeChange = { kind: "end-epoch" };

  test("a change waits for the second signature, in whatever order they come", () => {
    const first = decide(emptyMembership, signed(end, ["a0"]), view);
    assert.ok(first.ok && first.value.kind === "waits");
    const both = signed(end, ["a1", "a0"]);
    const decided = decide(emptyMembership, both, view);
    assert.ok(decided.ok && decided.value.kind === "planned");
    assert.equal(decided.value.membership.endingMs, tsMs);
  });

  test("signatures in separate messages count together", () => {
    const first = signed(end, ["a0"]);
    const waits = decide(emptyMembership, first, view);
    assert.ok(waits.ok);
    const second = signChange(first.record, [signatures.signer("a2")]);
    assert.equal(second.id, first.id);
    const decided = decide(waits.value.membership, second, view);
    assert.ok(decided.ok && decided.value.kind === "planned");
    assert.equal(decided.value.membership.proposals.size, 0);
  });

  test("two signatures of one administrator count once", () => {
    const first = signed(end, ["a0"]);
    const waits = decide(emptyMembership, first, view);
    assert.ok(waits.ok);
    const again = decide(waits.value.membership, first, view);
    assert.ok(!again.ok && again.error.code === "KNOWN_SIGNATURE");
    const doubled = decide(emptyMembership, signed(end, ["a0", "a0"]), view);
    assert.ok(doubled.ok && doubled.value.kind === "waits");
  });

  test("signatures of strangers and forged signatures do not count", () => {
    const stranger = decide(emptyMembership, signed(end, ["mallory"]), view);
    assert.ok(!stranger.ok && stranger.error.code === "NOT_ADMINISTRATOR");
    const real = signed(end, ["a0"]);
    const forged = {
      ...real,
      signatures: [[key("a1"), real.signatures[0]?.[1] ?? new Uint8Array(64)] as const],
    };
    const read = decide(emptyMembership, forged, view);
    assert.ok(!read.ok && read.error.code === "NOT_ADMINISTRATOR");
  });

  test("a stranger cannot make himself an administrator", () => {
    const change = {
      kind: "administrators",
      administrators: [key("mallory")],
      threshold: 1,
    } as const;
    const alone = decide(emptyMembership, signed(change, ["mallory"]), view);
    assert.ok(!alone.ok && alone.error.code === "NOT_ADMINISTRATOR");
  });

  test("a new list of administrators needs the thresholds of both the old and the new list", () => {
    const change = {
      kind: "administrators",
      administrators: [key("b0"), key("b1")],
      threshold: 2,
    } as const;
    for (const by of [
      ["a0", "a1"],
      ["a0", "a1", "b0"],
      ["a0", "b0", "b1"],
    ]) {
      const waits = decide(emptyMembership, signed(change, by), view);
      assert.ok(waits.ok && waits.value.kind === "waits", by.join());
    }
    const decided = decide(emptyMembership, signed(change, ["a0", "a2", "b0", "b1"]), view);
    assert.ok(decided.ok && decided.value.kind === "planned");
    const next = nextEpoch(decided.value.membership, present);
    assert.ok(next.ok);
    assert.deepEqual(next.value.configuration.administrators, change.administrators);
    assert.equal(next.value.configuration.threshold, 2);
  });

  test("a change expires at its signed time, which cannot be too far ahead", () => {
    for (const untilMs of [tsMs, tsMs - 1, tsMs + limits.proposalMs + 1]) {
      const late = decide(emptyMembership, signed(end, ["a0", "a1"], untilMs), view);
      assert.ok(!late.ok && late.error.code === "EXPIRED_CHANGE");
    }
    const first = decide(emptyMembership, signed(end, ["a0"]), view);
    assert.ok(first.ok);
    const later = decide(first.value.membership, signed(end, ["a1"], tsMs + 5000), {
      ...view,
      tsMs: tsMs + 2000,
    });
    assert.ok(later.ok);
    assert.equal(later.value.membership.proposals.size, 1, "the expired proposal is forgotten");
  });

  test("each administrator has a limit of its own for open proposals", () => {
    let membership: Membership = emptyMembership;
    for (let i = 0; i < limits.proposalsPerAdministratorMax; i++) {
      const waits = decide(membership, signed(end, ["a0"]), view);
      assert.ok(waits.ok);
      membership = waits.value.membership;
    }
    const full = decide(membership, signed(end, ["a0"]), view);
    assert.ok(!full.ok && full.error.code === "TOO_MANY_PROPOSALS");
    assert.ok(
      decide(membership, signed(end, ["a1"]), view).ok,
      "another administrator still has room",
    );
  });

  test("a change for another network is refused", () => {
    const read = readChange(signed(end, ["a0"]).wire, "cd".repeat(32) as Digest);
    assert.ok(!read.ok && read.error.code === "WRONG_GROUP");
  });

  test("an impossible change is refused, even with enough signatures", () => {
    const change = { kind: "remove", nodeKey: key("nobody") } as const;
    const alone = decide(emptyMembership, signed(change, ["a0"]), view);
    assert.ok(!alone.ok && alone.error.code === "BAD_CHANGE");
    const both = decide(emptyMembership, signed(change, ["a0", "a1"]), view);
    assert.ok(both.ok && both.value.kind === "refused");
    const strange = { n: 4, f: 1, c: 0, k: 0 };
    const rule = {
      kind: "rule",
      faults: strange,
      consensus: { algorithm: "mine", parameters: {} },
    } as const;
    const unknown = decide(emptyMembership, signed(rule, ["a0", "a1"]), view);
    assert.ok(
      unknown.ok && unknown.value.kind === "refused",
      "an algorithm that this program does not know",
    );
  });
});

describe("the next epoch", () => {
  test("an epoch applies planned changes in order, and its size sets the fault budget", () => {
    const changes = planned(
      { kind: "add", join: join("w4") },
      { kind: "add", join: join("w5") },
      { kind: "add", join: join("w6") },
      { kind: "remove", nodeKey: key("w0 node") },
      { kind: "add", join: join("w7") },
    );
    const ready = new Set(["w4", "w5", "w6", "w7"].map((name) => key(`${name} node`)));
    const next = nextEpoch({ ...changes, ready }, present);
    assert.ok(next.ok);
    assert.deepEqual(names(next.value.configuration), ["w1", "w2", "w3", "w4", "w5", "w6", "w7"]);
    assert.deepEqual(next.value.configuration.faults, { n: 7, f: 2, c: 0, k: 0 });
    assert.equal(next.value.configuration.epoch, 5);
    const read = decodeConfiguration(encodeConfiguration(next.value.configuration));
    assert.deepEqual(read.ok && read.value, next.value.configuration);
  });

  test("a change waits until its new host is ready, and so do later changes of that host", () => {
    const replace = { kind: "replace", nodeKey: key("w1 node"), join: join("w4") } as const;
    const describe_: CommitteeChange = {
      kind: "describe",
      nodeKey: key("w4 node"),
      address: "elsewhere:1",
      http: "http://elsewhere",
      labels: {},
    };
    const next = nextEpoch(planned(replace, describe_), present);
    assert.ok(next.ok);
    assert.deepEqual(names(next.value.configuration), ["w0", "w1", "w2", "w3"]);
    assert.deepEqual(
      next.value.waiting.map(({ change }) => change.kind),
      ["replace", "describe"],
    );
    const ready = new Set([key("w4 node")]);
    const then = nextEpoch({ ...planned(replace, describe_), ready }, present);
    assert.ok(then.ok);
    assert.deepEqual(names(then.value.configuration), ["w0", "w4", "w2", "w3"]);
    assert.equal(then.value.configuration.members[1]?.address, "elsewhere:1");
  });

  test("a planned change that became impossible is left out", () => {
    const gone = { kind: "remove", nodeKey: key("gone node") } as const;
    const next = nextEpoch(planned(gone), present);
    assert.ok(next.ok && names(next.value.configuration).length === 4);
  });

  test("a planned removal waits until the writer that replaces it is ready", () => {
    const changes = planned(
      { kind: "remove", nodeKey: key("w0 node") },
      { kind: "add", join: join("w4") },
    );
    const early = nextEpoch(changes, present);
    assert.ok(early.ok, early.ok ? "" : early.error.detail);
    assert.deepEqual(names(early.value.configuration), ["w0", "w1", "w2", "w3"]);
    assert.deepEqual(
      early.value.waiting.map(({ change }) => change.kind),
      ["remove", "add"],
    );
    const then = nextEpoch({ ...changes, ready: new Set([key("w4 node")]) }, present);
    assert.ok(then.ok);
    assert.deepEqual(names(then.value.configuration), ["w1", "w2", "w3", "w4"]);
  });

  test("a rule that tolerates no faulty writer is refused", () => {
    const faults = { n: 4, f: 0, c: 0, k: 0 };
    const { consensus } = configuration;
    const next = nextEpoch(planned({ kind: "rule", faults, consensus }), present);
    assert.ok(!next.ok && next.error.code === "BAD_CHANGE");
  });

  test("an epoch ends after its length, or once a convicted writer can be removed", () => {
    const members = ["w0", "w1", "w2", "w3", "w4"].map((name) => member(name));
    const five = { ...configuration, ...dagGenesisSettings(5), members };
    const isDueAt = (ms: number, of: Partial<EpochConfiguration>, convicted: PublicKey[] = []) =>
      isEpochEndDue(emptyMembership, {
        ...view,
        configuration: { ...five, ...of },
        tsMs: tsMs + ms,
        convicted: new Set(convicted),
      });
    const hour = { lengthMs: 3_600_000 };
    assert.deepEqual([isDueAt(3_599_999, hour), isDueAt(3_600_000, hour)], [false, true]);
    const cheater = [key("w2 node")];
    assert.deepEqual([isDueAt(0, hour, cheater), isDueAt(0, {}, cheater)], [true, false]);
    assert.equal(isDueAt(1e12, {}), false, "an epoch without a length never ends by itself");
    const four = { ...configuration, ...hour };
    assert.equal(isDueAt(0, four, cheater), false, "three writers would tolerate no faulty one");
  });

  test("three writers bear one crash: a fourth makes them bear a liar, and none may leave", () => {
    const members = ["w0", "w1", "w2"].map((name) => member(name));
    const three = {
      ...present,
      isEverybodyReady: true,
      configuration: { ...configuration, ...dagGenesisSettings(3), members },
    };
    const faultsAfter = (change: CommitteeChange) => {
      const next = nextEpoch(planned(change), three);
      return next.ok ? next.value.configuration.faults : next.error.code;
    };
    assert.deepEqual(three.configuration.faults, { n: 3, f: 0, c: 1, k: 0 });
    const add = { kind: "add", join: join("w9") } as const;
    assert.deepEqual(faultsAfter(add), { n: 4, f: 1, c: 0, k: 0 });
    assert.equal(faultsAfter({ kind: "remove", nodeKey: key("w0 node") }), "BAD_CHANGE");
    const convicted = new Set([key("w0 node")]);
    const next = nextEpoch(emptyMembership, { ...three, convicted });
    assert.deepEqual(next.ok && next.value.retainedOffenders, [key("w0 node")]);
  });

  test("three writers that were fewer, or a split left, bear a crash from the flag day on", () => {
    const members = ["w0", "w1", "w2"].map((name) => member(name));
    const { consensus, faults } = dagGenesisSettings(3);
    const three = { ...configuration, epoch: 1, members, consensus, faults: { ...faults, c: 0 } };
    const before = { ...present, configuration: three };
    const after = { ...before, tsMs: flagDays.threeBearCrashMs };
    const crashes = (membership: Membership, at: typeof present) => {
      const next = nextEpoch(membership, at);
      return next.ok ? next.value.configuration.faults.c : next.error.code;
    };
    assert.deepEqual(
      [before, after].map((at) => crashes(emptyMembership, at)),
      [0, 1],
    );
    const rule = planned({ kind: "rule", faults, consensus });
    assert.deepEqual(
      [before, after].map((at) => crashes(rule, at)),
      ["RULE_BUDGET", 1],
    );
  });

  test("a removal that leaves no fault tolerance is refused", () => {
    const next = nextEpoch(planned({ kind: "remove", nodeKey: key("w0 node") }), present);
    assert.ok(!next.ok && next.error.code === "RULE_BUDGET");
  });

  test("a convicted writer is removed only if the others tolerate as many faults", () => {
    const convicted = new Set([key("w2 node")]);
    const four = nextEpoch(emptyMembership, { ...present, convicted });
    assert.ok(four.ok);
    assert.deepEqual(four.value.retainedOffenders, [key("w2 node")]);
    const ready = new Set([key("w4 node")]);
    const five = nextEpoch(
      { ...planned({ kind: "add", join: join("w4") }), ready },
      { ...present, convicted },
    );
    assert.ok(five.ok);
    assert.deepEqual(names(five.value.configuration), ["w0", "w1", "w3", "w4"]);
    assert.deepEqual(five.value.retainedOffenders, []);
  });

  test("a convicted writer of seven stays, because six tolerate fewer faults", () => {
    const members = ["w0", "w1", "w2", "w3", "w4", "w5", "w6"].map((name) => member(name));
    const seven = { ...configuration, ...dagGenesisSettings(7), members };
    const convicted = new Set([key("w2 node")]);
    const next = nextEpoch(emptyMembership, { ...present, configuration: seven, convicted });
    assert.ok(next.ok);
    assert.deepEqual(next.value.retainedOffenders, [key("w2 node")]);
    assert.equal(next.value.configuration.members.length, 7);
  });

  test("announced keys replace a writer's old ones, and other writers keep theirs", () => {
    const fresh = { blockKey: key("w1 block 5"), cosignKey: key("w1 cosign 5") };
    const keys = new Map([[key("w1 node"), fresh]]);
    const next = nextEpoch({ ...emptyMembership, keys }, present);
    assert.ok(next.ok);
    assert.equal(next.value.configuration.members[1]?.blockKey, fresh.blockKey);
    assert.equal(next.value.configuration.members[0]?.blockKey, key("w0 block"));
  });

  test("new keys must differ from those of all writers, announcements and joining hosts", () => {
    const own = { blockKey: key("x"), cosignKey: key("y") };
    const { planned: coming } = planned({ kind: "add", join: join("w4") });
    const around = { keys: new Map([[key("w0 node"), own]]), planned: coming };
    const z = key("z");
    for (const taken of [key("w3 block"), key("w3 node"), key("x"), key("w4 cosign"), z])
      assert.equal(areKeysUnused(configuration, around, { blockKey: taken, cosignKey: z }), false);
    assert.ok(areKeysUnused(configuration, around, { blockKey: key("q"), cosignKey: z }));
  });

  test("an ending epoch waits for new keys of all remaining writers, but not forever", () => {
    const ending = { ...emptyMembership, endingMs: tsMs };
    const next = { ...configuration, epoch: 5, members: configuration.members.slice(1) };
    const staying = configuration.members.slice(1).map(({ nodeKey }) => nodeKey);
    const keysFor = (of: readonly PublicKey[]) =>
      new Map(of.map((one) => [one, { blockKey: one, cosignKey: one }]));
    const at = (keys: Membership["keys"], nowMs: number): boolean =>
      isEnding({ ...ending, keys }, { configuration, next, tsMs: nowMs });
    assert.equal(at(keysFor(staying.slice(1)), tsMs + 1), false);
    assert.equal(at(keysFor(staying), tsMs), true, "a leaving writer is not awaited");
    assert.equal(at(new Map(), tsMs + limits.epochEndingMs), true);
    assert.equal(isEnding(emptyMembership, { configuration, next, tsMs }), false);
  });

  test("a host joins only with a request that its own keys signed", () => {
    const request = join("w4");
    const stolen = { ...request, member: { ...request.member, address: "mine:1" } };
    const change = { kind: "add", join: stolen } as const;
    const read = decide(emptyMembership, signed(change, ["a0", "a1"]), view);
    assert.ok(!read.ok && read.error.code === "NOT_POSSESSED");
  });

  test("a change that gives a host an invalid address is refused", () => {
    for (const [address, http] of [
      ["elsewhere", "http://elsewhere"],
      ["elsewhere:70000", "http://elsewhere"],
      ["else where:1", "http://elsewhere"],
      ["elsewhere:1", "ftp://elsewhere"],
      ["elsewhere:1", "http://"],
    ] as const) {
      const change = {
        kind: "describe",
        nodeKey: key("w0 node"),
        labels: {},
        address,
        http,
      } as Extract<CommitteeChange, { kind: "describe" }>;
      const read = decide(emptyMembership, signed(change, ["a0", "a1"]), view);
      assert.ok(read.ok && read.value.kind === "refused", `${address} ${http}`);
    }
  });

  test("a planned change can be withdrawn, an unknown one cannot", () => {
    const before = planned({ kind: "add", join: join("w4") });
    const withdraw = { kind: "withdraw", id: idOf(0) } as const;
    const after = plan(
      { ...before, ready: new Set([key("w4 node")]) },
      { id: idOf(9), change: withdraw },
    );
    assert.deepEqual([after.planned.length, after.ready.size], [0, 0]);
    const again = approve(
      after,
      { id: idOf(9), nonce: "", untilMs: tsMs + 1, change: withdraw, signers: admins },
      present,
    );
    assert.ok(again.ok && again.value.kind === "refused");
  });
});

test("a new epoch keeps planned changes, and maps convictions to the writers' new indices", () => {
  const made = networkOf(
    {
      name: "x",
      timeMs: tsMs,
      ...dagGenesisSettings(5),
      publishers: [],
      administrators: admins,
      writers: ["w0", "w1", "w2", "w3", "w4"].map((name) => member(name)),
    },
    algorithms,
  );
  assert.ok(made.ok);
  const before = made.value;
  const four = before.configuration.members.slice(1);
  const next = { ...before.configuration, ...dagGenesisSettings(4), epoch: 1, members: four };
  const at = { size: 0, root: new Uint8Array(32), note: "", commit: { index: 0, digest: group } };
  const network = successorOf(before, { configuration: next, at, tsMs });
  assert.ok(network.ok);
  const waiting = { kind: "add", join: join("w9") } as const;
  const state = {
    ...initialState(before),
    convicted: new Set([Author(0), Author(3)]),
    membership: { ...planned(waiting), next, erased: new Set([Author(1)]) },
  };
  const begun = successorState(state, network.value);
  assert.deepEqual([...begun.convicted], [2], "w0 has left, and w3 has another place");
  assert.deepEqual(
    begun.membership.planned.map(({ change }) => change.kind),
    ["add"],
  );
  assert.equal(begun.membership.next, undefined);
  assert.equal(begun.membership.erased.size, 0);
  assert.equal(begun.commit.digest, network.value.consensus.genesisDigest);
});
