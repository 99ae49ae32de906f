// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { ClaimedBucket } from "../../../src/io/storage/claimed-bucket.ts";
import { PlainBucket } from "../../support/storage/plain-bucket.ts";

test("the objects of another host are neither read nor removed", async () => {
  const bucket = new PlainBucket();
  bucket.files.set("owner", Buffer.from("another host")).set("pack", Buffer.from("content"));
  const uploaded = { isEmpty: true, sizeOf: () => undefined };
  const claimed = new ClaimedBucket(bucket, { directory: "unused", owner: "this host", uploaded });
  await assert.rejects(claimed.get("pack", 0, 7), /does not name this host/);
  await assert.rejects(claimed.remove("pack"), /does not name this host/);
  assert.deepEqual(bucket.content, ["pack"]);
});
