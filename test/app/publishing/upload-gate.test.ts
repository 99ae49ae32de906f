import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";
import { UploadGate } from "../../../src/app/host/publishing/upload-gate.ts";
import type { OpenUpload } from "../../../src/app/host/publishing/upload-quota.ts";
import { ok } from "../../../src/core/base/index.ts";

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
  assert.equal(order.indexOf("b"), 5);
});
