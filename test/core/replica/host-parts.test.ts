// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { planOf, World } from "../../../sim/index.ts";
import { Author, Digest, Prng, Round } from "../../../src/core/base/index.ts";
import { BlockSynchroniser } from "../../../src/core/broadcast/index.ts";
import type { AcceptedBatch } from "../../../src/core/consensus/index.ts";
import { cosign, leaseOf, verifyNote } from "../../../src/core/crypto/index.ts";
import { refKey } from "../../../src/core/dag/block.ts";
import { CrashRecovery } from "../../../src/core/dag/crash-recovery.ts";
import type { Ref } from "../../../src/core/dag/index.ts";
import type { DueRecord } from "../../../src/core/mirror/index.ts";
import {
  type CosignEffect,
  Cosigning,
  type SizedCosignature,
} from "../../../src/core/replica/cosigning.ts";
import { Executor } from "../../../src/core/replica/executor.ts";
import { initialState, mirrorConfigOf } from "../../../src/core/replica/index.ts";

const refOf = (round: number, author: number): Ref => ({
  round: Round(round),
  author: Author(author),
  digest: Digest("ab".repeat(32)),
});

describe("crash recovery (dag.md §12)", () => {
  const seesAll = (): boolean => true;
  const returning = (claims: readonly (readonly [number, number, number])[]): CrashRecovery => {
    const recovery = new CrashRecovery(3, true);
    for (const [peer, mine, theirs] of claims)
      recovery.claim(Author(peer), { mine: refOf(mine, 0), theirs: refOf(theirs, peer) });
    return recovery;
  };

  test("recovery waits for answers from a quorum of distinct peers", () => {
    const recovery = returning([
      [1, 4, 9],
      [2, 4, 9],
      [2, 4, 9],
    ]);
    assert.equal(recovery.resume(seesAll), undefined);
    assert.ok(recovery.isRecovering);
    recovery.claim(Author(3), { mine: undefined, theirs: undefined });
    assert.equal(recovery.resume(seesAll), 11);
    assert.ok(!recovery.isRecovering);
  });

  test("a recovered host signs two rounds above every reported block, its own included", () => {
    const claims = [
      [1, 4, 9],
      [2, 17, 8],
      [3, 5, 3],
    ] as const;
    assert.equal(returning(claims).resume(seesAll), 19);
  });

  test("a peer whose newest block this host has not seen does not count yet", () => {
    const recovery = returning([
      [1, 4, 9],
      [2, 4, 9],
      [3, 4, 90],
    ]);
    assert.equal(
      recovery.resume((ref) => ref.round < 50),
      undefined,
    );
    assert.equal(recovery.resume(seesAll), 92);
  });
});

test("the answers that a peer owes are counted, and forgotten with its link", () => {
  const synchronizer = new BlockSynchroniser(new Prng(1), refKey);
  const peer = Author(1);
  const ask = (round: number): void => {
    const ref = refOf(round, 2);
    synchronizer.onReferenced([ref], peer);
    assert.equal(synchronizer.requests([ref], new Set([peer]), round * 1000).length, 1);
  };
  const owed = (): number => {
    let count = 0;
    while (synchronizer.settleRequest(peer)) count++;
    return count;
  };
  for (let round = 1; round <= 500; round++) ask(round);
  for (let i = 0; i < 500; i++) synchronizer.onBroadcastRequest();
  assert.equal(owed(), 1000, "500 requests to this peer, and 500 to all peers");
  ask(501);
  synchronizer.onBroadcastRequest();
  synchronizer.forget(peer);
  assert.equal(owed(), 0);
});

describe("cosigning (dag.md §13)", () => {
  const world = new World(planOf(1, { n: 4 }));
  const { network, signatures } = world;
  const { verifier } = signatures;
  const root = Buffer.alloc(32, 1);
  const rival = Buffer.alloc(32, 2);
  const due = (size: number, of: Uint8Array = root): DueRecord =>
    ({ size, root: of, height: 1, tsMs: 1 }) as unknown as DueRecord;

  const cosigning = (guardSize = 0): Cosigning =>
    new Cosigning({
      leaseEveryMs: 60_000,
      network,
      verifier,
      self: { author: Author(0), signer: signatures.signer("w0 cosign") },
      guard: { size: guardSize, root },
    });

  function by(
    author: number,
    size: number,
    { root: of = root, timeS = 7 }: { readonly root?: Uint8Array; readonly timeS?: number } = {},
  ): SizedCosignature {
    const signer = signatures.signer(`w${author} cosign`);
    const checkpoint = { origin: network.origin, epoch: 0, size, root: of };
    const { signature } = cosign(checkpoint, { name: `w${author}`, signer, timeS });
    return { size, root: of, timeS, signature };
  }

  const types = (effects: readonly CosignEffect[]): string[] => effects.map(({ type }) => type);

  test("a quorum of distinct writers certifies a checkpoint, early cosignatures included", () => {
    const some = cosigning();
    assert.deepEqual(
      some.onCosignature(Author(1), by(1, 5)),
      [],
      "this host has not reached that size",
    );
    assert.deepEqual(types(some.onDue(due(5), 1000)), ["guard-checkpoint", "cosigned"]);
    assert.deepEqual(some.onCosignature(Author(1), by(1, 5)), []);
    const effects = some.onCosignature(Author(2), by(2, 5));
    assert.deepEqual(types(effects), ["certified"]);
    const [certified] = effects;
    assert.ok(certified?.type === "certified");
    const { origin, cosigners, quorum } = network;
    assert.ok(verifyNote(certified.note, { origin, epoch: 0, cosigners, quorum, verifier }).ok);
  });

  test("the lease is the time that a quorum confirmed, and any cosigner can renew it", () => {
    const some = cosigning();
    assert.equal(some.renewAtMs, Number.POSITIVE_INFINITY, "nothing is certified yet");
    some.onDue(due(5), 10_000);
    some.onCosignature(Author(1), by(1, 5));
    some.onCosignature(Author(2), by(2, 5, { timeS: 9 }));
    assert.equal(some.renewAtMs, 70_000);
    assert.deepEqual(some.renew(69_999), []);
    assert.deepEqual(types(some.onCosignature(Author(1), by(1, 5))), [], "nothing new");
    assert.deepEqual(types(some.renew(70_000)), ["guard-checkpoint", "cosigned"]);
    const late = by(3, 5, { timeS: 5000 });
    assert.deepEqual(
      types(some.onCosignature(Author(3), late)),
      [],
      "one cosignature does not move the lease",
    );
    const forged = { ...by(2, 5, { timeS: 80 }), timeS: 90 };
    assert.deepEqual(types(some.onCosignature(Author(2), forged)), []);
    const [renewed] = some.onCosignature(Author(1), by(1, 5, { timeS: 68 }));
    assert.ok(renewed?.type === "certified" && renewed.due.size === 5);
    assert.equal(leaseOf(renewed.note, network.quorum), 68);
    const verified = verifyNote(renewed.note, { ...network, verifier });
    assert.ok(verified.ok && verified.value.leaseS === 68 && verified.value.newestS === 5000);
    assert.deepEqual(types(some.onCosignature(Author(1), by(1, 5, { timeS: 69 }))), []);
    const two = some.onCosignature(Author(1), by(1, 5, { root: rival }));
    assert.deepEqual(
      types(two),
      ["contradiction"],
      "a contradiction is found after certification too",
    );
  });

  test("a slow clock does not date a new checkpoint back, unless nobody else cosigns", () => {
    const waiting = () => {
      const some = cosigning();
      some.onDue(due(5), 9_000_000);
      some.onCosignature(Author(1), by(1, 5, { timeS: 9000 }));
      assert.deepEqual(some.onCosignature(Author(2), by(2, 5, { timeS: 9 })), []);
      return some;
    };
    const lease = ([one]: ReturnType<Cosigning["renew"]>) =>
      one?.type === "certified" ? leaseOf(one.note, network.quorum) : undefined;
    assert.equal(lease(waiting().onCosignature(Author(3), by(3, 5, { timeS: 9000 }))), 9000);
    const alone = waiting();
    assert.equal(alone.renewAtMs, 9_001_000);
    assert.deepEqual(alone.renew(9_000_999), []);
    assert.equal(lease(alone.renew(9_001_000)), 9);
    assert.equal(lease(waiting().renew(5000)), 9, "the own clock was set back");
    const busy = waiting();
    const effects = Array.from({ length: 70 }, (_, i) => {
      busy.onDue(due(6 + i), 9_000_000);
      busy.onCosignature(Author(1), by(1, 6 + i, { timeS: 9000 }));
      return busy.onCosignature(Author(2), by(2, 6 + i, { timeS: 9 }));
    });
    assert.ok(types(effects.flat()).includes("certified"), "many checkpoints within the wait");
  });

  test("a host cosigns one root per size, and never a smaller size", () => {
    assert.deepEqual(types(cosigning(5).onDue(due(5), 1)), ["guard-checkpoint", "cosigned"]);
    assert.deepEqual(cosigning(5).onDue(due(5, rival), 1), []);
    assert.deepEqual(cosigning(5).onDue(due(4), 1), []);
  });

  test("a differing root is reported and does not count; two roots of a writer are a proof", () => {
    const some = cosigning();
    some.onDue(due(5), 1);
    assert.deepEqual(types(some.onCosignature(Author(1), by(1, 5, { root: rival }))), [
      "other-root",
    ]);
    assert.deepEqual(types(some.onCosignature(Author(2), by(2, 5))), []);
    assert.deepEqual(types(some.onCosignature(Author(1), by(1, 5))), ["contradiction"]);
    assert.deepEqual(types(some.onCosignature(Author(3), by(3, 5))), ["certified"]);
  });

  test("a cosignature by another key than the sender's is ignored", () => {
    const some = cosigning();
    some.onDue(due(5), 1);
    for (const author of [1, 2, 3])
      assert.deepEqual(some.onCosignature(Author(author), by((author % 3) + 1, 5)), []);
  });
});

test("a batch that was executed is not executed again", () => {
  const { network, signatures } = new World(planOf(1, { n: 4 }));
  const view = { get: () => undefined, changes: () => undefined };
  const config = mirrorConfigOf(network, signatures.verifier);
  const executor = new Executor(initialState(network), config, view);
  const batch = (index: number): AcceptedBatch => ({
    index,
    digest: Digest("ab".repeat(32)),
    tsMs: network.genesis.timeMs + index,
    payloads: [],
  });
  assert.ok(executor.accept(batch(1)).some(({ type }) => type === "executed"));
  assert.deepEqual(executor.accept(batch(1)), []);
  assert.ok(executor.accept(batch(2)).length > 0);
  assert.equal(executor.state.commit.index, 2);
});
