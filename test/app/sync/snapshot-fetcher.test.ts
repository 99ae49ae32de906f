// Tier: quick
import assert from "node:assert/strict";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { mock, test } from "node:test";
import type { SnapshotFiles } from "../../../src/app/host/store/index.ts";
import { SnapshotFetcher } from "../../../src/app/host/sync/index.ts";
import { encodeSnapshotList, snapshotRef } from "../../../src/core/mirror/index.ts";

test("a transfer continues after stored pieces, however long it took to verify them", async () => {
  const pieces = Array.from({ length: 8 }, (_, i) => Buffer.from(`piece ${i}`));
  const list = encodeSnapshotList({ epoch: 1, pieces: pieces.map(snapshotRef) });
  // The transfer begins with the last piece. The first one is missing.
  const [missing = list, ...others] = pieces;
  const stored = new Map([list, ...others].map((bytes) => [snapshotRef(bytes).digest, bytes]));
  let nowMs = Date.now();
  const clock = mock.method(Date, "now", () => nowMs);
  const files = {
    read: async ({ digest }: { readonly digest: string }) => {
      const found = stored.get(digest as never);
      if (found !== undefined) nowMs += 20_000;
      return found;
    },
    syncPiece: async () => undefined,
    put: async ({ digest }: { readonly digest: never }, bytes: Uint8Array) =>
      void stored.set(digest, bytes),
  };
  const server = createServer((_, response) => void response.end(missing));
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  try {
    const by = { servers: () => [url], signal: new AbortController().signal };
    const offer = { ...snapshotRef(list), epoch: 1 };
    const fetcher = new SnapshotFetcher(offer, { ...by, files: files as unknown as SnapshotFiles });
    assert.equal(await fetcher.run(), true);
    assert.ok(stored.has(snapshotRef(missing).digest));
  } finally {
    clock.mock.restore();
    server.closeAllConnections();
    server.close();
  }
});

test("a server that holds its responses back gets only its share of the open requests", async (t) => {
  const pieces = Array.from({ length: 60 }, (_, i) => Buffer.from(`piece ${i}`));
  const list = encodeSnapshotList({ epoch: 1, pieces: pieces.map(snapshotRef) });
  const offer = { ...snapshotRef(list), epoch: 1 };
  const held: (() => void)[] = [];
  let requests = 0;
  const server = createServer(({ url = "" }, response) => {
    const respond = () =>
      void response.end(pieces.find((one) => url.includes(snapshotRef(one).digest)));
    if (url.startsWith("/slow")) held.push(respond);
    else respond();
    if (++requests === pieces.length) for (const release of held) release();
  });
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  t.after(() => server.close().closeAllConnections());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const files = {
    read: async ({ digest }: typeof offer) => (digest === offer.digest ? list : undefined),
    syncPiece: async () => undefined,
    put: async () => undefined,
  } as unknown as SnapshotFiles;
  const servers = () => [`${url}/slow`, `${url}/fast`];
  assert.equal(await new SnapshotFetcher(offer, { servers, files, signal: t.signal }).run(), true);
  assert.equal(held.length, 3);
});
