// Tier: quick
import assert from "node:assert/strict";
import { isIP, type LookupFunction, Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { chooseAddress, dial } from "../../../src/io/dial/index.ts";

/** Dials a name with these addresses, on a fake clock. The sockets never touch the network: the test plays it. */
async function dialling(t: TestContext, addresses: readonly string[], signal?: AbortSignal) {
  const sockets = new Map<string, Socket>();
  const lookup: LookupFunction = (_, __, done) =>
    done(
      null,
      addresses.map((address) => ({ address, family: isIP(address) })),
    );
  const connect = (address: string): Socket => {
    const socket = new Socket();
    sockets.set(address, socket);
    return socket;
  };
  const result = dial(t.name, { lookup, connect, timeoutMs: 5000, signal });
  result.catch(() => undefined);
  await nextTurn();
  return {
    result,
    sockets,
    open: () => [...sockets].filter(([, { destroyed }]) => !destroyed).map(([address]) => address),
    accept: (address: string) => sockets.get(address)?.emit("connect"),
    refuse: async (address: string) => {
      const error = new Error(`connect ECONNREFUSED ${address}`);
      sockets.get(address)?.destroy(Object.assign(error, { code: "ECONNREFUSED" }));
      await nextTurn();
    },
  };
}

const [a, b, c] = ["192.0.2.1", "192.0.2.2", "2001:db8::1"];

test("a distant first address still wins after the next one has been tried", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const { result, sockets, open, accept } = await dialling(t, [a, b]);
  assert.deepEqual(open(), [a]);
  t.mock.timers.tick(300);
  assert.deepEqual(open(), [a, b]);
  accept(a);
  assert.equal(await result, sockets.get(a));
  assert.deepEqual(open(), [a]);
});

test("a dead first address delays only one connection a minute", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const first = await dialling(t, [a, b]);
  t.mock.timers.tick(250);
  first.accept(b);
  assert.equal(await first.result, first.sockets.get(b));
  const second = await dialling(t, [a, b]);
  assert.deepEqual(second.open(), [b]);
  const laterMs = performance.now() + 60_000;
  t.mock.method(performance, "now", () => laterMs);
  assert.deepEqual((await dialling(t, [a, b])).open(), [a]);
});

test("refusals move on at once, alternate between the families, and are all reported", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const { result, open, refuse } = await dialling(t, [a, b, c]);
  for (const address of [a, c, b]) {
    assert.deepEqual(open(), [address]);
    await refuse(address);
  }
  await assert.rejects(result, { code: "NO_SERVER", message: new RegExp(`${a}.*${c}.*${b}`) });
});

test("a refusal of the last address does not end an attempt that is still running", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const { result, sockets, accept, refuse } = await dialling(t, [a, c]);
  t.mock.timers.tick(250);
  await refuse(c);
  accept(a);
  assert.equal(await result, sockets.get(a));
});

test("the timeout and an abort close all attempts", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const silent = await dialling(t, [a, b]);
  t.mock.timers.tick(250);
  t.mock.timers.tick(5000);
  await assert.rejects(silent.result, { code: "SILENT" });
  assert.deepEqual(silent.open(), []);

  const stop = new AbortController();
  const aborted = await dialling(t, [a, b], stop.signal);
  stop.abort(new Error("not needed"));
  await assert.rejects(aborted.result, /not needed/);
  t.mock.timers.tick(5000);
  assert.deepEqual([[...aborted.sockets.keys()], aborted.open()], [[a], []]);
});

test("choosing an address probes only if there are several, and notices when one stops", async (t) => {
  const probes: Socket[] = [];
  let working = b;
  const choose = (addresses: readonly string[]): Promise<string> =>
    chooseAddress(t.name, {
      timeoutMs: 5000,
      lookup: (_, __, done) =>
        done(
          null,
          addresses.map((address) => ({ address, family: 4 })),
        ),
      connect: (address) => {
        const socket = Object.defineProperty(new Socket(), "remoteAddress", { value: address });
        probes.push(socket);
        setImmediate(() =>
          address === working ? socket.emit("connect") : socket.destroy(new Error()),
        );
        return socket;
      },
    });
  assert.deepEqual([await choose([a]), probes.length], [a, 0]);
  assert.deepEqual([await choose([a, b]), probes.length], [b, 2]);
  assert.deepEqual([await choose([a, b]), probes.length], [b, 3]);
  working = a;
  assert.equal(await choose([a, b]), a);
  assert.ok(probes.every(({ destroyed }) => destroyed));
});
