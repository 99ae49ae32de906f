// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Author } from "../../../src/core/base/index.ts";
import type { Signer } from "../../../src/core/crypto/index.ts";
import {
  decodeState,
  encodeState,
  isTreePattern,
  messageKinds,
  type OrderedMessage,
  signApproval,
} from "../../../src/core/mirror/index.ts";
import { forbiddenPath, type Grant, withGrant } from "../../../src/core/mirror/update/policy.ts";
import { fakeSigner } from "../../support/consensus/dag-world.ts";
import { cpuMs } from "../../support/cpu-time.ts";
import { held, noise, put, Replica, update } from "../../support/mirror/mirror-replica.ts";
import { tier } from "../../support/scope.ts";

const [admin, alice, bob, carol] = ["admin", "alice", "bob", "carol"].map((name) =>
  fakeSigner(name),
) as [Signer, Signer, Signer, Signer];

function granted(grant: Partial<Grant>): Replica {
  const replica = new Replica(admin, []);
  const policy = withGrant(replica.state.policy, {
    publishers: [alice.publicKey],
    needs: 1,
    name: "a",
    trees: ["tree"],
    ...grant,
  });
  assert.ok(policy.ok, policy.ok ? "" : policy.error.detail);
  replica.state = { ...replica.state, policy: policy.value };
  return replica;
}

const approval = (id: Parameters<typeof signApproval>[0], by: Signer): OrderedMessage => ({
  author: Author(0),
  kind: messageKinds.approval,
  bytes: signApproval(id, by),
});

const all = (id: Parameters<typeof held>[1]): OrderedMessage[] =>
  [0, 1, 2].map((one) => held(one, id));

describe("a grant can require several publishers", () => {
  const three = [alice, bob, carol].map(({ publicKey }) => publicKey);

  test("an update waits for the second signature, whichever publisher gives it", () => {
    const replica = granted({ publishers: three, needs: 2 });
    const { id, message } = update(replica, bob, [put("a", "1")]);
    replica.run([message]);
    replica.run(all(id));
    assert.deepEqual(replica.outcomes(), [], "one signature is not enough");
    replica.run([approval(id, bob)]);
    assert.deepEqual(replica.outcomes(), [], "the same signature twice is not enough");
    replica.run([approval(id, fakeSigner("stranger"))]);
    assert.deepEqual(replica.outcomes(), [], "a stranger's signature does not count");
    assert.deepEqual(
      [...(replica.state.pending.get(id)?.approvedBy ?? [])],
      [bob.publicKey],
      "a stranger's signature is not stored",
    );
    const state = decodeState(encodeState(replica.state));
    assert.ok(state.ok);
    assert.deepEqual(
      encodeState(state.value),
      encodeState(replica.state),
      "the state decodes to itself",
    );
    replica.run([approval(id, carol)]);
    assert.deepEqual(replica.outcomes(), ["published"]);
  });

  test("an update that was approved early is published once a quorum holds it", () => {
    const replica = granted({ publishers: three, needs: 3 });
    const { id, message } = update(replica, alice, [put("a", "1")]);
    replica.run([message, approval(id, bob), approval(id, carol)]);
    assert.deepEqual(replica.outcomes(), []);
    replica.run(all(id));
    assert.deepEqual(replica.outcomes(), ["published"]);
  });

  for (const [protocol, days, outcome] of [
    [3, 7, "expired"],
    [4, 29, "published"],
    [4, 31, "expired"],
  ] as const)
    test(`in protocol version ${protocol}, an update that is approved after ${days} days is ${outcome}`, () => {
      const replica = granted({ publishers: three, needs: 2 });
      replica.state = { ...replica.state, protocol };
      const { id, message } = update(replica, alice, [put("a", "1")]);
      replica.run([message]);
      replica.run([approval(id, bob)], days * 86_400_000);
      replica.run(all(id));
      assert.deepEqual(replica.outcomes(), [outcome]);
    });

  test("an update that waits for builders does not delay the expiry of later ones", () => {
    const replica = granted({ publishers: three, needs: 2 });
    replica.state = { ...replica.state, protocol: 4 };
    const waiting = update(replica, alice, [put("a", "1")]);
    const incomplete = update(replica, alice, [put("b", "1")]);
    replica.run([waiting.message, incomplete.message, approval(incomplete.id, bob)]);
    replica.run([noise], 2 * 86_400_000);
    assert.deepEqual([...replica.state.pending.keys()], [waiting.id]);
  });

  test("a signature for another update does not count", () => {
    const replica = granted({ publishers: three, needs: 2 });
    const one = update(replica, alice, [put("a", "1")]);
    const other = update(replica, alice, [put("b", "1")]);
    replica.run([one.message, other.message, ...all(one.id), ...all(other.id)]);
    const bent = signApproval(other.id, bob);
    bent.set(signApproval(one.id, carol).subarray(2, 34), 2);
    replica.run([{ author: Author(0), kind: messageKinds.approval, bytes: bent }]);
    assert.deepEqual(replica.outcomes(), []);
  });

  test("signatures of a publisher whose right was revoked do not count", () => {
    const replica = granted({ publishers: three, needs: 2 });
    const { id, message } = update(replica, alice, [put("a", "1")]);
    replica.run([message, approval(id, bob)]);
    const revoke = { publishers: [bob.publicKey], needs: 1, name: "", trees: [] };
    const policy = withGrant(replica.state.policy, revoke);
    assert.ok(policy.ok);
    replica.state = { ...replica.state, policy: policy.value };
    replica.run(all(id));
    assert.deepEqual(replica.outcomes(), [], "bob's signature does not count any more");
    replica.run([approval(id, carol)]);
    assert.deepEqual(replica.outcomes(), ["published"]);
  });

  test("a grant cannot require more signatures than it has keys", () => {
    const policy = new Replica(admin, []).state.policy;
    for (const [publishers, needs] of [
      [three, 4],
      [three, 0],
      [[alice.publicKey, alice.publicKey], 2],
    ] as const) {
      const refused = withGrant(policy, { publishers, needs, name: "", trees: ["t"] });
      assert.ok(
        !refused.ok && refused.error.code === "BAD_GRANT",
        `${needs} of ${publishers.length}`,
      );
    }
  });
});

describe("a grant can be limited to a path", () => {
  test("an update with any path outside the granted ones is refused as a whole", () => {
    const replica = granted({ trees: ["tree/pool/main", "tree/README"] });
    const cases = [
      [["pool/main/a.deb", "README"], "published"],
      [["pool/main"], "published"],
      [["pool/mainly/a"], "not-permitted"],
      [["pool/main/b", "dists/stable"], "not-permitted"],
      [["README/x"], "published"],
    ] as const;
    for (const [paths, outcome] of cases) {
      const fresh = granted({ trees: ["tree/pool/main", "tree/README"] });
      const { id, message } = update(
        fresh,
        alice,
        paths.map((path) => put(path, "1")),
      );
      fresh.run([message]);
      fresh.run(all(id));
      assert.deepEqual(fresh.outcomes(), [outcome], paths.join());
    }
    const elsewhere = update(replica, alice, [put("pool/main/a", "1")], { tree: "other" });
    replica.run([elsewhere.message]);
    assert.deepEqual(replica.outcomes(), ["not-permitted"]);
  });

  test("a pattern is a tree's name, a prefix and *, or a tree and a path", () => {
    for (const good of ["a", "a*", "*", "a/b", "a/b/c.d", "import:a/b", "import:*"])
      assert.ok(isTreePattern(good), good);
    for (const bad of ["", "a/", "a//b", "a*/b", "*/b", "a/../b", "/b", "a/b/"])
      assert.ok(!isTreePattern(bad), bad);
  });

  test("checking 100 000 paths against 200 granted ones takes moments", tier("ci"), () => {
    const trees = Array.from({ length: 200 }, (_, i) => `tree/${"x".repeat(150)}${i}`);
    const { policy, tsMs } = granted({ trees }).state;
    const record = { publisher: alice.publicKey, tree: "tree" };
    const paths = Array.from({ length: 100_000 }, (_, i) => `${"x".repeat(150)}7/${i}`);
    const startedMs = cpuMs();
    assert.equal(forbiddenPath(policy, record, { tsMs, paths }), undefined);
    const deep = Array.from({ length: 100_000 }, () => "a/".repeat(2000));
    assert.equal(forbiddenPath(policy, record, { tsMs, paths: deep }), deep[0]);
    // A coarse bound: comparing each with each would take minutes.
    assert.ok(cpuMs() - startedMs < 10_000);
  });
});

describe("a grant can end", () => {
  test("a grant ends by order time, for new updates and for those that still wait", () => {
    const replica = granted({ untilMs: 5000 });
    const early = update(replica, alice, [put("a", "1")]);
    const late = update(replica, alice, [put("b", "1")]);
    replica.run([early.message], 4000);
    replica.run([noise], 5000);
    replica.run([late.message, ...all(early.id)], 5001);
    assert.deepEqual(replica.outcomes(), ["not-permitted", "not-permitted"]);
    const again = granted({ untilMs: 5000 });
    const { id, message } = update(again, alice, [put("a", "1")]);
    again.run([message, ...all(id)], 4999);
    assert.deepEqual(again.outcomes(), ["published"]);
  });
});
