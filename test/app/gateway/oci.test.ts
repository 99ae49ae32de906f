// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { manifestHeaders } from "../../../src/app/host/gateway/files/oci.ts";
import type { TreeHost } from "../../../src/app/host/gateway/files/tree-host.ts";
import type { Digest } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";

test("a host reads four manifests at a time, and remembers their types", async () => {
  const manifests = Array.from({ length: 50 }, (_, i) => Buffer.from(`{"config":{},"x":${i}}`));
  const stored = new Map(manifests.map((bytes) => [sha256(bytes), bytes]));
  const reads = { all: 0, open: 0, atOnce: 0 };
  async function* stream(digest: Digest) {
    reads.all++;
    reads.atOnce = Math.max(reads.atOnce, ++reads.open);
    await setImmediate();
    yield stored.get(digest);
    reads.open--;
  }
  const host = { blobs: { has: () => true, stream } } as unknown as TreeHost;
  const ask = (bytes: Buffer) =>
    manifestHeaders(host, { digest: sha256(bytes), size: bytes.length }, "client");
  for (const round of ["first", "second"]) {
    for (const headers of await Promise.all(manifests.map(ask)))
      assert.equal(headers["content-type"], "application/vnd.oci.image.manifest.v1+json");
    assert.deepEqual(reads, { all: 50, open: 0, atOnce: 4 }, round);
  }
});
