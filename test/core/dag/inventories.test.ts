// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author, limits, Prng, Round } from "../../../src/core/base/index.ts";
import { segmentOf } from "../../../src/core/consensus/index.ts";
import { type Ref, refKey, type VerifiedBlock } from "../../../src/core/dag/index.ts";
import { PeerRequests } from "../../../src/core/dag/peer-requests.ts";
import {
  authorsOf,
  forge,
  freshRecovery,
  machineOf,
  pushed,
} from "../../support/consensus/dag-forge.ts";
import { cheaterWorld, twinChain } from "../../support/consensus/dag-siege.ts";

const world = cheaterWorld(12);
const { config, honest } = world;

/** A stalled writer that has ten rounds, and one peer. */
class Stalled {
  readonly machine = machineOf(config, 0, { ...freshRecovery, maySign: false });
  readonly requests = new PeerRequests(new Prng(1), 1);
  peer = Author(1);
  #nowMs = 1000;

  constructor() {
    for (const block of honest.slice(0, 10).flat()) this.machine.step(pushed(block), 1000);
    this.machine.step(
      { type: "submit", ticket: 1, segment: segmentOf(0, [Buffer.from("x")]) },
      1000,
    );
  }

  /** The peer advertises `blocks`, and responds once a second with up to `perResponse` of them. */
  run(blocks: readonly VerifiedBlock[], seconds: number, perResponse = 16): void {
    const byKey = new Map(blocks.map((block) => [refKey(block.ref), block]));
    const all = blocks.map(({ ref }) => ref).sort((a, b) => a.round - b.round);
    for (let i = 0; i < seconds; i++, this.#nowMs += 1000)
      for (const { message } of this.requests.poll(
        this.machine,
        authorsOf([this.peer]),
        this.#nowMs,
      ).requests) {
        if (message.type === "inventory-wanted")
          this.#advertise(
            all.filter(({ round }) => round >= message.fromRound).slice(0, limits.inventoryRefsMax),
          );
        if (message.type === "fetch")
          this.#respond(
            message.refs.flatMap((ref) => byKey.get(refKey(ref)) ?? []).slice(0, perResponse),
          );
      }
  }

  #advertise(refs: readonly Ref[]): void {
    this.requests.onInventory(this.peer, refs);
    this.requests.synchroniser.onReferenced(refs, this.peer);
    this.machine.step({ type: "inventory", refs, from: this.peer }, this.#nowMs);
  }

  #respond(blocks: readonly VerifiedBlock[]): void {
    this.requests.synchroniser.settleRequest(this.peer);
    for (const block of blocks)
      this.machine.step(
        { type: "block", block, from: this.peer, delivery: "fetched" },
        this.#nowMs,
      );
  }

  count(blocks: readonly VerifiedBlock[]): number {
    return blocks.filter(({ ref }) => this.machine.block(ref) !== undefined).length;
  }
}

for (const [where, orphans, rounds] of [
  ["at the end of a page", 700, 8],
  ["on the second page", 1100, 8],
  ["after a round that fills a page", 1100, 1],
] as const)
  test(`blocks with invented parents do not hide one ${where}, however slow the peer`, () => {
    const invented = { round: Round(1), author: Author(3), digest: config.group };
    const junk = Array.from({ length: orphans }, (_, i) => {
      const round = 3 + (i % rounds);
      const parents = [invented, ...(honest[round - 2] ?? []).map(({ ref }) => ref)];
      return forge(config, { author: 3, round, parents, tsMs: 5000 + i });
    });
    const needed = honest.slice(10).flat();
    const stalled = new Stalled();
    stalled.run([...junk, ...needed], 150);
    assert.deepEqual([stalled.count(needed), stalled.count(junk)], [6, 0]);
  });

test("a writer admits all twins that another advertises, but only one that their author does", () => {
  const twins = Array.from({ length: 9 }, (_, flavour) => twinChain(world, 1, flavour)).flat();
  const admitted = [1, 3].map((peer) => {
    const stalled = new Stalled();
    stalled.peer = Author(peer);
    stalled.run(twins, 10);
    return stalled.count(twins);
  });
  assert.deepEqual(admitted, [9, 1]);
});

test("a peer that restarts without a block that it advertised is asked for its inventory again", () => {
  const stalled = new Stalled();
  stalled.run(twinChain(world, 1, 0), 10, 0);
  stalled.requests.forget(stalled.peer);
  const needed = honest.slice(10).flat();
  stalled.run(needed, 10);
  assert.equal(stalled.count(needed), 6);
});

test("a writer that lags too far to admit blocks requests none", () => {
  const stalled = new Stalled();
  stalled.run(twinChain(world, 1, 0), 5, 0);
  const requested = (honest[10] ?? []).slice(1).map(({ header: { author, round, parents } }) => {
    const commitVotes = [{ index: 1000, digest: config.group }];
    stalled.machine.step(pushed(forge(config, { author, round, parents, commitVotes })), 9000);
    return stalled.machine.admission.missing().length;
  });
  assert.deepEqual(requested, [1, 0]);
});
