// Tier: quick
import assert from "node:assert/strict";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { SimStateStore } from "../../../sim/index.ts";
import { RefoundingService } from "../../../src/app/host/committee/index.ts";
import { readContest, readHops, storeContest } from "../../../src/app/host/store/index.ts";
import { HopGate } from "../../../src/app/host/sync/index.ts";
import { call } from "../../../src/app/shared/api/index.ts";
import { limits } from "../../../src/core/base/index.ts";
import { signRefounding, verifyHop } from "../../../src/core/proof/index.ts";
import { anna, ben, lost, verifier } from "../../support/mirror/lost-network.ts";

/** A host with a store that makes nothing durable by itself. So many of the writers serve a later checkpoint. */
async function hostOf(t: TestContext, alive = 0) {
  const server = createServer(({ url = "" }, response) => {
    const isAlive = Number(url[2]) < alive && url.endsWith("checkpoint");
    response.writeHead(isAlive ? 200 : 500).end(later);
  });
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  t.after(() => server.close().closeAllConnections());
  const { network, document, log } = lost(
    `http://127.0.0.1:${(server.address() as AddressInfo).port}/`,
  );
  log.add(Buffer.from("more"));
  const later = log.note();
  const state = new SimStateStore(() => undefined);
  const advanceEpoch = t.mock.fn();
  const store = { state, awaitsSplit: false };
  const parts = { network, newest: network, verifier, heads: {}, store, advanceEpoch };
  const ports = { clock: { nowMs: Date.now }, call };
  const gate = new HopGate({ ...parts, ports } as never);
  const service = new RefoundingService({ ...parts, hops: gate } as never);
  const hops = () => [...readHops(state, network, network.epoch)];
  return {
    service,
    gate,
    store,
    state,
    document,
    advanceEpoch,
    hops,
    wire: signRefounding(document, [anna, ben]),
  };
}

test("an acknowledged refounding is durable", async (t) => {
  const { service, state, wire, hops } = await hostOf(t);
  assert.ok((await service.accept(wire)).ok);
  state.restore(state.backup());
  assert.deepEqual(hops(), [wire]);
});

test("a host that waits for the group of a split follows no later epoch", async (t) => {
  const { service, store, wire, hops } = await hostOf(t);
  store.awaitsSplit = true;
  const result = await service.accept(wire);
  assert.deepEqual([!result.ok && result.error.code, hops()], ["OTHER_GROUP", []]);
});

test("no document replaces a stored hop or reopens the epoch, at the same time or later", async (t) => {
  const { service, document, wire, hops, advanceEpoch } = await hostOf(t);
  const rival = signRefounding({ ...document, timeMs: document.timeMs + 1 }, [anna, ben]);
  for (let i = 0; i < 2; i++) {
    const results = await Promise.all([wire, rival, wire].map((one) => service.accept(one)));
    assert.deepEqual(
      results.map(({ ok }) => ok),
      [true, false, true],
    );
  }
  await new Promise(setImmediate);
  assert.deepEqual([hops(), advanceEpoch.mock.callCount()], [[wire], 1]);
});

for (const [alive, code] of [
  [1, false],
  [2, "REFOUNDED_EARLIER"],
] as const)
  test(`a refounding is ${code ? "refused" : "followed"} if ${alive} of 4 lost writers serve a later checkpoint`, async (t) => {
    const { service, wire, hops } = await hostOf(t, alive);
    const result = await service.accept(wire);
    assert.deepEqual([!result.ok && result.error.code, hops()], [code, code ? [] : [wire]]);
  });

test("a document that is too long for clients is refused before it is read", async (t) => {
  const said = await (await hostOf(t)).service.accept(new Uint8Array(limits.hopBytesMax + 1));
  assert.equal(!said.ok && said.error.code, "TOO_LONG");
});

test("an acknowledged decision of the operator is durable", async (t) => {
  const { service, state, document } = await hostOf(t);
  storeContest(state, { document: document.group, note: document.note, signers: [] });
  await state.flushed();
  assert.ok((await service.resume()).ok);
  state.restore(state.backup());
  assert.equal(readContest(state), undefined);
});

test("a host does not follow a refounding from the future", async (t) => {
  const { gate, document } = await hostOf(t);
  const followed = [];
  for (const aheadMs of [3_600_000, 0]) {
    const wire = signRefounding({ ...document, timeMs: Date.now() + aheadMs }, [anna, ben]);
    const from = gate.newest;
    const to = verifyHop({ network: from, verifier }, wire);
    assert.ok(to.ok);
    followed.push((await gate.adopt([{ from, to: to.value, wire }])).isExtended);
  }
  assert.deepEqual(followed, [false, true]);
});
