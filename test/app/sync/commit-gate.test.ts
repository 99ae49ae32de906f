// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { CommitGate } from "../../../src/app/host/sync/index.ts";
import { Author } from "../../../src/core/base/index.ts";
import { encode } from "../../../src/core/codec/index.ts";
import { FollowerHost, initialState, WriterHost } from "../../../src/core/replica/index.ts";
import { alterationsOf, kindOf, secondEpoch } from "../../support/sync/second-epoch.ts";

/** A host with an empty disk. Its loop processes each input at once, unless it is stalled. */
async function gateOf(role: "writer" | "follower", { isStalled = false } = {}) {
  const { world, genesis: network, verifier, batchesAfter } = await secondEpoch();
  const recovery = {
    records: [],
    state: initialState(network),
    due: undefined,
    guard: { signedUpTo: 0, checkpoint: { size: 0, root: new Uint8Array(32) } },
    maySign: false,
  };
  const view = { get: () => undefined, changes: () => undefined };
  const common = { network, verifier, view, recovery };
  const machine =
    role === "follower"
      ? new FollowerHost(common)
      : new WriterHost({
          ...common,
          author: Author(0),
          blockSigner: world.signer("h0 0 block"),
          cosignSigner: world.signer("h0 0 cosign"),
          hostSigner: world.signer("h0 node"),
          pacing: { leaderTimeoutMs: 250, minRoundMs: 0 },
          seed: 1,
          nonce: new Uint8Array(16),
        });
  const inputs: unknown[] = [];
  const gate: CommitGate = new CommitGate({
    network,
    newest: network,
    heads: { newest: undefined, leaseS: 0 },
    machine,
    push: (input) => {
      inputs.push(input);
      for (const effect of isStalled ? [] : machine.step(input, world.nowMs).effects)
        if (effect.type === "commits-processed") gate.onProcessed(effect);
    },
  });
  const take = async (wire: Uint8Array, asked = gate.position): Promise<string> =>
    kindOf(await gate.take("source", wire, asked));
  return { gate, inputs, take, network, first: await batchesAfter(0, 1), batchesAfter };
}

for (const role of ["writer", "follower"] as const)
  describe(`the gate for the batches of a ${role}`, () => {
    test("a response counts for its new part, and a second copy is no fault", async () => {
      const { gate, take, first, batchesAfter } = await gateOf(role);
      const asked = gate.position;
      assert.deepEqual([await take(first, asked), gate.position.after], ["new", 1]);
      assert.equal(await take(first, asked), "overtaken");
      assert.equal(await take(await batchesAfter(0, 3000), asked), "new");
      assert.ok(gate.position.after > 1);
    });

    test("an altered or truncated response is the source's fault, and moves nothing", async () => {
      const { gate, take, first } = await gateOf(role);
      for (const wire of [...alterationsOf(first, 40), first.subarray(0, -2), new Uint8Array(0)])
        assert.deepEqual([await take(wire), gate.position.after], ["fault", 0]);
      assert.equal(await take(first), "new");
    });

    test("batches that leave a gap are the source's fault", async () => {
      const { gate, take, batchesAfter } = await gateOf(role);
      assert.deepEqual([await take(await batchesAfter(1, 1)), gate.position.after], ["fault", 0]);
    });

    test("a response without batches is no progress, even with a forged checkpoint", async () => {
      const { gate, take, network } = await gateOf(role);
      const nothing = network.consensus.rangeValue({ commits: [], voters: [] });
      const before = gate.progress;
      assert.equal(await take(encode([nothing, null])), "empty");
      assert.match(await take(encode([nothing, "forged\n"])), /^(empty|fault)$/);
      assert.deepEqual(gate.progress, before);
    });

    test("a response to a request from another epoch blames nobody", async () => {
      const { gate, take, first } = await gateOf(role);
      const result = await take(first, { ...gate.position, epoch: 1 });
      assert.deepEqual([result, gate.position.after], ["discarded", 0]);
    });
  });

test("a gate that stops releases the responses that wait for the host's loop", async () => {
  const { gate, take, first } = await gateOf("follower", { isStalled: true });
  const waiting = take(first);
  await new Promise(setImmediate);
  gate.stop();
  assert.deepEqual([await waiting, await take(first)], ["discarded", "discarded"]);
});

function bytesIn(value: unknown): Uint8Array[] {
  if (value instanceof Uint8Array) return [value];
  return typeof value === "object" && value !== null ? Object.values(value).flatMap(bytesIn) : [];
}

test("nothing that passes the gate keeps the memory of its response, which a source can pad", async () => {
  const { inputs, take, first } = await gateOf("follower");
  const wire = Buffer.from(new Uint8Array(first).buffer);
  assert.equal(await take(wire), "new");
  const parts = bytesIn(inputs);
  assert.ok(parts.length > 0 && parts.every(({ buffer }) => buffer !== wire.buffer));
});
