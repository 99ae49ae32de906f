// Tier: quick
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { planOf, World } from "../../../sim/index.ts";
import { CommitPoller } from "../../../src/app/host/sync/index.ts";
import { Prng } from "../../../src/core/base/index.ts";
import { noProgress, PlumtreeBroadcast } from "../../../src/core/broadcast/index.ts";
import { encode } from "../../../src/core/codec/index.ts";

const { network } = new World(planOf(1, { n: 4 }));
const silent = (): void => undefined;

test("a host that knows of later batches waits at no source that lacks them", async () => {
  const nothing = encode([network.consensus.rangeValue({ commits: [], voters: [] }), null]);
  const asked = new Set<number>();
  const events = new EventEmitter();
  const servers = [0, 1].map((i) =>
    createServer(({ url = "" }, response) => {
      asked.add(i);
      if (asked.size === 2) events.emit("both");
      // Otherwise the request stays open, as if new commits could still arrive.
      if (new URL(url, "http://host").searchParams.get("wait") === "0") response.end(nothing);
    }).listen(0, "127.0.0.1"),
  );
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => (server.address() as AddressInfo).port);
  const bootstrapPeers = ports.map((port) => `http://127.0.0.1:${port}`);
  const asker = new CommitPoller({
    broadcast: new PlumtreeBroadcast({ bootstrapPeers, random: new Prng(1), followedMax: 1 }),
    consumer: {
      protocol: network.consensus,
      progress: noProgress,
      followedEpoch: { group: "0".repeat(64) as never, epoch: 2, known: 2 },
      mayRequest: true,
      isReady: true,
      isBehind: true,
      apply: () => assert.fail("there are no news"),
      onNoCommits: silent,
      onNoResponse: () => assert.fail("each source answers"),
      onInvalid: (_, fault) => assert.fail(fault.detail),
      onIdle: silent,
    },
    log: { debug: silent, info: silent, warn: silent, error: silent },
    neighbours: undefined,
  });
  try {
    asker.poll();
    await once(events, "both", { signal: AbortSignal.timeout(15_000) });
  } finally {
    await asker.stop();
    for (const server of servers) {
      server.closeAllConnections();
      server.close();
    }
  }
});
