// Tier: quick
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { repair } from "../../../src/app/host/fsck/repair.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { openBlobStore, openStateStore } from "../../../src/io/storage/index.ts";
import { serveFor } from "../../support/http/local-server.ts";

test("a repair continues an interrupted one, with or without range requests", async (t) => {
  const directory = await mkdtemp(join(tmpdir(), "smalti-repair-"));
  const state = await openStateStore(join(directory, "state"));
  const blobs = await openBlobStore(join(directory, "blobs"), state);
  t.after(async () => {
    await blobs.close();
    await state.close();
    await rm(directory, { recursive: true });
  });
  const size = 150_000;
  for (const knowsRanges of [true, false])
    for (const present of [100_000, size]) {
      const bytes = randomBytes(size);
      const digest = sha256(bytes);
      await blobs.putPart({ digest, size, offset: 0 }, [bytes.subarray(0, present)]);
      const server = await serveFor(t, ({ headers: { range } }, response) => {
        const start = Number(/^bytes=(\d+)-/.exec(range ?? "")?.[1] ?? 0);
        if (!knowsRanges || range === undefined) return void response.end(bytes);
        if (start >= size) return void response.writeHead(416).end();
        response.writeHead(206).end(bytes.subarray(start));
      });
      await repair(blobs, new Map([[digest, size]]), [server]);
      assert.ok(blobs.has(digest), `${present} bytes, ranges: ${knowsRanges}`);
      assert.deepEqual(Buffer.from(await blobs.read(digest)), bytes);
    }
});
