// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { readChangeList } from "../../../src/app/host/store/index.ts";
import { limits } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { encodeChanges } from "../../../src/core/mirror/index.ts";
import type { BlobStore } from "../../../src/io/ports/index.ts";

const list = encodeChanges({ tree: "t", baseHeight: 0, changes: [] });

/** Returns how often a blob of this size and beginning is read whole. */
async function readsOf(
  size: number,
  beginning: Uint8Array,
  largestBudget: number = limits.changesMax,
): Promise<number> {
  let reads = 0;
  const blobs = {
    size: () => size,
    stream: async function* () {
      yield beginning;
    },
    read: async () => {
      reads++;
      return beginning;
    },
  };
  await readChangeList(blobs as unknown as BlobStore, sha256(beginning), { largestBudget });
  return reads;
}

test("a large blob is read as a change list only if it can be one", async () => {
  assert.equal(await readsOf(limits.changeListBytesMax, list), 1);
  assert.equal(await readsOf(limits.changeListBytesMax + 1, list), 0);
  assert.equal(await readsOf(limits.changeListBytesMax, Buffer.from("a file")), 0);
});

test("a list that no commit of the network could take is not read, whatever a record says", async () => {
  assert.equal(await readsOf(16_000_000, list, limits.commitChanges), 1);
  assert.equal(await readsOf(16_000_001, list, limits.commitChanges), 0);
});
