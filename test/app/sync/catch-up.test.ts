// Tier: quick
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { Scheduler } from "../../../sim/index.ts";
import { unfinishedTransfer } from "../../../src/app/host/store/index.ts";
import { CatchUp, type Contact, type SyncPorts } from "../../../src/app/host/sync/index.ts";
import {
  commitsEndpoint,
  snapshotOfferEndpoint,
  snapshotPieceEndpoint,
} from "../../../src/app/shared/api/index.ts";
import { ServerError } from "../../../src/app/shared/http/index.ts";
import { ok } from "../../../src/core/base/index.ts";
import { noProgress } from "../../../src/core/broadcast/index.ts";
import type { SnapshotRef } from "../../../src/core/committee/index.ts";
import { StorageError } from "../../../src/io/ports/index.ts";
import { emptyStore, secondEpoch, silentLog } from "../../support/sync/second-epoch.ts";

type Serve = (endpoint: unknown, params: SnapshotRef & { after?: number }) => Promise<unknown>;

/**
 * A host with two configured sources, in virtual time. It lacks either the snapshot of epoch 1, or the batches before
 * it. Its role only records what it is told about the sources.
 */
async function hostOf(t: TestContext, lacks: "snapshot" | "history") {
  const { genesis, newest, verifier, source, offer, batchesAfter } = await secondEpoch();
  const store = await emptyStore(lacks === "history" ? 0 : undefined);
  const honest: Serve = async (endpoint, params) => {
    if (endpoint === snapshotOfferEndpoint) return offer;
    if (endpoint === snapshotPieceEndpoint) return source.snapshots.read(params);
    return endpoint === commitsEndpoint && params.after !== undefined
      ? batchesAfter(params.after)
      : [];
  };
  const servers = { a: honest, b: honest };
  const scheduler = new Scheduler();
  const after = scheduler.after.bind(scheduler);
  const call = async (server: "a" | "b", ...request: Parameters<Serve>) => {
    await scheduler.sleep(10);
    return servers[server](...request);
  };
  const clock = { nowMs: () => 0, elapsedMs: () => scheduler.nowMs, after };
  const [fatal, error, advanceEpoch] = [t.mock.fn(), t.mock.fn(), t.mock.fn()];
  const ports = { clock, call } as SyncPorts;
  const catchUp = new CatchUp({ ports, verifier, log: { ...silentLog, error }, seed: 1, fatal });
  t.after(() => catchUp.stop());
  const blamed = new Set<string>();
  const commits = { progress: noProgress, executed: 0, take: () => ok({ kind: "empty" }) };
  const onContact = (url: string, { kind }: Contact) => kind === "invalid" && blamed.add(url);
  const sources = { configured: ["a", "b"], lastKnown: [], isTrusted: () => true };
  catchUp.enter({
    network: lacks === "history" ? newest : genesis,
    newest,
    store,
    hops: { newest, take: () => ok(false) },
    role: { commits, onContact },
    sources,
    replayMax: 0,
    wantsHistory: () => true,
    advanceEpoch: () => advanceEpoch(catchUp.leave()),
  } as never);
  const run = async (ms: number): Promise<void> => {
    await scheduler.run(scheduler.nowMs + ms, () => true);
    assert.deepEqual(fatal.mock.calls, []);
  };
  return { store, servers, honest, blamed, error, advanceEpoch, run };
}

const diskFull = () => Promise.reject(new StorageError("STORAGE_WRITE_FAILED", "the disk is full"));

test("a source that alters pieces is blamed, and the snapshot comes from the other", async (t) => {
  for (const liar of ["a", "b"] as const) {
    const { store, servers, honest, blamed, advanceEpoch, run } = await hostOf(t, "snapshot");
    const other = liar === "a" ? "b" : "a";
    servers[other] = () => Promise.reject(new Error("not reachable"));
    servers[liar] = async (endpoint, params) =>
      endpoint === snapshotPieceEndpoint ? new Uint8Array(params.bytes) : honest(endpoint, params);
    await run(10_000);
    assert.deepEqual([[...blamed], unfinishedTransfer(store.state)], [[liar], undefined]);
    servers[other] = honest;
    await run(10_000);
    assert.deepEqual(
      [unfinishedTransfer(store.state)?.epoch, advanceEpoch.mock.callCount()],
      [1, 1],
    );
  }
});

for (const lacks of ["snapshot", "history"] as const)
  test(`a disk that refuses the ${lacks} is reported once, blames no source, and is tried again`, async (t) => {
    const { store, blamed, error, run } = await hostOf(t, lacks);
    t.mock.method(store.snapshots, "put", diskFull);
    t.mock.method(store.past, "store", diskFull);
    const isDone = (): boolean =>
      lacks === "history"
        ? store.past.until === undefined
        : unfinishedTransfer(store.state) !== undefined;
    await run(30_000);
    assert.deepEqual([isDone(), error.mock.callCount(), blamed.size], [false, 1, 0]);
    t.mock.restoreAll();
    await run(180_000);
    assert.ok(isDone());
  });

test("old batches that every source has dropped hold up no joiner, and are fetched if they return", async (t) => {
  const { store, servers, honest, run } = await hostOf(t, "history");
  const gone = new ServerError("a", 410, "HISTORY_GONE", "dropped");
  const dropped: Serve = (endpoint, params) =>
    endpoint === commitsEndpoint ? Promise.reject(gone) : honest(endpoint, params);
  Object.assign(servers, { a: dropped, b: dropped });
  assert.equal(store.past.isBackfilling, true);
  await run(1000);
  assert.deepEqual([store.past.isBackfilling, store.past.until], [false, 0]);
  servers.b = honest;
  await run(60_000);
  assert.equal(store.past.until, undefined);
});
