// Tier: ci
import assert from "node:assert/strict";
import { constants } from "node:fs";
import { test } from "node:test";
import { faultKinds, planOf, SimDisk, World } from "../../sim/index.ts";
import { Prng } from "../../src/core/base/index.ts";

const { O_RDWR, O_CREAT, O_TRUNC } = constants;

test("a power cut keeps an unsynced truncation or undoes it", async () => {
  const sizes = new Set<number>();
  for (let seed = 0; seed < 50; seed++) {
    const disk = new SimDisk(async () => undefined);
    const file = await disk.open("/data/f", O_RDWR | O_CREAT);
    await file.write(Buffer.alloc(2000, "x"), 0, 2000, 0);
    await file.datasync();
    await disk.syncDirectory("/data");
    const again = await disk.open("/data/f", O_RDWR | O_TRUNC);
    await again.write(Buffer.from("new"), 0, 3, 0);
    disk.powerCut(new Prng(seed));
    sizes.add((await (await disk.open("/data/f", O_RDWR)).stat()).size);
  }
  assert.deepEqual([...sizes].sort(), [0, 2000, 3]);
});

test("a host whose disk was replaced shows no checkpoint; after a kill it shows the newest", async () => {
  const options = { n: 1, cheats: 0, readers: 0, off: faultKinds };
  const world = new World({ ...planOf(1, options), isRealCrypto: false });
  const { scheduler, writers } = world;
  const [host] = writers;
  assert.ok(host !== undefined);
  const run = (ms: number): Promise<void> => scheduler.run(scheduler.nowMs + ms, () => true);
  await world.start();
  await run(1000);
  world.submitted.set("m", host.id);
  host.append(Buffer.from("m"));
  await run(3000);
  const size = host.head?.due.size ?? 0;
  assert.ok(size > 0, "it certified one");
  host.crash("kill");
  void host.boot();
  await run(50);
  assert.equal(host.head?.due.size, size);
  host.crash("power");
  host.wipeDisk();
  void host.boot();
  await run(50);
  assert.ok(host.isUp);
  assert.equal(host.head, undefined);
  assert.equal(world.check.failure, undefined);
});
