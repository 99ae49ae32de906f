// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Author, limits, type PublicKey } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import {
  decodeState,
  encodeState,
  type OrderedMessage,
  quotaOf,
  signPolicy,
} from "../../../src/core/mirror/index.ts";
import { fakeSigner } from "../../support/consensus/dag-world.ts";
import { group, put, Replica, update } from "../../support/mirror/mirror-replica.ts";

const hourMs = 3_600_000;

describe("a publisher's updates per hour", () => {
  const [admin, alice, bob] = [fakeSigner("admin"), fakeSigner("alice"), fakeSigner("bob")];

  /** A replica at the beginning of an hour, with three updates an hour for alice. */
  function limited(): Replica {
    const replica = new Replica(admin, [alice, bob]);
    const record = {
      group,
      administrator: admin.publicKey,
      version: 0,
      publisher: alice.publicKey,
      name: "alice",
      trees: ["t*"],
      perHour: 3,
    };
    const bytes = signPolicy(record, admin).wire;
    replica.run([{ author: 0, kind: 3, bytes } as OrderedMessage], 10 * hourMs);
    assert.deepEqual(replica.outcomes(), ["published"]);
    return replica;
  }

  const open = (replica: Replica): number => replica.state.pending.size;

  test("updates above a publisher's quota are refused until the next hour", () => {
    const replica = limited();
    const of = (signer = alice) => update(replica, signer, [put("a", "1")]).message;
    replica.run([of(), of()]);
    replica.run([of()]);
    assert.equal(open(replica), 3);
    replica.run([of(), of(bob)]);
    assert.equal(open(replica), 4);
    assert.deepEqual(replica.outcomes().slice(1), ["over-quota"]);
    replica.run([of()], 11 * hourMs - 1);
    assert.deepEqual(replica.outcomes().slice(1), ["over-quota", "over-quota"]);
    replica.run([of(), of(), of(), of()], 11 * hourMs);
    assert.equal(open(replica), 7);
    assert.equal(replica.outcomes().length, 4);
  });

  test("a writer gets outcomes for 32 updates of strangers in an hour", () => {
    const replica = limited();
    replica.state = { ...replica.state, protocol: 6 };
    const junk = (author: number, length: number) =>
      Array.from({ length }, (_, i) => ({
        ...update(replica, fakeSigner(`stranger ${i}`), [put("a", "1")]).message,
        author: Author(author),
      }));
    const refused = () => replica.outcomes().filter((one) => one === "not-permitted").length;
    replica.run(junk(1, 20));
    replica.run(junk(1, 20));
    assert.equal(refused(), 32);
    replica.run(junk(2, 1));
    assert.equal(refused(), 33);
    replica.run(junk(1, 40), 11 * hourMs);
    assert.equal(refused(), 65);
  });

  test("used quota survives a restart, and refused updates do not count", () => {
    const replica = limited();
    const of = () => update(replica, alice, [put("a", "1")]).message;
    replica.run([of(), of(), of(), of(), of()]);
    const read = decodeState(encodeState(replica.state));
    assert.ok(read.ok);
    assert.deepEqual(encodeState(read.value), encodeState(replica.state));
    assert.deepEqual([...read.value.quotaUsage.updates.values()], [3]);
    replica.state = read.value;
    replica.run([of()]);
    assert.equal(open(replica), 3);
  });

  test("the quota of removed publishers is dropped, so that the state can be decoded", () => {
    const replica = limited();
    replica.run([update(replica, bob, [put("a", "1")]).message]);
    const gone = Array.from({ length: limits.publishersMax }, (_, i) =>
      sha256(Buffer.from(`${i}`)),
    );
    const updates = new Map(replica.state.quotaUsage.updates);
    for (const key of gone.slice(1)) updates.set(key as unknown as PublicKey, 1);
    replica.state = { ...replica.state, quotaUsage: { hour: 10, updates } };
    assert.equal(updates.size, limits.publishersMax);
    replica.run([update(replica, alice, [put("a", "1")]).message]);
    assert.deepEqual(
      [...replica.state.quotaUsage.updates.keys()],
      [bob.publicKey, alice.publicKey],
    );
    assert.ok(decodeState(encodeState(replica.state)).ok);
  });

  test("an update that is refused as busy does not count", () => {
    const replica = new Replica(admin, [alice]);
    const all = limits.pendingPerPublisherMax + 5;
    const messages = Array.from(
      { length: all },
      () => update(replica, alice, [put("a", "1")]).message,
    );
    replica.run(messages);
    assert.equal(replica.outcomes().filter((outcome) => outcome === "busy").length, 5);
    assert.deepEqual(
      [...replica.state.quotaUsage.updates.values()],
      [limits.pendingPerPublisherMax],
    );
  });

  test("a state without quotas, from an older version, can be decoded", () => {
    const { quotaUsage, ...rest } = limited().state;
    const old = encodeState({ ...rest, quotaUsage: { hour: 0, updates: new Map() } });
    assert.equal(quotaUsage.hour, 0);
    // The last of 14 fields is [0, []]: without it there are 13.
    const bytes = Uint8Array.from([0x8d, ...old.slice(1, -3)]);
    assert.deepEqual([...old.slice(0, 1), ...old.slice(-3)], [0x8e, 0x82, 0, 0x80]);
    const read = decodeState(bytes);
    assert.ok(read.ok, read.ok ? "" : read.error.detail);
    assert.deepEqual(read.value.quotaUsage, { hour: 0, updates: new Map() });
  });

  test("a publisher without a quota of its own gets the default", () => {
    const { policy } = limited().state;
    assert.equal(quotaOf(policy, alice.publicKey), 3);
    assert.equal(quotaOf(policy, bob.publicKey), limits.updatesPerHour);
  });
});
