// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { Author, limits } from "../../../src/core/base/index.ts";
import { type Signer, sha256 } from "../../../src/core/crypto/index.ts";
import {
  DirectoryStore,
  encodeTakedown,
  isInForce,
  messageKinds,
  noticesAbout,
  noticesTree,
  signApproval,
  signTakedown,
  stateKeys,
  type Takedown,
  type TakedownRecord,
} from "../../../src/core/mirror/index.ts";
import { type Grant, withGrant } from "../../../src/core/mirror/update/policy.ts";
import { fakeSigner } from "../../support/consensus/dag-world.ts";
import { group, put, Replica, update } from "../../support/mirror/mirror-replica.ts";

const [admin, alice, bob] = [fakeSigner("admin"), fakeSigner("alice"), fakeSigner("bob")];
const content = sha256(Buffer.from("secret"));
let nonces = 0;

/** Bob may write `t*`. */
function granted(grant: Partial<Grant> = {}, protocol = 4) {
  const replica = new Replica(admin, [bob]);
  const defaults = { publishers: [alice.publicKey], needs: 1, name: "a", trees: ["a"] };
  const policy = withGrant(replica.state.policy, { ...defaults, ...grant });
  assert.ok(policy.ok);
  replica.state = { ...replica.state, policy: policy.value, protocol };
  return replica;
}

function notice(by: Signer, trees: string[], more: Partial<TakedownRecord> = {}) {
  const nonce = `${nonces++}`.padStart(32, "0");
  const record = { group, signer: by.publicKey, content, trees, path: "", reason: "why", lifts: 0 };
  const signed = signTakedown({ ...record, nonce, ...more }, by);
  assert.ok(signed.ok);
  return signed.value;
}

const approved = (one: Takedown, ...signers: Signer[]) => ({
  ...one,
  approvals: signers.map((signer) => signApproval(one.id, signer)),
});

/** Returns the outcome, or the code with which the message was ignored. */
function order(replica: Replica, takedown: Takedown | Uint8Array) {
  const bytes = takedown instanceof Uint8Array ? takedown : encodeTakedown(takedown);
  replica.events.length = 0;
  replica.run([{ author: Author(0), kind: messageKinds.takedown, bytes }]);
  return replica.outcomes()[0] ?? replica.events.find((one) => one.type === "ignored")?.code;
}

function inForce({ data, state }: Replica) {
  const store = new DirectoryStore(
    (root) => data.get(stateKeys.node(root)),
    () => undefined,
  );
  return noticesAbout(store, state.trees, content)
    .filter(isInForce)
    .map(({ number }) => number);
}

test("a publisher's notice covers only what its grant covers", () => {
  const rows: [granted: string, allowed: string[], refused: string[]][] = [
    ["a", ["a", "a/x"], ["b", "a*", "*", "ab", "a~0123abcd", "import:a", ""]],
    ["ab*", ["ab", "abc", "ab*", "abc*", "abc/x"], ["a", "a*", "*"]],
    ["a/x", ["a/x", "a/x/y"], ["a", "a/xy", "a/y", "a/x/../y"]],
    ["*", ["*", "b"], ["ref:*", noticesTree]],
    ["import:a", [], ["a", "import:a"]],
    ["ref:*", [], ["a", "ref:*"]],
  ];
  for (const [pattern, allowed, refused] of rows) {
    const replica = granted({ trees: [pattern] });
    for (const tree of allowed)
      assert.equal(order(replica, notice(alice, [tree])), "published", tree);
    for (const trees of [[], ...refused.map((tree) => [...allowed, tree])])
      assert.equal(order(replica, notice(alice, trees)), "NOT_PERMITTED", `${pattern}: ${trees}`);
  }
  assert.equal(order(granted({ untilMs: 1 }), notice(alice, ["a"])), "NOT_PERMITTED");
});

test("only a notice's own publishers or the administrators lift it, and it cannot be replayed", () => {
  const replica = granted();
  const first = notice(alice, ["a"]);
  for (const one of [first, notice(admin, []), notice(bob, ["t"])]) order(replica, one);
  assert.deepEqual(inForce(replica), [1, 2, 3]);
  for (const lifts of [2, 3, 9])
    assert.equal(order(replica, notice(alice, ["a"], { lifts })), "refused");
  order(replica, notice(alice, ["a"], { lifts: 1 }));
  order(replica, notice(admin, [], { lifts: 3 }));
  for (const lifts of [1, 4]) assert.equal(order(replica, notice(admin, [], { lifts })), "refused");
  assert.equal(order(replica, first), "DUPLICATE_UPDATE");
  assert.deepEqual(inForce(replica), [2]);
});

test("a notice needs the approvals of its grant, and a copy without them does not void it", () => {
  const replica = granted({ publishers: [alice.publicKey, bob.publicKey], needs: 2 });
  const one = notice(alice, ["a"]);
  assert.equal(order(replica, approved(one, alice, admin)), "TOO_FEW_SIGNATURES");
  const { approvals } = approved(notice(alice, ["a"]), bob);
  assert.equal(order(replica, { ...one, approvals }), "BAD_SIGNATURE");
  assert.equal(order(replica, approved(one, bob)), "published");
});

test("an administrators' notice needs their threshold", () => {
  const [replica, second] = [granted(), fakeSigner("second")];
  const administrators = [admin.publicKey, second.publicKey];
  Object.assign(replica.config, {
    configuration: { ...replica.config.configuration, threshold: 2 },
  });
  replica.state = { ...replica.state, policy: { ...replica.state.policy, administrators } };
  const one = notice(admin, []);
  assert.equal(order(replica, approved(one, admin, alice)), "TOO_FEW_SIGNATURES");
  assert.equal(order(replica, approved(one, second)), "published");
});

test("a publisher that reaches a limit blocks nobody else", () => {
  const replica = granted({ perHour: limits.noticesPerContentMax + 1 });
  for (let i = 0; i < limits.noticesPerContentMax; i++)
    assert.equal(order(replica, notice(alice, ["a"])), "published");
  assert.equal(order(replica, notice(alice, ["a"])), "refused");
  assert.equal(order(replica, notice(alice, ["a"], { content: group })), "over-quota");
  assert.equal(order(replica, notice(bob, ["t"], { reason: "é".repeat(1390) })), "published");
});

test("before protocol version 4, a notice is ignored like any unknown message", () => {
  assert.equal(order(granted({}, 3), notice(admin, [])), "UNKNOWN_MESSAGE");
});

test("no update can write the tree of notices", () => {
  const replica = granted({ trees: ["*"] });
  replica.run([update(replica, alice, [put("f", "x")], { tree: noticesTree }).message]);
  assert.deepEqual(replica.outcomes(), ["not-permitted"]);
});

test("a notice with a changed byte has no effect", async () => {
  const [replica, bytes] = [granted(), encodeTakedown(notice(admin, []))];
  await fc.assert(
    fc.property(fc.nat(bytes.length - 1), fc.integer({ min: 1, max: 255 }), (at, mask) => {
      order(
        replica,
        bytes.map((byte, i) => (i === at ? byte ^ mask : byte)),
      );
      assert.equal(replica.state.height, 0);
    }),
  );
});
