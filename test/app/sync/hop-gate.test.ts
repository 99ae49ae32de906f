// Tier: quick
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { readHops } from "../../../src/app/host/store/index.ts";
import { HopGate } from "../../../src/app/host/sync/index.ts";
import { encode } from "../../../src/core/codec/index.ts";
import {
  alterationsOf,
  emptyStore,
  secondEpoch,
  silentLog,
} from "../../support/sync/second-epoch.ts";

// Refoundings pass this gate too: see `app/committee/refounding-service.test.ts`.

async function gateOf(t: TestContext) {
  const { genesis, verifier, hop } = await secondEpoch();
  const store = await emptyStore();
  const advanceEpoch = t.mock.fn();
  const deps = { newest: genesis, verifier, store, advanceEpoch, log: silentLog };
  const gate = new HopGate({ ...deps, heads: { newest: undefined }, ports: {} as never });
  const take = async (hops: readonly Uint8Array[]): Promise<boolean | string> => {
    const result = await gate.take(encode(hops), 0);
    return result.ok ? result.value : result.error.code;
  };
  /** The newest epoch, the number of stored hops, and how often the host was told to reopen. */
  const seen = (): readonly number[] => [
    gate.newest.epoch,
    [...readHops(store.state, genesis, 0)].length,
    advanceEpoch.mock.callCount(),
  ];
  return { gate, hop, take, seen };
}

test("a hop is stored once, however many sources send it", async (t) => {
  const { hop, take, seen } = await gateOf(t);
  assert.deepEqual(await Promise.all([take([hop]), take([hop])]), [true, false]);
  assert.deepEqual([await take([hop]), seen()], [false, [1, 1, 1]]);
});

test("an altered or truncated hop leads nowhere, and a malformed list is a fault", async (t) => {
  const { gate, hop, take, seen } = await gateOf(t);
  for (const wire of [...alterationsOf(hop, 10), hop.subarray(0, -1)])
    assert.equal(await take([wire]), false);
  assert.equal((await gate.take(encode([hop]).subarray(0, -1))).ok, false);
  assert.deepEqual(seen(), [0, 0, 0]);
});

test("a list counts up to its first hop that does not verify", async (t) => {
  const { hop, take, seen } = await gateOf(t);
  assert.deepEqual([await take([hop.subarray(1), hop]), seen()], [false, [0, 0, 0]]);
  assert.deepEqual([await take([hop, hop]), seen()], [true, [1, 1, 1]]);
});

test("a gate that has stopped stores no hop", async (t) => {
  const { gate, hop, take, seen } = await gateOf(t);
  const taken = take([hop]);
  gate.stop();
  assert.deepEqual([await taken, seen()], [false, [0, 0, 0]]);
});
