// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { freeUploadSlot } from "../../../src/app/host/publishing/upload-quota.ts";
import { FairQueue } from "../../../src/app/shared/async/fair-queue.ts";
import { BusyError, Limiter } from "../../../src/app/shared/async/index.ts";
import { Quota } from "../../../src/app/shared/async/quota.ts";
import type { Digest } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import type { SignedUpdate } from "../../../src/core/mirror/index.ts";

const id = (name: string): Digest => sha256(Buffer.from(name));

function openOf(
  publisher: string,
  blobs = 0,
): { readonly update: SignedUpdate; readonly blobs: ReadonlyMap<Digest, number> } {
  const update = { record: { publisher } } as unknown as SignedUpdate;
  return { update, blobs: { size: blobs } as ReadonlyMap<Digest, number> };
}

test("the publisher with the most open updates loses its least recently used one", () => {
  const open = new Map([[id("honest"), openOf("alice")]]);
  for (let i = 0; i < 255; i++) open.set(id(`greedy ${i}`), openOf("mallory"));
  for (let i = 0; i < 300; i++) {
    freeUploadSlot(open, new Map());
    open.set(id(`more ${i}`), openOf("mallory"));
  }
  assert.equal(open.size, 256);
  assert.ok(open.has(id("honest")), "one publisher's flood evicted another's update");
  assert.ok(open.has(id("more 299")) && !open.has(id("greedy 0")));
});

test("an update with many blobs takes several slots", () => {
  const open = new Map([[id("honest"), openOf("alice")]]);
  for (let i = 0; i < 20; i++) {
    open.set(id(`large ${i}`), openOf("mallory", 1_000_000));
    assert.ok(freeUploadSlot(open, new Map()));
  }
  assert.deepEqual(
    [...open.keys()],
    [id("honest"), ...[16, 17, 18, 19].map((i) => id(`large ${i}`))],
  );
});

test("updates that wait for the order are not evicted, even if no other fits", () => {
  const ordered = new Map(Array.from({ length: 255 }, (_, i) => [id(`${i}`), openOf("mallory")]));
  const open = new Map([[id("honest"), openOf("alice")]]);
  assert.ok(freeUploadSlot(open, ordered));
  assert.equal(open.size, 0, "alice has the only open update, so it is evicted");
  ordered.set(id("last"), openOf("mallory"));
  assert.ok(!freeUploadSlot(open, ordered));
});

test("a quota bounds what each cause takes, and the total", () => {
  const quota = new Quota<string>({ own: 4, all: 10 });
  assert.ok(quota.reserve("a", 4));
  assert.ok(!quota.reserve("a", 1));
  assert.ok(quota.reserve("b", 4));
  assert.ok(!quota.reserve("c", 3));
  assert.ok(quota.reserve("c", 2));
  quota.release("a", 4);
  assert.ok(!quota.reserve("d", 5), "more than its own share");
  assert.ok(quota.reserve("d", 4));
});

test("tasks of one cause start in order up to a total size, and delay no other cause", async () => {
  const line = new FairQueue<string>(10);
  const begun: string[] = [];
  const ends = new Map<string, () => void>();
  const go = (cause: string, size: number, name: string): Promise<void> =>
    line.run(cause, size, () => {
      begun.push(name);
      return new Promise((resolve) => ends.set(name, resolve));
    });
  const end = async (name: string): Promise<void> => {
    ends.get(name)?.();
    await setImmediate();
  };
  const all = [go("a", 6, "a1"), go("a", 6, "a2"), go("a", 1, "a3"), go("b", 100, "b1")];
  await setImmediate();
  assert.deepEqual(
    begun,
    ["a1", "b1"],
    "a task above the limit runs alone, and a3 does not overtake a2",
  );
  await end("a1");
  assert.deepEqual(begun, ["a1", "b1", "a2", "a3"]);
  all.push(go("b", 1, "b2"));
  await setImmediate();
  assert.equal(begun.length, 4);
  await end("b1");
  assert.deepEqual(begun.at(-1), "b2");
  for (const name of ["a2", "a3", "b2"]) await end(name);
  await Promise.all(all);
});

test("the queue for a slot is bounded, and the excess is refused with status 503", {
  timeout: 20_000,
}, async () => {
  const few = new Limiter(1);
  let open = (): void => undefined;
  const first = few.run(() => new Promise<void>((resolve) => (open = resolve)));
  const others = Array.from({ length: 1024 }, () => few.run(async () => "done"));
  await assert.rejects(
    few.run(async () => "never"),
    (error) => error instanceof BusyError && error.statusCode === 503,
  );
  // Without a bound, nothing is refused.
  const counted = new Limiter(1, Number.POSITIVE_INFINITY);
  const held = counted.run(() => new Promise<void>((resolve) => setTimeout(resolve, 20)));
  const many = Array.from({ length: 3000 }, () => counted.run(async () => "done"));
  await held;
  assert.equal((await Promise.all(many)).length, 3000);
  open();
  await first;
  assert.equal((await Promise.all(others)).length, 1024);
  assert.equal(await few.run(async () => "again"), "again");
});
