// Tier: quick
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { SimStateStore } from "../../../sim/kernel/stores.ts";
import type { RegisterTransport } from "../../../src/app/client/registers/index.ts";
import { ChangeWaiters } from "../../../src/app/host/register-server/change-waiters.ts";
import { GroupCommit } from "../../../src/app/host/register-server/group-commit.ts";
import { RegisterReplica } from "../../../src/app/host/register-server/index.ts";
import { RegisterService } from "../../../src/app/host/register-service/index.ts";
import { CodedError, type Digest } from "../../../src/core/base/index.ts";
import { type Network, successorOf } from "../../../src/core/committee/index.ts";
import { dagGenesisSettings } from "../../../src/core/dag/index.ts";
import {
  decodeReply,
  encodeRequest,
  type RegisterRequest,
  registerKeys,
} from "../../../src/core/register/index.ts";
import type { StateStore } from "../../../src/io/ports/index.ts";
import { openStateStore } from "../../../src/io/storage/index.ts";
import { RegisterServers, signer, verifier } from "../../support/registers/register-servers.ts";
import { until } from "../../support/until.ts";

const nonce = "1".repeat(64) as Digest;
/** No other host answers. */
const unreachable: RegisterTransport = {
  network: new RegisterServers().network,
  ask: () => Promise.reject(new Error("no answer")),
  advance: () => Promise.resolve(false),
  later: (ms, run) => {
    // A replica keeps asking the others, also after its test.
    const timer = setTimeout(run, ms).unref();
    return () => clearTimeout(timer);
  },
  nonce: () => nonce,
  below: () => 0,
};

function openReplica(store: StateStore, author = 0): RegisterReplica {
  const node = signer(`node ${author}`);
  const of = { store, verifier, node, transport: unreachable, nowMs: () => 0 };
  return new RegisterReplica({ ...of, mayWrite: () => true });
}

function seatIn(network: Network, author = 0) {
  const { epoch } = network;
  const key = epoch === 0 ? `cosign ${author}` : `cosign ${author} ${epoch}`;
  return { writer: { author, signer: signer(key) }, isIntact: true };
}

/** The network with its first `n` writers and new keys. */
function nextOf(network: Network, n = network.writers.length): Network {
  const epoch = network.epoch + 1;
  const members = network.configuration.members.slice(0, n).map((member, i) => ({
    ...member,
    blockKey: signer(`block ${i} ${epoch}`).publicKey,
    cosignKey: signer(`cosign ${i} ${epoch}`).publicKey,
  }));
  const next = successorOf(network, {
    configuration: { ...network.configuration, ...dagGenesisSettings(n), epoch, members },
    at: { size: 1, root: new Uint8Array(32), note: "", commit: { index: 1, digest: nonce } },
    tsMs: 1,
  });
  assert.ok(next.ok);
  return next.value;
}

const net = new RegisterServers();
const proposal = net.propose("alice", "stable", 1, "4711");
const record = net.record(proposal, net.consents(proposal, [0, 1, 2]));
const write = (epoch = 0): Uint8Array => encodeRequest({ kind: "write", epoch, nonce, record });
const read = (epoch = 0): Uint8Array =>
  encodeRequest({ kind: "read", epoch, nonce, name: "stable" });
const isPending = async (promise: Promise<unknown>): Promise<boolean> => {
  await new Promise((done) => setTimeout(done, 20));
  return (await Promise.race([promise, "pending"])) === "pending";
};

describe("the register service of a host", () => {
  test("a register's write and reads wait for the disk, and other reads do not", async () => {
    const memory = new SimStateStore(() => undefined);
    let busy: Promise<void> = Promise.resolve();
    const store: StateStore = {
      get: (key) => memory.get(key),
      range: (range) => memory.range(range),
      keys: (range) => memory.keys(range),
      write: (...parts) => memory.write(...parts),
      drained: () => memory.drained(),
      flushed: () => busy.then(() => memory.flushed()),
      frozen: () => memory.frozen(),
      close: () => memory.close(),
    };
    const replica = openReplica(store);
    await replica.enter(net.network, seatIn(net.network));
    let sync: () => void = () => undefined;
    busy = new Promise((done) => {
      sync = done;
    });
    const written = replica.respond(write());
    const seen = replica.respond(read());
    assert.ok(await isPending(written), "the write was acknowledged too early");
    assert.ok(await isPending(seen), "the value was returned too early");
    const other = replica.respond(encodeRequest({ kind: "read", epoch: 0, nonce, name: "notice" }));
    assert.ok(!(await isPending(other)));
    // A write that began in an epoch is not acknowledged after its end.
    const next = nextOf(net.network);
    const entered = replica.enter(next, seatIn(next));
    sync();
    await entered;
    const came = await written;
    assert.ok(!came.ok && came.error.code === "OTHER_EPOCH");
    const old = await replica.respond(read());
    assert.ok(
      !old.ok && old.error.code === "OTHER_EPOCH",
      "a request for an ended epoch is refused",
    );
    assert.ok((await replica.respond(read(1))).ok);
  });

  test("a write whose epoch ends while it waits for a change has no effect", async () => {
    const store = new SimStateStore(() => undefined);
    const replica = openReplica(store);
    await replica.enter(net.network, seatIn(net.network));
    const stop = new AbortController();
    const written = replica.respond(write(), { ms: 60_000, signal: stop.signal });
    const next = nextOf(net.network);
    await replica.enter(next, seatIn(next));
    stop.abort();
    const came = await written;
    assert.ok(!came.ok && came.error.code === "OTHER_EPOCH");
    assert.deepEqual([...store.range(registerKeys)], []);
  });

  test("a writer without its registers asks the others, if there are any", async () => {
    for (const [writers, isReady] of [
      [1, true],
      [4, false],
    ] as const) {
      const { network } = new RegisterServers(writers);
      const replica = openReplica(new SimStateStore(() => undefined));
      await replica.enter(network, { ...seatIn(network), isIntact: false });
      await setImmediate();
      assert.equal(replica.isReady, isReady, `${writers} writers`);
      await replica.stop();
    }
  });

  for (const loss of [{ isIntact: false }, { isDoubted: true }])
    test(`after a refounding, a writer with ${Object.keys(loss)} set waits for no quorum`, async () => {
      const next = nextOf(net.network);
      Object.assign(next.parent?.at ?? {}, { refounded: { timeMs: 1, signers: [] } });
      let nowMs = 0;
      const replica = new RegisterReplica({
        store: new SimStateStore(() => undefined),
        verifier,
        node: signer("node 0"),
        transport: { ...unreachable, ask: () => Promise.reject(new CodedError("NOT_READY", "")) },
        nowMs: () => nowMs,
        mayWrite: () => true,
      });
      await replica.enter(next, { ...seatIn(next), ...loss, servedEpoch: 0 });
      const isReady = (): boolean => {
        nowMs += 400;
        return replica.isReady;
      };
      await until(isReady, 30_000, "it serves what is left").finally(() => replica.stop());
    });

  test("a writer that serves no registers does not tell the former writers to drop theirs", () => {
    const service = new RegisterService(openStateStore, { retryWhileFull: (write) => write() });
    assert.equal(service.isComplete, false);
  });

  test("a host hands over registers only if it is complete and has left the epoch", async () => {
    const store = new SimStateStore(() => undefined);
    const replica = openReplica(store);
    const inventory = (epoch: number, sourceEpoch: number): Uint8Array =>
      encodeRequest({ kind: "inventory", epoch, nonce, sourceEpoch, after: "" });
    await replica.enter(net.network, seatIn(net.network));
    const early = await replica.respond(inventory(1, 0));
    assert.ok(!early.ok && early.error.code === "BEHIND");
    const next = nextOf(net.network);
    await replica.enter(next, seatIn(next));
    const given = await replica.respond(inventory(1, 0));
    const reply = given.ok ? decodeReply(given.value) : given;
    assert.ok(reply.ok && reply.value.author === 0);
    const lost = openReplica(new SimStateStore(() => undefined));
    await lost.enter(next, { ...seatIn(next), isIntact: false });
    for (const request of [inventory(1, 0), read(1)]) {
      const refused = await lost.respond(request);
      assert.ok(!refused.ok && refused.error.code === "NOT_READY");
    }
    await lost.stop();
    const stranger = await replica.respond(inventory(1, 5));
    assert.ok(!stranger.ok && stranger.error.code === "NOT_FOUND");
  });

  for (const [sizes, expected] of [
    [[7, 7], { isServing: true, isComplete: false }],
    [[7, 6], { isServing: false, isComplete: false }],
    [[7, 4], { isServing: false, isComplete: false }],
    [[7, 4, 4], { isServing: false, isComplete: false }],
    [[4, 1], { isServing: false, isComplete: false }],
  ] as const)
    test(`with committees of ${sizes.join(", ")}, a writer that stays serves only what cannot be stale`, async () => {
      let { network } = new RegisterServers(sizes[0]);
      const replica = openReplica(new SimStateStore(() => undefined));
      after(() => replica.stop());
      await replica.enter(network, seatIn(network));
      for (const n of sizes.slice(1)) {
        network = nextOf(network, n);
        await replica.enter(network, seatIn(network));
      }
      const { ok: isServing } = await replica.respond(read(network.epoch));
      assert.deepEqual({ isServing, isComplete: replica.isComplete }, expected);
    });

  test("a store is doubted only until the host's other data are back", async () => {
    const store = new SimStateStore(() => undefined);
    for (const isDoubted of [false, true, false]) {
      const replica = openReplica(store);
      await replica.enter(net.network, { ...seatIn(net.network), isDoubted });
      const { ok } = await replica.respond(read());
      await replica.stop();
      assert.deepEqual([ok, replica.isMissingWrites], [!isDoubted, isDoubted]);
    }
  });

  test("what a transfer has written is synced once, before the first response", async () => {
    let syncs = 0;
    const commit = new GroupCommit({ write: () => undefined, flushed: async () => void syncs++ });
    commit.writeTransferred(new Map());
    assert.equal(syncs, 0);
    await commit.settled("stable");
    await commit.settled("notice");
    assert.equal(syncs, 1);
  });

  test("a host that left the committee deletes its registers once others have them", async () => {
    const store = new SimStateStore(() => undefined);
    const replica = openReplica(store);
    await replica.enter(net.network, seatIn(net.network));
    assert.ok((await replica.respond(write())).ok);
    await replica.removeAll();
    assert.ok([...store.range({ start: "", end: "~" })].length > 2, "a writer keeps its registers");
    await replica.enter(nextOf(net.network), { isIntact: true });
    await replica.removeAll();
    const left = [...store.range({ start: "", end: "~" })].map(([key]) => key);
    assert.deepEqual(left, ["m/periods", "m/whole"]);
  });

  test("registers survive a restart, and a malformed request is refused", async () => {
    const directory = await mkdtemp(join(tmpdir(), "smalti-registers-"));
    after(() => rm(directory, { recursive: true, force: true }));
    for (const life of [1, 2]) {
      const store = await openStateStore(directory);
      const replica = openReplica(store);
      await replica.enter(net.network, seatIn(net.network));
      if (life === 1) assert.ok((await replica.respond(write())).ok);
      const browse: RegisterRequest = { kind: "browse", epoch: 0, nonce, prefix: "", after: "" };
      const page = await replica.respond(encodeRequest(browse));
      assert.ok(page.ok && Buffer.from(page.value).includes("4711"));
      const odd = await replica.respond(Uint8Array.of(1, 2, 3));
      assert.ok(!odd.ok && /MALFORMED|NOT_CANONICAL/.test(odd.error.code));
      await replica.stop();
      await store.close();
    }
  });

  test("waiting for a change ends with the change, a time-out or a signal", async () => {
    const changes = new ChangeWaiters();
    let id = 0;
    const waiting = changes.until("a", () => id > 0, { ms: 60_000 });
    const other = changes.until("b", () => false, { ms: 30 });
    changes.notify("a");
    assert.ok(await isPending(waiting));
    id++;
    changes.notify("b");
    assert.ok(await isPending(waiting));
    changes.notify("a");
    await Promise.all([waiting, other]);
    const stop = new AbortController();
    const called = changes.until("a", () => false, { ms: 60_000, signal: stop.signal });
    stop.abort();
    await called;
  });
});
