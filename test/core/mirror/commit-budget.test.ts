// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { type Digest, limits } from "../../../src/core/base/index.ts";
import type { Signer } from "../../../src/core/crypto/index.ts";
import {
  type Change,
  changesDigest,
  decodeState,
  encodeChanges,
  encodeState,
  genesisState,
  stagingTreeName,
  stateKeys,
} from "../../../src/core/mirror/index.ts";
import { PublishingBudget } from "../../../src/core/mirror/update/commit-budget.ts";
import { fakeSigner } from "../../support/consensus/dag-world.ts";
import { group, held, put, Replica, update } from "../../support/mirror/mirror-replica.ts";

describe("what one commit may publish", () => {
  const [admin, alice, bob] = [fakeSigner("admin"), fakeSigner("alice"), fakeSigner("bob")];

  test("a commit publishes one longest list per publisher, and refuses the others as busy", () => {
    const replica = new Replica(admin, [alice, bob]);
    // These updates claim lists of almost 256 MiB. Those within the budget turn out to be malformed.
    const tooLong = limits.changeListBytesMax - 1000;
    const of = (signer: Signer, count: number) =>
      Array.from({ length: count }, () => update(replica, signer, [put("a", "1")], { tooLong }));
    const all = [...of(alice, 3), ...of(bob, 2)];
    replica.run(all.map(({ message }) => message));
    const ids = all.map(({ id }) => id);
    replica.run([held(0, ...ids), held(1, ...ids)]);
    replica.run([held(2, ...ids)]);
    assert.deepEqual(replica.outcomes(), ["malformed", "busy", "busy", "malformed", "busy"]);
    const later = update(replica, alice, [put("a", "1")]);
    replica.run([later.message, ...[0, 1, 2].map((author) => held(author, later.id))]);
    assert.equal(replica.outcomes().at(-1), "published", "the next commit has a new budget");
  });

  test("all publishers of a commit share the budget of two; the next commit has a new budget", () => {
    const signers = Array.from({ length: 4 }, (_, i) => fakeSigner(`p${i}`));
    const replica = new Replica(admin, signers);
    const tooLong = limits.changeListBytesMax - 1000;
    const all = signers.map((signer) => update(replica, signer, [put("a", "1")], { tooLong }));
    replica.run(all.map(({ message }) => message));
    const ids = all.map(({ id }) => id);
    for (const author of [0, 1, 2]) replica.run([held(author, ...ids)]);
    assert.deepEqual(replica.outcomes(), ["malformed", "malformed", "busy", "busy"]);
  });

  test("a list is charged for its directories from version 5 on", (t) => {
    const { mock } = t.mock.method(PublishingBudget.prototype, "takeChanges");
    for (const protocol of [4, 5]) {
      const replica = new Replica(admin, [alice]);
      replica.state = { ...replica.state, protocol };
      const { id, message } = update(replica, alice, [put("a/b/c/f", "1"), put("a/d/e/f", "1")]);
      replica.run([message, ...[0, 1, 2].map((author) => held(author, id))]);
      assert.equal(mock.calls.at(-1)?.arguments[1], protocol === 5 ? 5 : 2);
    }
  });

  /** A replica with the rules and the budget of a new network. */
  function newReplica(): Replica {
    const replica = new Replica(admin, [alice]);
    const { protocol, commitChanges } = genesisState({
      ...replica.state,
      commit: group,
      timeMs: 0,
      protocol: 6,
    });
    replica.state = { ...replica.state, protocol, commitChanges };
    return replica;
  }

  test("a new network refuses a longer list by its signed size, so that no host fetches it", () => {
    const replica = newReplica();
    const tooLong = 27_000_000;
    replica.run([update(replica, alice, [put("a", "1")], { tooLong }).message]);
    assert.deepEqual(replica.outcomes(), ["malformed"]);
    assert.ok(replica.events.every(({ type }) => type !== "accepted"));
  });

  test("a list beyond the budget is malformed, and one beyond what is left of it is busy", () => {
    const replica = newReplica();
    assert.equal(replica.state.commitChanges, 100_000);
    replica.state = { ...replica.state, commitChanges: 3 };
    const all = [
      ["a", "b", "c", "d"],
      ["e", "f"],
      ["g", "h"],
    ].map((paths) =>
      update(
        replica,
        alice,
        paths.map((path) => put(path, "1")),
      ),
    );
    const ids = all.map(({ id }) => id);
    replica.run([
      ...all.map(({ message }) => message),
      ...[0, 1, 2].map((author) => held(author, ...ids)),
    ]);
    assert.deepEqual(replica.outcomes(), ["malformed", "published", "busy"]);
  });

  test("small lists are charged for the nodes that they read or rewrite, and a refused one leaves none", () => {
    const replica = newReplica();
    const link = (path: string, bytes: number): Change => ({
      path,
      leaf: { kind: "link", target: path.padEnd(bytes, "x") },
      expect: "anything",
    });
    const publish = (...lists: readonly Change[][]): void => {
      const all = lists.map((changes) => update(replica, alice, changes));
      const votes = [0, 1, 2].map((author) => held(author, ...all.map(({ id }) => id)));
      replica.run([...all.map(({ message }) => message), ...votes]);
    };
    const nodes = () =>
      [...replica.data.keys()].filter((key) => key.startsWith(stateKeys.node("" as Digest)));
    publish(["a", "b", "c"].map((directory) => link(`${directory}/long`, 4000)));
    // That is 10 kB of nodes: two of the directories.
    replica.state = { ...replica.state, commitChanges: 20 };
    const before = nodes();
    publish([link("a/x", 1), link("b/x", 1), link("c/x", 1)]);
    assert.deepEqual(nodes(), before);
    publish([link("a/x", 1)], [link("b/x", 1)], [link("c/x", 1)]);
    publish([link("c/x", 1)]);
    const outcomes = ["malformed", "published", "published", "busy", "published"];
    assert.deepEqual(replica.outcomes().slice(1), outcomes);
    // Deletions write almost nothing, also of names that do not exist, but they read the same nodes.
    for (const name of ["absent", "long"])
      publish(["a", "b", "c"].map((one) => ({ ...link(`${one}/${name}`, 1), leaf: undefined })));
    assert.deepEqual(replica.outcomes().slice(-2), ["malformed", "malformed"]);
  });

  test("a switch conflicts if its merge alone rewrites too many nodes", (t) => {
    const replica = newReplica();
    const publish = (changes: Change[], options = {}): void => {
      const { id, message } = update(replica, alice, changes, options);
      replica.run([message, ...[0, 1, 2].map((author) => held(author, id))]);
    };
    const [name, part] = [stagingTreeName("tree", "0000000"), [put("mine", "1")]];
    publish(part, { tree: name });
    publish([put("other", "1")]);
    t.mock.method(PublishingBudget.prototype, "nodeBytesLeft", () => ({ bytes: 1, isWhole: true }));
    const follows = changesDigest(encodeChanges({ tree: name, baseHeight: 0, changes: part }));
    publish([put("last", "1")], { stage: { name, follows } });
    assert.deepEqual(replica.outcomes(), ["published", "published", "conflict"]);
  });

  test("a part is charged for the nodes that its merge compares, also if it then conflicts", (t) => {
    const replica = newReplica();
    const publish = (changes: Change[], options = {}): void => {
      const { id, message } = update(replica, alice, changes, options);
      replica.run([message, ...[0, 1, 2].map((author) => held(author, id))]);
    };
    const [name, part] = [stagingTreeName("tree", "0000000"), [put("mine", "1")]];
    publish(part, { tree: name });
    publish([{ path: "mine", leaf: { kind: "link", target: "x".repeat(4000) }, expect: "absent" }]);
    const charge = t.mock.method(PublishingBudget.prototype, "takeNodeBytes");
    const follows = changesDigest(encodeChanges({ tree: name, baseHeight: 0, changes: part }));
    publish([put("last", "1")], { stage: { name, follows } });
    assert.equal(replica.outcomes().at(-1), "conflict");
    assert.equal(charge.mock.calls[0]?.arguments[1], 4004);
  });

  test("the budget survives a restart", () => {
    const decoded = decodeState(encodeState(newReplica().state));
    assert.equal(decoded.ok && decoded.value.commitChanges, 100_000);
  });

  test("the number of changes is bounded, not only the bytes", () => {
    const budget = new PublishingBudget({ commitChanges: limits.changesMax });
    assert.ok(budget.takeChanges(alice.publicKey, limits.changesMax));
    assert.ok(!budget.takeChanges(alice.publicKey, 1));
    assert.ok(budget.takeChanges(bob.publicKey, limits.changesMax));
    assert.ok(!budget.takeChanges(admin.publicKey, 1));
    assert.ok(budget.takeBytes(alice.publicKey, 7));
  });
});
