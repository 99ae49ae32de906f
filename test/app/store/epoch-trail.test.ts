// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimDisk } from "../../../sim/kernel/disk.ts";
import { SimStateStore } from "../../../sim/kernel/stores.ts";
import { EpochTrail } from "../../../src/app/host/store/epochs/epoch-trail.ts";
import type { Digest } from "../../../src/core/base/index.ts";
import type { Network } from "../../../src/core/committee/index.ts";
import { stateKeys } from "../../../src/core/mirror/index.ts";

const group = "ab".repeat(32) as Digest;

function networkIn(epoch: number): Network {
  const at = { commit: { index: 10 * epoch } };
  return {
    group,
    epoch,
    parent: epoch > 0 ? { network: networkIn(epoch - 1), at } : undefined,
  } as never;
}

/** Enters epochs at offsets, as `epoch@offset`, and compares the trail. */
async function check(steps: string, expected: string): Promise<void> {
  const trail = new EpochTrail(new SimDisk(() => Promise.resolve()), "/data");
  const state = new SimStateStore((flush) => flush());
  let epoch = 0;
  for (const step of steps.split(" ")) {
    const numbers = step.split("@").map(Number);
    epoch = numbers[0] ?? 0;
    state.clear();
    for (let i = 0; i < epoch; i++) state.write([[stateKeys.hop(group, i), Uint8Array.of(i)]]);
    await trail.enter(networkIn(epoch), { from: { segment: 0, offset: numbers[1] ?? 0 }, state });
  }
  const { entered, entries } = await trail.read();
  assert.equal(entered.map((one) => `${one.epoch}@${one.from.offset}`).join(" "), expected);
  assert.deepEqual(
    [...entries].map(([key, wire]) => [key, ...wire]),
    Array.from({ length: epoch }, (_, i) => [stateKeys.hop(group, i), i]),
  );
}

test("the first epoch leaves no trail", () => check("0@0", ""));
test("a restart adds nothing", () => check("0@0 1@50 1@50 2@90 2@90", "1@50 2@90"));
test("a snapshot skips epochs", () => check("1@50 4@90", "1@50 4@90"));
test("going back voids the trail", () => check("1@50 2@90 0@0", ""));
test("an epoch that is entered again begins anew", () => check("1@50 2@90 0@0 1@120", "1@120"));
test("the state corrects a stale position", () => check("1@50 2@90 2@200", "2@200"));
