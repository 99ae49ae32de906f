// Tier: quick
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { ContentFetcher } from "../../../src/app/host/content/index.ts";
import { openLog } from "../../../src/app/host/telemetry/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { changesDigest, encodeChanges } from "../../../src/core/mirror/index.ts";
import { openBlobStore, openStateStore } from "../../../src/io/storage/index.ts";
import { serveFor } from "../../support/http/local-server.ts";
import { until } from "../../support/until.ts";

test("copies supply only published updates, and cut a running download short", async (t) => {
  const directory = await mkdtemp(join(tmpdir(), "smalti-copies-"));
  const index = await openStateStore(join(directory, "state"));
  const blobs = await openBlobStore(join(directory, "blobs"), index);
  // Six bulk requests, three at a time.
  const files = Array.from({ length: 3000 }, (_, i) => Buffer.from(`${1000 + i}`)).map((bytes) => ({
    bytes,
    digest: sha256(bytes),
  }));
  const list = encodeChanges({
    tree: "t",
    baseHeight: 0,
    changes: files.map(({ bytes, digest }) => ({
      path: `${bytes}`,
      leaf: { kind: "file", digest, size: 4, executable: false },
      expect: "absent",
    })),
  });
  const ref = { digest: changesDigest(list), bytes: list.length };
  await blobs.putSmall([{ digest: ref.digest, bytes: list }]);
  const held: (() => void)[] = [];
  let supplies = 0;
  const source = await serveFor(t, (_, response) => {
    if (supplies > 0) held.push(() => response.end());
    if (supplies !== 1) response.end();
  });
  const supply = async (): Promise<void> => {
    if (++supplies === 1) return;
    await blobs.putSmall(files);
    for (const release of held) release();
  };
  const copies = {
    isEmpty: false,
    version: "",
    isSeeded: () => false,
    maySupply: () => false,
    takeSeeds: async () => undefined,
    supply,
  };
  const log = openLog({ level: "silent", format: "json" }, "test");
  const fetcher = new ContentFetcher({
    blobs,
    copies,
    log,
    sources: () => [source],
    onBytes: () => undefined,
  });
  t.after(async () => {
    fetcher.stop();
    await blobs.close();
    await index.close();
    await rm(directory, { recursive: true });
  });
  await fetcher.ensure(ref, { need: (_, level) => level === "best-effort" });
  await fetcher.prefetch(ref, { before: undefined, isWanted: undefined, need: undefined });
  assert.equal(supplies, 0);
  const completing = fetcher.complete(ref, {});
  await until(() => held.length === 6, 20_000, "the retry with a long timeout has begun");
  copies.version = "seeded";
  assert.ok(await completing);
  assert.equal(held.length, 6);
});
