// Tier: quick
import assert from "node:assert/strict";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { EpochWorld, SimBlobStore, SimDisk, SimStateStore } from "../../../sim/index.ts";
import { openHostStore } from "../../../src/app/host/store/index.ts";
import { logKeys } from "../../../src/app/host/store/keys.ts";
import { HistoryFetcher } from "../../../src/app/host/sync/index.ts";
import { bigEndian } from "../../../src/core/base/index.ts";
import type { Network } from "../../../src/core/committee/index.ts";
import { createGuard } from "../../../src/io/files/index.ts";
import { StorageError } from "../../../src/io/ports/index.ts";
import { serveFor } from "../../support/http/local-server.ts";

const silent = (): void => undefined;
const log = { debug: silent, info: silent, warn: silent, error: silent };

async function secondEpoch(): Promise<EpochWorld> {
  const world = new EpochWorld(92);
  await world.boot();
  world.startPolling(100);
  world.change({ kind: "end-epoch" });
  for (let i = 0; i < 100 && world.newest.epoch < 1; i++) await world.run(200);
  return world;
}

/** The store of a host that joined with the state of epoch 1 and lacks the batches before it. */
async function withoutPast(until = 0) {
  const files = new SimDisk(async () => undefined);
  const state = new SimStateStore((work) => queueMicrotask(work));
  await files.mkdir("/data");
  await createGuard("/data/guard", files);
  const { store } = await openHostStore("/data", {
    files,
    openState: async () => state,
    openBlobs: async () => new SimBlobStore(),
    setAside: async () => state.clear(),
  });
  state.write([[logKeys.past, bigEndian(until, 6)]]);
  return store;
}

/**
 * Fetches the past from sources that answer with these error codes. Returns whether the host is done with it, and those
 * that it asked.
 */
async function fetchedFrom(codes: readonly string[], network: Network, { verifier }: EpochWorld) {
  const asked = new Set<string>();
  const servers = await Promise.all(
    codes.map(async (code) => {
      const server = createServer((_request, response) => {
        asked.add(code);
        const status = code === "HISTORY_GONE" ? 410 : 500;
        response.writeHead(status, { "content-type": "application/json" });
        response.end(JSON.stringify({ code, message: "no" }));
      });
      await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
      return server;
    }),
  );
  const urls = servers.map((one) => `http://127.0.0.1:${(one.address() as AddressInfo).port}`);
  const store = await withoutPast();
  const fetcher = new HistoryFetcher({ store, network, sources: () => urls, verifier, log });
  const limit = setTimeout(() => fetcher.stop(), 20_000);
  const isDone = await fetcher.run();
  clearTimeout(limit);
  for (const server of servers) server.close();
  return { isDone, asked: [...asked].sort(), isWanted: store.past.until !== undefined };
}

test("a host goes on without the past only after it asked every source", async () => {
  const world = await secondEpoch();
  const { network } = world.newest;
  assert.equal(network.epoch, 1);
  const codes = ["HISTORY_GONE", "SICK"];
  // The first source is random. In eight runs, some almost surely begin with the one that dropped the past.
  const runs = Array.from({ length: 8 }, () => fetchedFrom(codes, network, world));
  for (const run of await Promise.all(runs))
    assert.deepEqual(run, { isDone: false, asked: codes, isWanted: true });
});

test("a host gives up the past once every source has dropped it", async () => {
  const world = await secondEpoch();
  const run = await fetchedFrom(["HISTORY_GONE"], world.newest.network, world);
  assert.deepEqual(run, { isDone: true, asked: ["HISTORY_GONE"], isWanted: false });
});

test("a storage error ends the fetching of the past", async (t) => {
  const world = await secondEpoch();
  const store = await withoutPast(1);
  const failure = new StorageError("STORAGE_WRITE_FAILED", "the disk is full");
  store.batches.batch = () => Promise.reject(failure);
  const { verifier } = world;
  const source = await serveFor(t, ({ socket }) => socket.destroy());
  const sources = (): readonly string[] => [source];
  const { network } = world.newest;
  const fetcher = new HistoryFetcher({ store, network, sources, verifier, log });
  const limit = setTimeout(() => fetcher.stop(), 5000);
  await assert.rejects(fetcher.run(), failure);
  clearTimeout(limit);
});
