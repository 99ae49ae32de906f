// Tier: quick
import assert from "node:assert/strict";
import { describe, type TestContext, test } from "node:test";
import { Author, limits } from "../../../src/core/base/index.ts";
import { Administration } from "../../../src/core/mirror/governance/administration.ts";
import {
  decodeLeaf,
  encodeState,
  type LogLeaf,
  MissingNodeError,
  messageKinds,
  type OrderedMessage,
  type SkipLeaf,
  stateKeys,
} from "../../../src/core/mirror/index.ts";
import { Ledger } from "../../../src/core/mirror/ledger.ts";
import { fakeSigner } from "../../support/consensus/dag-world.ts";
import { held, noise, put, Replica, update } from "../../support/mirror/mirror-replica.ts";

const [admin, alice, bob] = [fakeSigner("admin"), fakeSigner("alice"), fakeSigner("bob")];

function replicaAt(protocol: number): Replica {
  const replica = new Replica(admin, [alice, bob]);
  replica.state = { ...replica.state, protocol };
  replica.maySkip = true;
  return replica;
}

/** Runs `bug` before each leaf is appended. */
function plant(t: TestContext, bug: (leaf: LogLeaf, ledger: Ledger) => void): void {
  const { append } = Ledger.prototype;
  t.mock.method(Ledger.prototype, "append", function (this: Ledger, leaf: LogLeaf) {
    bug(leaf, this);
    return append.call(this, leaf);
  });
}

const isPoison = (leaf: LogLeaf): boolean => leaf.kind === "update" && leaf.tree.endsWith("poison");

function throwOnPoison(leaf: LogLeaf): void {
  if (isPoison(leaf)) throw new Error("planted");
}

/** Makes every message of the kind `policy` throw. */
function plantInPolicies(t: TestContext): (author: number, byte: number) => OrderedMessage {
  t.mock.method(Administration.prototype, "onPolicy", () => assert.fail("planted"));
  return (author, byte) => ({
    author: Author(author),
    kind: messageKinds.policy,
    bytes: Uint8Array.of(byte),
  });
}

function skipsOf({ data }: Replica): SkipLeaf[] {
  return [...data].flatMap(([key, value]) => {
    const leaf = key.startsWith("S/") ? decodeLeaf(value) : undefined;
    return leaf?.ok && leaf.value.kind === "skip" ? [leaf.value] : [];
  });
}

const unitsOf = (replica: Replica): string[] => skipsOf(replica).map(({ unit }) => unit);
const quorum = (...updates: ReturnType<typeof update>[]): OrderedMessage[] =>
  [0, 1, 2].map((author) => held(author, ...updates.map(({ id }) => id)));

/** Removes the bug, and executes the same batch with the logged skips, as a later release would. */
function assertReplays(t: TestContext, first: Replica, messages: readonly OrderedMessage[]): void {
  t.mock.restoreAll();
  const later = replicaAt(first.state.protocol);
  for (const [digest, list] of first.changes) later.changes.set(digest, list);
  later.knownSkips = skipsOf(first);
  later.run(messages);
  assert.deepEqual(encodeState(later.state), encodeState(first.state));
  assert.deepEqual(later.data, first.data);
}

for (const protocol of [1, 2])
  describe(`execution that throws, at protocol version ${protocol}`, () => {
    test("skips the message, logs its commit and author, and executes the others", (t) => {
      const replica = replicaAt(protocol);
      const poison = plantInPolicies(t);
      const good = update(replica, alice, [put("a", "1")]);
      const batch = [good.message, poison(3, 0), ...quorum(good)];
      replica.run(batch);
      assert.deepEqual(replica.outcomes(), ["published"]);
      const facts = skipsOf(replica).map(({ unit, commit, author }) => [
        unit,
        commit.index,
        author,
      ]);
      assert.deepEqual(facts, [["message", 1, 3]]);
      assertReplays(t, replica, batch);
      plantInPolicies(t);
      replica.events.length = 0;
      replica.run([poison(3, 1)]);
      assert.deepEqual(
        replica.events.map(({ type }) => type),
        ["skipped", "checkpoint-due"],
      );
    });

    test("refuses the update, and keeps the other votes of the same message", (t) => {
      const replica = replicaAt(protocol);
      plant(t, throwOnPoison);
      const bad = update(replica, alice, [put("a", "1")], { tree: "t-poison" });
      const good = update(replica, bob, [put("a", "1")]);
      const batch = [bad.message, good.message, ...quorum(bad, good)];
      replica.run(batch);
      assert.deepEqual(replica.outcomes(), ["refused", "published"]);
      assert.deepEqual([replica.state.height, replica.state.pending.size], [1, 0]);
      assert.deepEqual(unitsOf(replica), ["update"]);
      assertReplays(t, replica, batch);
    });

    test("refuses an update whose expiry throws, and expires the others", (t) => {
      const replica = replicaAt(protocol);
      plant(t, throwOnPoison);
      const trees = ["t-poison", "tree"];
      replica.run(trees.map((tree) => update(replica, alice, [put("a", "1")], { tree }).message));
      replica.run([noise], replica.state.tsMs + limits.pendingUpdateMs + 1);
      assert.deepEqual(replica.outcomes(), ["refused", "expired"]);
    });

    test("skips the enclosing message if the refusal throws too", (t) => {
      const replica = replicaAt(protocol);
      plant(t, (leaf) => assert.notEqual(leaf.kind, "update"));
      const bad = update(replica, alice, [put("a", "1")]);
      const batch = [bad.message, ...quorum(bad)];
      replica.run(batch);
      assert.deepEqual(unitsOf(replica), ["message"]);
      assertReplays(t, replica, batch);
    });

    test("skips a task, and at last the batch", (t) => {
      const replica = replicaAt(protocol);
      t.mock.method(Administration.prototype, "endIfDue", () => assert.fail("planted"));
      replica.run([noise]);
      assert.deepEqual(unitsOf(replica), ["epoch-end"]);
      assertReplays(t, replica, [noise]);

      const other = replicaAt(protocol);
      const { checkpoint } = Ledger.prototype;
      t.mock.method(Ledger.prototype, "checkpoint", function (this: Ledger) {
        assert.equal(this.state.height, 0);
        checkpoint.call(this);
      });
      const one = update(other, alice, [put("a", "1")]);
      other.run([one.message, ...quorum(one)]);
      assert.deepEqual(unitsOf(other), ["batch"]);
      assertReplays(t, other, [one.message, ...quorum(one)]);
    });

    test("executes a batch again only a few times for one author or publisher", (t) => {
      const replica = replicaAt(protocol);
      const poison = plantInPolicies(t);
      let attempts = 0;
      plant(t, (leaf) => {
        if (leaf.kind === "commit") attempts++;
        throwOnPoison(leaf);
      });
      const bad = Array.from({ length: 10 }, () =>
        update(replica, alice, [put("a", "1")], { tree: "t-poison" }),
      );
      const good = update(replica, bob, [put("a", "1")]);
      const batch = [
        ...Array.from({ length: 100 }, (_, i) => poison(0, i)),
        ...[...bad, good].map(({ message }) => message),
        ...quorum(...bad, good),
      ];
      replica.run(batch);
      assert.equal(attempts, 9);
      assert.deepEqual(unitsOf(replica), ["messages", "updates"]);
      assert.deepEqual(replica.outcomes(), [...bad.map(() => "refused"), "published"]);
      assertReplays(t, replica, batch);
    });

    test("passes on errors of the store", (t) => {
      const replica = replicaAt(protocol);
      const [one, two] = ["a", "b"].map((path) => update(replica, alice, [put(path, "1")]));
      assert.ok(one !== undefined && two !== undefined);
      replica.run([one.message, ...quorum(one)]);
      const broken = new Error("the disk failed");
      const get = t.mock.method(replica.data, "get");
      get.mock.mockImplementationOnce(() => assert.fail(broken));
      assert.throws(() => replica.run([two.message]), broken);
      for (const key of replica.data.keys()) if (key.startsWith("n/")) replica.data.delete(key);
      assert.throws(() => replica.run([two.message, ...quorum(two)]), MissingNodeError);
    });
  });

test("a known skip applies only to the commit and epoch that it names", (t) => {
  const first = replicaAt(2);
  const batch = [plantInPolicies(t)(0, 0)];
  first.run(batch);
  t.mock.restoreAll();
  const [skip] = skipsOf(first);
  assert.ok(skip?.id !== undefined);
  const later = replicaAt(2);
  later.knownSkips = [
    { ...skip, epoch: 1 },
    { ...skip, commit: { index: 1, digest: skip.id } },
  ];
  later.run(batch);
  assert.deepEqual(unitsOf(later), []);
});

describe("the check of what a batch wrote", () => {
  const bugs: Readonly<Record<string, (ledger: Ledger) => void>> = {
    "a store value that does not decode": ({ writes }) =>
      writes.set(stateKeys.snapshot(7), Uint8Array.of(1)),
    "a value that no snapshot takes": ({ writes }) =>
      writes.set(stateKeys.appended(7), new Uint8Array(limits.snapshotPieceBytesMax)),
    "a key that no snapshot takes": ({ writes }) => writes.set("?/a", new Uint8Array(0)),
    "a field of the state beyond its bound": (ledger) => {
      ledger.state = { ...ledger.state, protocolRelease: "x".repeat(10_000) };
    },
    "an entry of a large map": (ledger) => {
      const updates = new Map([...ledger.state.quotaUsage.updates, [alice.publicKey, -1]]);
      ledger.state = { ...ledger.state, quotaUsage: { hour: 0, updates } };
    },
  };
  for (const [name, bug] of Object.entries(bugs))
    test(`skips the unit that wrote ${name}, from version 2 on`, (t) => {
      plant(t, (leaf, ledger) => isPoison(leaf) && bug(ledger));
      const run = (replica: Replica): OrderedMessage[] => {
        const good = update(replica, bob, [put("a", "1")]);
        const bad = update(replica, alice, [put("a", "1")], { tree: "t-poison" });
        const batch = [good.message, bad.message, ...quorum(good, bad)];
        replica.run(batch);
        return batch;
      };
      const [old, checked] = [replicaAt(1), replicaAt(2)];
      run(old);
      assert.deepEqual(old.outcomes(), ["published", "published"]);
      const batch = run(checked);
      assert.deepEqual(checked.outcomes(), ["published", "refused"]);
      assertReplays(t, checked, batch);
    });
});
