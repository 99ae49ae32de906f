// Tier: ci
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { bulkBlobsRoute } from "../../../src/app/shared/api/index.ts";
import { readBulk } from "../../../src/app/shared/http/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { startNet } from "../../support/hosts/net.ts";
import { publisherOf } from "../../support/mirror/publisher.ts";

test("a bulk response has large blobs only up to the size that the client requests", async (t) => {
  const net = await startNet({ writers: 1, readers: 0 });
  const directory = await mkdtemp(join(tmpdir(), "smalti-bulk-"));
  t.after(() => Promise.all([net.stop(), rm(directory, { recursive: true })]));
  const contents = [131_072, 131_073, 524_288, 600_001].map((size) => randomBytes(size));
  for (const bytes of contents) await writeFile(join(directory, `${bytes.length}`), bytes);
  await net.agree(await (await publisherOf(net)).publish(directory, "bulk"), 30_000);

  const request = (itemBytesMax: unknown): Promise<Response> =>
    fetch(net.host("w0").http + bulkBlobsRoute.route, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ digests: contents.map((bytes) => sha256(bytes)), itemBytesMax }),
    });
  for (const [itemBytesMax, count] of [
    [undefined, 1],
    [600_000, 3],
    [600_001, 4],
  ] as const) {
    const sizes: number[] = [];
    const { body } = await request(itemBytesMax);
    for await (const { digest, bytes } of readBulk(body as AsyncIterable<Uint8Array>, 1 << 20)) {
      assert.equal(sha256(bytes), digest);
      sizes.push(bytes.length);
    }
    assert.deepEqual(
      sizes,
      contents.slice(0, count).map(({ length }) => length),
    );
  }
  for (const invalid of [-1, "1", null]) assert.equal((await request(invalid)).status, 400);
});
