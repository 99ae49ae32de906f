// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { type Digest, limits, Prng, runToEnd } from "../../../src/core/base/index.ts";
import type { Signer } from "../../../src/core/crypto/index.ts";
import {
  type Change,
  changesBetween,
  changesDigest,
  DirectoryStore,
  decodeChanges,
  decodeState,
  differences,
  encodeChanges,
  encodeState,
  fingerprint,
  hashedPath,
  lookup,
  messageKinds,
  PathHistory,
  type StageLink,
  signApproval,
  stateKeys,
  type UpdateRecord,
  type UpdateSource,
} from "../../../src/core/mirror/index.ts";
import type { Ledger } from "../../../src/core/mirror/ledger.ts";
import { Staging } from "../../../src/core/mirror/staging/staging.ts";
import type { ThresholdKey } from "../../../src/core/mirror/threshold/key-state.ts";
import { type Grant, withGrant } from "../../../src/core/mirror/update/policy.ts";
import { fakeSigner } from "../../support/consensus/dag-world.ts";
import { file, held, put, Replica, update } from "../../support/mirror/mirror-replica.ts";
import { tier } from "../../support/scope.ts";

const [admin, alice, bob] = ["admin", "alice", "bob"].map((name) => fakeSigner(name)) as [
  Signer,
  Signer,
  Signer,
];
const set = (path: string, text: string): Change => put(path, text, "anything");
const remove = (path: string): Change => ({ path, leaf: undefined, expect: "anything" });

interface Sending {
  readonly by?: Signer;
  readonly tree?: string;
  readonly stage?: StageLink;
  readonly source?: UpdateSource;
  readonly afterMs?: number;
}

class Network extends Replica {
  reads = 0;
  readonly directories = new DirectoryStore(
    (root) => {
      this.reads++;
      return this.data.get(stateKeys.node(root));
    },
    () => undefined,
  );

  constructor(protocol = 3, publishers = [alice, bob]) {
    super(admin, publishers);
    this.state = { ...this.state, protocol };
  }

  /** Returns the outcome of an update. */
  send(changes: readonly Change[], { by = alice, afterMs = 1, ...rest }: Sending = {}) {
    const { id, message } = update(this, by, changes, rest);
    this.run([message, ...[0, 1, 2].map((writer) => held(writer, id))], this.state.tsMs + afterMs);
    return this.outcomes().at(-1);
  }

  /** Publishes a part, and returns what the next list must name. */
  part(changes: readonly Change[], sending: Sending = {}): StageLink {
    const { stage, tree = stage?.name ?? "tree~s0000000" } = sending;
    assert.equal(this.send(changes, { ...sending, tree }), "published");
    const follows = changesDigest(encodeChanges({ tree, baseHeight: 0, changes, stage }));
    return { name: tree, follows };
  }

  root(tree = "tree"): Digest | undefined {
    const entry = lookup(this.directories, this.state.trees, [tree]);
    return entry?.kind === "directory" ? entry.root : undefined;
  }

  get trees(): string[] {
    return this.directories.list(this.state.trees).map(({ name }) => name);
  }

  grant(grant: Partial<Grant>, isThresholdKey = false): void {
    const whole = { publishers: [alice.publicKey], needs: 1, name: "a", trees: [], ...grant };
    const policy = withGrant(this.state.policy, whole, { isThresholdKey: () => isThresholdKey });
    assert.ok(policy.ok);
    this.state = { ...this.state, policy: policy.value };
  }

  get history(): PathHistory {
    const range = ({ start = "", end = "", reverse = false, limit = Infinity }) => {
      const keys = [...this.data.keys()].filter((key) => key >= start && key < end).sort();
      const chosen = (reverse ? keys.reverse() : keys).slice(0, limit);
      return chosen.map((key) => [key, this.data.get(key) ?? new Uint8Array()] as const);
    };
    return new PathHistory({ get: (key) => this.data.get(key), range }, "tree");
  }
}

function randomChanges(random: Prng, prefix: string): Change[] {
  const paths = Array.from({ length: 1 + random.below(60) }, () =>
    random.below(2) === 0 ? `${prefix}${random.below(90)}` : `d/${prefix}${random.below(40)}`,
  );
  return [...new Set(paths)].map((path) =>
    random.below(3) === 0 ? remove(path) : set(path, `${random.below(3)}`),
  );
}

describe("a staged update", () => {
  test(
    "changes its tree only with the switch, as if all its changes came after those of others",
    tier("ci"),
    () => {
      for (let seed = 1; seed <= 20; seed++) {
        const [random, staged, plain] = [new Prng(seed), new Network(), new Network()];
        const own: Change[][] = [];
        let stage: StageLink | undefined;
        for (let i = 0; i < 6; i++) {
          const others = randomChanges(random, i === 0 ? "own" : "other");
          if (random.below(3) > 0) for (const one of [staged, plain]) one.send(others, { by: bob });
          own.push(randomChanges(random, "own"));
          stage = staged.part(own[i] ?? [], stage && { stage });
          assert.equal(staged.root(), plain.root(), "a part leaves the tree alone");
          assert.equal(staged.state.stages.get(stage.name)?.base, plain.root());
        }
        const decoded = decodeState(encodeState(staged.state));
        assert.deepEqual(decoded.ok && decoded.value.stages, staged.state.stages);
        assert.equal(staged.send([set("last", "1")], stage && { stage }), "published");
        for (const changes of [...own, [set("last", "1")]]) plain.send(changes);
        assert.equal(staged.state.trees, plain.state.trees, `seed ${seed}`);
        assert.equal(staged.state.stages.size, 0);
      }
    },
  );

  test("may empty its staging tree on the way", () => {
    const network = new Network();
    network.send([set("a/b", "1")]);
    const stage = network.part([remove("a/b")]);
    assert.equal(network.send([set("a", "2")], { stage }), "published");
    assert.deepEqual(lookup(network.directories, network.root(), ["a"]), file("2"));
  });

  test("conflicts with another change of the same path, before or after its part", () => {
    for (const isBefore of [true, false]) {
      const network = new Network();
      network.send([set("a", "1")]);
      let stage = network.part([set("b", "1")]);
      const own = [put("a", "own", fingerprint(file("1")))];
      if (!isBefore) stage = network.part(own, { stage });
      network.send([set("a", "other")], { by: bob });
      const root = network.root();
      assert.equal(network.send(isBefore ? own : [set("c", "1")], { stage }), "conflict");
      assert.equal(network.root(), root);
    }
  });

  test("conflicts if others changed more than can be merged", tier("ci"), () => {
    const network = new Network();
    const stage = network.part([set("own", "1")]);
    const link = { kind: "link", target: "x".repeat(30) } as const;
    const many = Array.from({ length: limits.stageMergeChangesMax + 1 }, (_, i) => `${i}`);
    const others = many.map((path): Change => ({ path, leaf: link, expect: "absent" }));
    assert.equal(network.send(others, { by: bob }), "published");
    assert.equal(network.send([set("last", "1")], { stage }), "conflict");
  });

  test("conflicts if the few changes of others are too long to be merged", tier("ci"), () => {
    const network = new Network();
    const stage = network.part([set("own", "1")]);
    const leaf = { kind: "link", target: "x".repeat(4000) } as const;
    const others = Array.from(
      { length: 3400 },
      (_, i): Change => ({ path: `${i}`, leaf, expect: "absent" }),
    );
    assert.equal(network.send(others, { by: bob }), "published");
    assert.equal(network.send([set("last", "1")], { stage }), "conflict");
  });

  test("is continued only by its publisher, from its last part, with its source", () => {
    const network = new Network();
    const first = network.part([set("a", "1")]);
    const stage = network.part([set("b", "1")], { stage: first });
    const source = { kind: "http", url: "http://a", observers: 0 };
    for (const tree of ["tree", stage.name])
      for (const sending of [{ stage, by: bob }, { stage: first }, { stage, source }])
        assert.equal(network.send([set("c", "1")], { tree, ...sending }), "refused");
    assert.equal(network.send([set("c", "1")], { tree: stage.name }), "refused", "a second start");
    const unknown = { ...stage, name: "tree~s1111111" };
    assert.equal(network.send([set("c", "1")], { stage: unknown }), "expired");
    const list = { tree: "two", baseHeight: 0, changes: [set("c", "1")], stage };
    assert.equal(decodeChanges(encodeChanges(list)).ok, false, "a switch of another tree");
    assert.equal(network.send([set("c", "1")], { stage }), "published");
  });

  test("obeys the grant's paths and approvals in every part", () => {
    const network = new Network();
    const tree = "tree~s0000000";
    network.grant({ trees: ["tree/own"] });
    assert.equal(network.send([set("other/a", "1")], { tree }), "not-permitted");
    assert.equal(network.send([set("own/a", "1")], { tree: "two~s0000000" }), "not-permitted");
    const stage = network.part([set("own/a", "1")]);
    network.grant({ trees: ["tree"], needs: 2, publishers: [alice.publicKey, bob.publicKey] });
    network.send([set("own/b", "1")], { tree, stage });
    assert.equal(network.state.pending.size, 1);
  });

  test("cannot continue under a narrower grant, other approvers or a new signing rule", () => {
    const publishers = [admin.publicKey];
    const outcomeAfter = (grant: Partial<Grant>, isThresholdKey = false) => {
      const network = new Network();
      const stage = network.part([set("other/a", "1")]);
      network.grant(grant, isThresholdKey);
      const { id, message } = update(network, alice, [set("own/a", "1")], { stage });
      const approval = { ...message, kind: messageKinds.approval, bytes: signApproval(id, bob) };
      network.run([message, approval, ...[0, 1, 2].map((writer) => held(writer, id))]);
      return network.outcomes().at(-1);
    };
    assert.equal(outcomeAfter({ trees: ["tree/own"] }), "refused");
    const both = [alice.publicKey, bob.publicKey];
    assert.equal(outcomeAfter({ trees: ["tree"], needs: 2, publishers: both }), "refused");
    assert.equal(outcomeAfter({ publishers, trees: ["sign:ssh:tree/other/a"] }, true), "refused");
    assert.equal(outcomeAfter({ publishers, trees: ["sign:ssh:two/a"] }, true), "published");
    assert.equal(outcomeAfter({ trees: ["tree", "two"], perHour: 5000 }), "published");
  });

  test("has no part with a file that the writers sign", () => {
    const network = new Network();
    network.grant({ publishers: [admin.publicKey], trees: ["sign:ssh:tree/signed"] }, true);
    const key = { publicKey: admin.publicKey } as ThresholdKey;
    const ledger = { state: { ...network.state, thresholdKeys: new Map([["key", key]]) } };
    const staging = new Staging(ledger as unknown as Ledger, network.directories);
    const tree = "tree~s0000000";
    const owner = { publisher: alice.publicKey, tree } as UpdateRecord;
    const refusal = (path: string) =>
      runToEnd(staging.refusal(owner, { tree, baseHeight: 0, changes: [set(path, "1")] }));
    assert.deepEqual([refusal("signed"), refusal("other")], ["refused", undefined]);
  });

  test("leaves with the next height once its publisher has lost its rights", () => {
    const network = new Network();
    network.part([set("a", "1")]);
    network.grant({ trees: [] });
    network.send([set("a", "1")], { tree: "two", by: bob });
    assert.deepEqual(network.trees, ["two"]);
  });

  test("does not evict a running update of another tree", () => {
    const network = new Network();
    for (let i = 0; i < limits.stagesPerPublisherMax; i++)
      network.part([set("a", "1")], { tree: `tree${i}~s0000000` });
    const tree = "two~s0000000";
    assert.equal(network.send([set("a", "1")], { tree }), "busy");
    network.part([set("a", "1")], { tree, afterMs: limits.stageAbandonedMs });
    assert.deepEqual([network.trees.length, network.trees[0]], [4, "tree1~s0000000"]);
  });

  test("does not expire while it makes progress, and leaves with the next height after a week without", () => {
    const network = new Network();
    let stage = network.part([set("a", "1")]);
    for (const path of ["b", "c"]) {
      network.send([set(path, "1")], { tree: "two", afterMs: limits.stageIdleMs - 1 });
      stage = network.part([set(path, "1")], { stage });
    }
    network.send([set("d", "1")], { tree: "two", afterMs: limits.stageIdleMs + 1 });
    assert.deepEqual(network.trees, ["two"]);
    assert.equal(network.send([set("d", "1")], { stage }), "expired");
  });

  test("removes its publisher's abandoned attempts, and no running ones", () => {
    const network = new Network();
    network.part([set("a", "1")], { tree: "tree~s1111111" });
    network.part([set("a", "1")], { tree: "tree~s2222222", by: bob });
    network.part([set("a", "1")], { tree: "two~s3333333" });
    network.part([set("a", "1")], { tree: "tree~s4444444", afterMs: limits.stageAbandonedMs });
    network.send([set("b", "1")], { stage: network.part([set("a", "1")]) });
    assert.deepEqual(network.trees, ["tree", "tree~s2222222", "tree~s4444444", "two~s3333333"]);
  });

  test("is bounded per publisher first, and then in total", tier("ci"), () => {
    const count = limits.stagesMax / limits.stagesPerPublisherMax;
    const publishers = Array.from({ length: count }, (_, i) => fakeSigner(`p${i}`));
    const network = new Network(3, [alice, ...publishers]);
    let next = 0;
    const name = () => `tree~s${(next++).toString(16).padStart(7, "0")}`;
    for (const by of publishers)
      for (let i = 0; i <= limits.stagesPerPublisherMax; i++)
        network.part([set("a", "1")], { tree: name(), by });
    assert.equal(network.trees.length, limits.stagesMax);
    assert.ok(!network.trees.includes("tree~s0000000"), "the oldest one made room");
    assert.equal(network.send([set("a", "1")], { tree: name() }), "busy");
  });

  test("is refused below protocol version 3, as releases without it refuse it", () => {
    const network = new Network(2);
    assert.equal(network.send([set("a", "1")], { tree: "tree~s0000000" }), "not-permitted");
    const stage = { name: "tree~s0000000", follows: fingerprint(file("")) };
    assert.equal(network.send([set("a", "1")], { stage }), "malformed");
  });
});

describe("the history of paths", () => {
  test("dates a staged change by its switch, in a later second than the change before", () => {
    const network = new Network();
    network.send([set("a", "1"), set("same", "1")]);
    const abandoned = network.part([set("same", "2")], { tree: "tree~s1111111" });
    const stage = network.part([set("a", "2")]);
    assert.ok(abandoned.name !== stage.name);
    network.send([set("b", "1")], { stage });
    network.send([set("a", "3")]);
    const { history } = network;
    const heights = [1, 2, 3, 4, 5].map((height) => history.last("a", height));
    assert.deepEqual(
      heights.map((change) => [change?.height, Math.floor((change?.atMs ?? 0) / 1000)]),
      [1, 1, 1, 4, 5].map((height) => [height, Math.max(1, height - 2)]),
    );
    assert.deepEqual(
      [1, 2, 3, 4, 5].map((height) => history.next("a", height)),
      [4, 4, 4, 5, undefined],
    );
    assert.equal(history.last("same", 5)?.height, 1);
    assert.equal(history.next("same", 1), undefined);
  });

  test("keeps the times of other paths when a publisher changes its own many times a second", () => {
    const network = new Network();
    for (let i = 0; i < 30; i++) network.send([set("own/a", `${i}`)]);
    const before = network.history.latestMs("own/a");
    network.send([set("own/b", "1")], { stage: network.part([set("own/a", "staged")]) });
    network.send([set("InRelease", "1")], { by: bob });
    assert.ok(network.history.latestMs("InRelease") <= network.state.tsMs + 6000);
    const last = network.history.last("own/a", network.state.height);
    assert.deepEqual(last, { height: 32, atMs: before }, "no time decreases");
  });

  test("does not fall back to an older time after many abandoned attempts", () => {
    const network = new Network();
    network.send([set("a", "1")]);
    network.send([set("b", "1")], { stage: network.part([set("a", "2")]), afterMs: 9000 });
    for (let i = 0; i < 70; i++)
      network.part([set("a", "3")], { tree: `tree~s${`${i}`.padStart(7, "0")}` });
    assert.equal(network.history.last("a", network.state.height), undefined);
    network.send([set("a", "4")], { afterMs: 9000 });
    assert.equal(network.history.last("a", network.state.height)?.atMs, network.state.tsMs);
  });

  test("gives a signer the same time on a host that has removed the times that are past", () => {
    const network = new Network();
    network.send([set("InRelease", "1")]);
    network.data.delete(stateKeys.lastChange(hashedPath("tree", "InRelease")));
    assert.equal(network.history.latestMs("InRelease"), network.state.tsMs);
  });

  test("has no entry per file for a new tree", () => {
    const network = new Network();
    const stage = network.part(Array.from({ length: 50 }, (_, i) => set(`${i}`, "1")));
    network.send([set("last", "1")], { stage, afterMs: 5000 });
    assert.ok([...network.data.keys()].filter((key) => /^[pq]\//.test(key)).length <= 6);
    assert.deepEqual(network.history.last("7", 2), { height: 2, atMs: network.state.tsMs });
    assert.equal(network.history.latestMs("7"), network.state.tsMs);
  });
});

test("the changes between two trees are their differences, at the cost of the nodes that differ", () => {
  const [network, random] = [new Network(), new Prng(1)];
  const between = (before: Digest | undefined) =>
    [...changesBetween(network.directories, { before, after: network.root() })].filter(
      (item) => typeof item !== "number",
    );
  for (let i = 0; i < 30; i++) {
    const before = network.root();
    network.send(randomChanges(random, "f"));
    const expected = [...differences(network.directories, { before, after: network.root() })];
    assert.deepEqual(
      new Map(between(before).map(({ path, leaf }) => [path, leaf])),
      new Map(expected.map(({ path, after }) => [path, after])),
    );
  }
  network.send(Array.from({ length: 3000 }, (_, i) => set(`wide/${i}`, "1")));
  const before = network.root();
  network.send([set("wide/7", "2")]);
  network.reads = 0;
  assert.equal(between(before).length, 1);
  assert.ok(network.reads <= 16, `${network.reads} nodes`);
});
