// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import { EpochWorld, refound } from "../../../sim/index.ts";
import { logKeys } from "../../../src/app/host/store/keys.ts";
import { defined } from "../../../src/core/base/index.ts";

test("a refounding from one host starts, at whichever flush of its rewind that host is killed", async () => {
  for (let flush = 1; ; flush++) {
    const world = new EpochWorld(1, { others: 0, consensus: "pbft" });
    const [host = assert.fail("a writer"), ...others] = world.hosts;
    await world.boot();
    for (let i = 0; i < 10; i++) {
      world.send();
      await world.run(300);
    }
    const isPastCheckpoint = (): boolean =>
      defined(host.machine, "it runs").state.log.size > defined(host.head, "a head").due.size;
    world.send();
    for (let ms = 0; ms < 5000 && !isPastCheckpoint(); ms++) await world.run(1);
    for (const other of others) other.destroy();
    await world.run(2000);
    assert.ok(isPastCheckpoint());

    const flushed = host.state.flushed.bind(host.state);
    let count = 0;
    host.state.flushed = async () => {
      await flushed();
      const hasBegun = count > 0 || host.state.get(logKeys.rewinding) !== undefined;
      if (!hasBegun || host.epoch > 0 || ++count !== flush) return;
      host.crash("kill");
      world.scheduler.after(100, () => void host.boot());
      await new Promise(() => undefined);
    };
    refound(world, [host], { joining: [] });
    const before = world.acknowledged.size;
    for (let i = 0; i < 20 && world.acknowledged.size === before; i++) {
      world.send();
      await world.run(2000);
    }
    assert.deepEqual([host.epoch, world.failed], [1, []], `flush ${flush}`);
    assert.ok(world.acknowledged.size > before, `flush ${flush}`);
    if (count < flush) return assert.ok(flush > 3, "the rewind has several steps");
  }
});
