// Tier: quick
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { Readable } from "node:stream";
import { test } from "node:test";
import { putSpliced } from "../../../src/app/host/content/index.ts";
import { UploadGate } from "../../../src/app/host/publishing/upload-gate.ts";
import type { OpenUpload } from "../../../src/app/host/publishing/upload-quota.ts";
import { limits, ok } from "../../../src/core/base/index.ts";

const upload = (publisher: string, size: number, id = "new") =>
  ({ update: { id, record: { publisher } }, blobs: { size } }) as unknown as OpenUpload;
const times = (length: number, make: (i: number) => OpenUpload) =>
  Array.from({ length }, (_, i) => make(i));
const million = upload("a", 2 ** 20);

for (const [name, flood, admitted] of [
  ["small updates", times(100, () => upload("a", 100)), 63],
  ["one large update", times(100, () => million), 32],
  ["different large updates", times(100, () => upload("a", 2 ** 20)), 1],
  ["replayed records", times(100, (i) => upload(i % 2 ? "a" : "b", 100, "public")), 63],
] as const)
  test(`stalled transfers of ${name} are bounded, and leave room for another publisher`, async () => {
    const gate = new UploadGate(({ id }) => id === "public");
    for (const round of ["first", "after all have ended"]) {
      const events = new EventEmitter();
      const end = once(events, "end").then(ok);
      const running = [...flood, upload("b", 100)].map((one) => gate.transfer(one, () => end));
      events.emit("end");
      const results = await Promise.all(running);
      assert.equal(results.pop()?.ok, true);
      assert.equal(results.filter((one) => one.ok).length, admitted, round);
    }
  });

test("publishers take turns to scan", async () => {
  const gate = new UploadGate(() => false);
  const order: string[] = [];
  await Promise.all(
    [..."aaaaaaaab"].map((key) => gate.scan(upload(key, 1).update, async () => order.push(key))),
  );
  assert.equal(order.indexOf("b"), 2);
});

test("a publisher applies few deltas at once", async () => {
  const gate = new UploadGate(() => false);
  for (const round of ["first", "after all have ended"]) {
    const results = await Promise.all(
      [..."aaaaaaaaaab"].map((key) => gate.splice(upload(key, 100), async () => ok(key))),
    );
    assert.equal(results.map((one) => (one.ok ? one.value : "-")).join(""), "aaaaaaaa--b", round);
  }
});

test("a delta is refused unread if each of its bytes costs a chunk", async () => {
  const blobs = {
    size: () => 2 ** 20,
    putLarge: async () => true,
    removePartial: async () => undefined,
  };
  const put = (first: number) => {
    const copies = Array.from({ length: 1000 }, (_, at) => ({
      at,
      baseAt: first + (at % 2),
      length: 1,
    }));
    const blob = { size: 1000, offset: 0, splice: { prefix: 0, suffix: 0, copies } };
    return putSpliced(blobs as never, blob as never, Readable.from([]));
  };
  assert.equal(await put(0), true);
  await assert.rejects(put(limits.blobChunkBytes - 1), /too scattered/);
});

test("an unfinished delta leaves no copy of its base", async (t) => {
  const blobs = { size: () => 100, putLarge: async () => false, removePartial: t.mock.fn() };
  const blob = { size: 101, offset: 0, splice: { prefix: 100, suffix: 0 } };
  assert.equal(await putSpliced(blobs as never, blob as never, Readable.from([])), false);
  assert.equal(blobs.removePartial.mock.callCount(), 1);
});
