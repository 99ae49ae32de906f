// Tier: quick
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Completion, ContentFetcher } from "../../../src/app/host/content/index.ts";
import { bulkHeader } from "../../../src/app/shared/http/index.ts";
import { type Digest, limits } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { changesDigest, encodeChanges } from "../../../src/core/mirror/index.ts";
import { openBlobStore, openStateStore } from "../../../src/io/storage/index.ts";
import { createBodyServer } from "../../support/http/body-server.ts";

type Behaviour = "current" | "released" | "lying";

/** A source delays a blob of this size in a bulk response. */
const lateBytes = 5000;

/** Starts a source of these blobs, and adds the method of each request to `requests`. */
async function serve(
  t: TestContext,
  stored: ReadonlyMap<Digest, Uint8Array>,
  { behaviour, requests }: { readonly behaviour: Behaviour; readonly requests: string[] },
): Promise<string> {
  const contentOf = (digest: Digest): Uint8Array => {
    const bytes = stored.get(digest) ?? assert.fail("an unknown blob was requested");
    return behaviour === "lying" ? randomBytes(bytes.length) : bytes;
  };
  const server = createBodyServer(async (request, response, body) => {
    requests.push(`${behaviour} ${request.method}`);
    if (request.method === "GET") return response.end(contentOf(request.url?.slice(-64) as Digest));
    const asked = JSON.parse(String(body)) as { digests: Digest[]; itemBytesMax: number };
    const max = behaviour === "released" ? limits.packedBlobBytesMax : asked.itemBytesMax;
    for (const digest of asked.digests) {
      const bytes = contentOf(digest);
      if (bytes.length === lateBytes) await sleep(200);
      if (bytes.length <= max)
        response.write(Buffer.concat([bulkHeader(digest, bytes.length), bytes]));
    }
    return response.end();
  });
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

async function openFetcher(t: TestContext, sources: () => readonly string[]) {
  const directory = await mkdtemp(join(tmpdir(), "smalti-bulk-"));
  const index = await openStateStore(join(directory, "state"));
  const blobs = await openBlobStore(join(directory, "blobs"), index);
  const silent = (): void => undefined;
  const warnings: unknown[] = [];
  const warn = (facts: unknown): void => void warnings.push(facts);
  const log = { debug: silent, info: silent, warn, error: silent };
  const fetcher = new ContentFetcher({ blobs, sources, log, onBytes: silent });
  t.after(async () => {
    fetcher.stop();
    await blobs.close();
    await index.close();
    await rm(directory, { recursive: true, force: true });
  });
  return { fetcher, blobs, warnings };
}

const files = new Map(
  Array.from({ length: 10 }, () => randomBytes(200_000)).map((bytes) => [sha256(bytes), bytes]),
);
const sizes = new Map([...files].map(([digest, { length }]) => [digest, length]));

for (const [behaviour, count] of [
  ["current", 1],
  ["released", 11],
] as const)
  test(`ten files of 200 kB from a ${behaviour} host take ${count} requests`, async (t) => {
    const requests: string[] = [];
    const source = await serve(t, files, { behaviour, requests });
    const { fetcher } = await openFetcher(t, () => [source]);
    assert.equal(await fetcher.fetchAvailable(sizes), 0);
    assert.equal(requests.length, count);
  });

test("two fetches of the same files do not blame their source", async (t) => {
  const source = await serve(t, files, { behaviour: "current", requests: [] });
  const { fetcher, blobs, warnings } = await openFetcher(t, () => [source]);
  await Promise.all([fetcher.fetchAvailable(sizes), fetcher.fetchAvailable(sizes)]);
  for (const [digest, bytes] of files) assert.ok(bytes.equals(await blobs.read(digest)));
  assert.deepEqual(warnings, []);
});

test("of a burst of fetches, only 64 MiB are requested before the files are stored", async (t) => {
  const requests: string[] = [];
  const source = await serve(t, files, { behaviour: "current", requests });
  const { fetcher } = await openFetcher(t, () => [source]);
  const fetches = Array.from({ length: 200 }, () => fetcher.fetchAvailable(sizes));
  await Promise.all(fetches);
  assert.ok(requests.length < 70, `${requests.length} requests`);
});

test("wrong bytes in a bulk response are not stored, and another source is used", async (t) => {
  const requests: string[] = [];
  const liar = await serve(t, files, { behaviour: "lying", requests });
  const honest = await serve(t, files, { behaviour: "current", requests });
  const { fetcher, blobs, warnings } = await openFetcher(t, () =>
    requests.length === 0 ? [liar] : [liar, honest],
  );
  await fetcher.fetchAvailable(sizes);
  for (const [digest, bytes] of files) assert.ok(bytes.equals(await blobs.read(digest)));
  assert.ok(warnings.length > 0);
});

/** Completes one update for each file size from one source. Returns the requests, and how often it sent a late file. */
async function catchUp(t: TestContext, fileSizes: readonly number[]) {
  const stored = new Map<Digest, Uint8Array>();
  const records = fileSizes.map((size, i) => {
    const bytes = randomBytes(size);
    const leaf = { kind: "file", digest: sha256(bytes), size, executable: false } as const;
    const changes = [{ path: `f${i}`, leaf, expect: "absent" } as const];
    const list = encodeChanges({ tree: "t", baseHeight: 0, changes });
    stored.set(leaf.digest, bytes).set(changesDigest(list), list);
    return { height: i + 1, changes: changesDigest(list), changesBytes: list.length };
  });
  const requests: string[] = [];
  const source = await serve(t, stored, { behaviour: "current", requests });
  const { fetcher, blobs } = await openFetcher(t, () => [source]);
  const reads = t.mock.method(stored, "get");
  await new Promise<void>((done) =>
    new Completion({
      state: { get: () => undefined, write: () => undefined },
      archive: { height: (height: number) => records[height - 1] },
      fetcher,
      retainer: { needAt: () => undefined },
      fileLookup: () => () => undefined,
      whenDecrypted: () => Promise.resolve(),
      newest: () => records.length,
      retry: (_: string, work: () => Promise<void>) => work(),
      onComplete: (height: number) => height === records.length && done(),
    } as never).advance(),
  );
  assert.ok([...stored.keys()].every((digest) => blobs.has(digest)));
  const lateFiles = reads.mock.calls.filter(({ result }) => result?.length === lateBytes).length;
  return { requests, lateFiles };
}

test("a host that is 100 small updates behind fetches them together", async (t) => {
  const { requests } = await catchUp(t, Array(100).fill(100));
  // One by one it takes 200.
  assert.ok(requests.length < 10, `${requests.length} requests`);
});

test("without a swarm, a host that is a few updates behind fetches each file once", async (t) => {
  assert.equal((await catchUp(t, [100, lateBytes])).lateFiles, 1);
});
