// Tier: quick
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { mock, test } from "node:test";
import { listEmbargoes } from "../../../src/app/client/publish/index.ts";
import { OncePerCommit } from "../../../src/app/host/committee/once-per-commit.ts";
import { ShareKeeper } from "../../../src/app/host/embargo/index.ts";
import { serveFor } from "../../support/http/local-server.ts";

const row = {
  id: "a".repeat(64),
  tree: "alpha~0123abcd",
  publisher: "b".repeat(64),
  untilMs: 1000,
  phase: "sealed",
  shown: 0,
  needs: 2,
  mayAppear: true,
};

test("one server that lies about an embargo decides neither its time nor whether it may appear", async () => {
  const lie = { ...row, untilMs: 5, phase: "void", mayAppear: false };
  const invented = { ...row, id: "c".repeat(64) };
  const servers = [[row], [row], [row], [lie, lie, invented]].map((embargoes) =>
    createServer((_, response) => response.end(JSON.stringify({ embargoes }))),
  );
  try {
    for (const server of servers) await once(server.listen(0, "127.0.0.1"), "listening");
    const urls = servers.map(
      (server) => `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    );
    const trust = { network: { faults: { f: 1 } } } as Parameters<typeof listEmbargoes>[0];
    assert.deepEqual(await listEmbargoes(trust, urls), [row]);
    assert.deepEqual(await listEmbargoes(trust, urls.reverse()), [row]);
  } finally {
    for (const server of servers) {
      server.closeAllConnections();
      server.close();
    }
  }
});

test("a writer looks seldom at an embargo whose publisher has lost the right to the tree", async () => {
  const pauseWith = async (publishers: readonly object[]): Promise<number> => {
    const stop = new AbortController();
    return new Promise((resolve) => {
      const network = { epoch: 0, quorum: 3, startMs: 0, writers: [] };
      const embargo = { ...row, epoch: 0, releasedUpdate: undefined };
      const state = {
        tsMs: 2000,
        pending: new Map(),
        policy: { version: 0, publishers },
        embargoes: new Map([[row.id, embargo]]),
        thresholdKeys: new Map(),
        commit: { index: 1 },
      };
      const notifier = {
        isClosed: false,
        pauseUntil: async (_: unknown, { ms }: { readonly ms: number }) => {
          stop.abort();
          resolve(ms);
        },
      };
      const role = { state, order: () => ({ ok: true }) };
      const store = { state: { get: () => undefined } };
      const parts = { network, newest: network, role, store, notifier, log: console };
      new ShareKeeper(parts as unknown as ConstructorParameters<typeof ShareKeeper>[0]).start(
        stop.signal,
      );
    });
  };
  const granted = { key: row.publisher, name: "p", trees: ["*"] };
  assert.ok((await pauseWith([granted])) < 1000);
  assert.equal(await pauseWith([]), 60_000);
});

test("a writer orders one batch for a release that does not appear, and one more after a change", async () => {
  const release = { id: row.id, publisher: row.publisher, heldBy: new Set([0, 1, 2]) };
  const publishers = [{ key: row.publisher, name: "p", trees: ["*"] }];
  const ordersWith = async (waits: object, heights: readonly number[]): Promise<number> => {
    const pending = { ...release, approvedBy: new Set([row.publisher]), ...waits };
    let orders = 0;
    let looks = 0;
    const role = {
      state: {
        tsMs: 2000,
        height: 0,
        commit: { index: 0 },
        policy: { version: 0, publishers },
        pending: new Map([[row.id, pending]]),
        embargoes: new Map([[row.id, { ...row, phase: "open", epoch: 0, releasedUpdate: row.id }]]),
        thresholdKeys: new Map(),
      },
      order: () => ({ ok: ++orders > 0 }),
    };
    // Each look is long after the one before, and follows another commit.
    const clock = mock.method(performance, "now", () => looks * 60_000);
    const stop = new AbortController();
    const until = async (): Promise<void> => {
      const height = heights[looks++];
      if (height === undefined) stop.abort();
      else role.state = { ...role.state, height, commit: { index: looks } };
    };
    const network = { epoch: 0, quorum: 3, startMs: 0, writers: [] };
    const store = { state: { get: () => undefined } };
    const notifier = { isClosed: false, pauseUntil: until };
    const parts = { network, newest: network, role, store, notifier, log: console };
    const stopped = once(stop.signal, "abort");
    new ShareKeeper(parts as unknown as ConstructorParameters<typeof ShareKeeper>[0]).start(
      stop.signal,
    );
    await stopped;
    clock.mock.restore();
    return orders;
  };
  assert.equal(await ordersWith({}, [0, 0, 0, 0]), 1);
  assert.equal(await ordersWith({}, [0, 1, 1, 1]), 2);
  assert.equal(await ordersWith({ signatureWait: { kind: "indefinite" } }, [0, 1, 1, 1]), 0);
});

test("a message is submitted again only after a commit, or if submitting failed", () => {
  const submissions = new OncePerCommit();
  const calls: number[] = [];
  for (const [i, commit] of [1, 1, 1, 2, 2].entries())
    submissions.submit("message", commit, () => calls.push(i) > 1);
  assert.deepEqual(calls, [0, 1, 3]);
});

test("one server's word is too little for an empty list of embargoes", async (t) => {
  const trust = { network: { faults: { f: 1 } } } as Parameters<typeof listEmbargoes>[0];
  const serve = (status: number) =>
    serveFor(t, (_, response) => void response.writeHead(status).end('{"embargoes":[]}'));
  const list = async (...statuses: number[]) =>
    listEmbargoes(trust, await Promise.all(statuses.map(serve)));
  assert.deepEqual(await list(200, 200, 500, 500), []);
  await assert.rejects(list(200, 500, 500, 500), { code: "NO_SERVER" });
});
