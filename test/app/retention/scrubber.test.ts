// Tier: quick
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { test } from "node:test";
import { Scrubber } from "../../../src/app/host/retention/scrubber.ts";
import { StorageError } from "../../../src/io/ports/index.ts";
import { openBlobStore, openStateStore } from "../../../src/io/storage/index.ts";
import { flipByte } from "../../support/consensus/signed-blocks.ts";
import { until } from "../../support/hosts/net.ts";
import { bytesOf, digestOf, inPieces } from "../../support/storage/blob-rules.ts";
import { largePath } from "../../support/storage/large-files.ts";

const dayMs = 86_400_000;

test("scrubbing finds a damaged blob when its turn comes in the period", async () => {
  const directory = await mkdtemp(join(tmpdir(), "smalti-scrub-"));
  const state = await openStateStore(join(directory, "state"));
  const blobs = await openBlobStore(join(directory, "blobs"), state);
  try {
    const all = Array.from({ length: 5 }, (_, i) => bytesOf(i, 300_000));
    for (const bytes of all)
      await blobs.putLarge(
        { digest: digestOf(bytes), size: bytes.length, offset: 0 },
        inPieces(bytes),
      );
    const lost = digestOf(all[2] ?? bytesOf(0, 1));
    await flipByte(largePath(directory, lost), 200_000, 8);
    const parts = { blobs, state, fail: async () => assert.fail() };
    const scrubber = new Scrubber(parts, 1000 / dayMs);
    const startedMs = performance.now();
    scrubber.start();
    await until(() => blobs.state(lost) === "suspect", 5000, "the damage is found");
    assert.equal(all.filter((bytes) => blobs.has(digestOf(bytes))).length, 4);
    const share = Number.parseInt(lost.slice(0, 8), 16) / 2 ** 32;
    assert.ok(performance.now() - startedMs >= 1000 * share - 50, "it was checked before its turn");
    await scrubber.stop();
  } finally {
    await blobs.close();
    await state.close();
    await rm(directory, { recursive: true, force: true });
  }
});

test("an empty store is listed once per period", async () => {
  let looks = 0;
  const blobs = {
    suspects: { scrub: () => assert.fail("there is no blob to read") },
    all: () => {
      looks++;
      return Readable.from([]);
    },
  };
  const state = { get: () => undefined, write: () => undefined };
  const scrubber = new Scrubber({ blobs, state, wantBlob: assert.fail } as never, 200 / dayMs);
  scrubber.start();
  await new Promise((resolve) => setTimeout(resolve, 500));
  await scrubber.stop();
  assert.ok(looks >= 2 && looks <= 4, `${looks} listings`);
});

test("a failed write of the scrubber's state shuts the host down", async () => {
  const broken = new StorageError("STORAGE_WRITE_FAILED", "the disk refuses");
  const state = {
    get: () => undefined,
    write: () => {
      throw broken;
    },
  };
  const blobs = { all: () => Readable.from([]) };
  const failure = new Promise<unknown>((resolve) => {
    const fail = async (error: unknown): Promise<void> => resolve(error);
    const scrubber = new Scrubber({ blobs, state, wantBlob: assert.fail, fail } as never, 1);
    scrubber.start();
  });
  assert.equal(await failure, broken);
});
