// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimBlobStore } from "../../../sim/kernel/blob-store.ts";
import { ContentFetcher } from "../../../src/app/host/content/index.ts";
import { backfillChangeLists } from "../../../src/app/host/retention/index.ts";
import { Archive } from "../../../src/app/host/store/index.ts";
import { Author } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { messageKinds, signUpdate } from "../../../src/core/mirror/index.ts";
import { realSigner } from "../../support/consensus/dag-world.ts";
import { ThresholdWorld } from "../../support/mirror/threshold-world.ts";

/** Returns what a new host requests after a stranger has named a published list with a wrong size. */
async function requests(protocol: number) {
  const world = new ThresholdWorld(4, 1, { protocol });
  const update = world.update("files", [
    { path: "a", leaf: { kind: "link", target: "b" }, expect: "anything" },
  ]);
  world.publish(update);
  const { digest, bytes } = update.record.changes;
  const stranger = realSigner();
  const changes = { digest, bytes: bytes + 1 };
  const lie = signUpdate({ ...update.record, publisher: stranger.publicKey, changes }, stranger);
  world.order({ author: Author(1), kind: messageKinds.update, bytes: lie.wire });
  const [errors, required]: [number[], string[]] = [[], []];
  const fetcher = {
    isStopped: false,
    requireList: (list: string) => void required.push(list),
    fetchAvailable: async (wanted: ReadonlyMap<string, number>) =>
      errors.push(...[...wanted.values()].map((size) => size - bytes)),
  };
  const archive = new Archive(world.data as never);
  await backfillChangeLists(
    { archive, fetcher, blobs: new Set(), takedowns: { isWithheldEverywhere: () => false } },
    world.state.log.size,
  );
  assert.deepEqual(required, [digest]);
  return errors;
}

test("a false size replaces no true one, and version 5 fetches nothing for a stranger", async () => {
  assert.deepEqual(await requests(4), [0, 1]);
  assert.deepEqual(await requests(5), [0]);
});

test("a wrong size does not end a fetch of what is available", async (t) => {
  const [blobs, bytes] = [new SimBlobStore(), Buffer.from("list")];
  const digest = sha256(bytes);
  const fetcher = new ContentFetcher({ blobs, sources: () => [] } as never);
  t.after(() => fetcher.stop());
  // The blob arrives just after the fetch has found it missing.
  await blobs.putSmall([{ digest, bytes }]);
  t.mock.method(blobs, "has", () => false, { times: 1 });
  assert.equal(await fetcher.fetchAvailable(new Map([[digest, 1]])), 0);
});
