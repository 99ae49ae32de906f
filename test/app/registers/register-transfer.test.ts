// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Scheduler, SimStateStore } from "../../../sim/index.ts";
import { RegisterTransfer } from "../../../src/app/host/register-server/register-transfer.ts";
import { CodedError } from "../../../src/core/base/index.ts";

const group = "ab".repeat(32);
const committeeOf = (epoch: number, keys: readonly string[]) => ({
  group,
  epoch,
  quorum: 3,
  faults: { n: 4, f: 1, c: 0, k: 0 },
  writers: keys.map((nodeKey, index) => ({ nodeKey, index, name: nodeKey })),
});
const lost = committeeOf(0, ["a", "b", "gone", "lost"]);
const network = {
  ...committeeOf(1, ["a", "b", "new", "self"]),
  parent: { network: lost, at: { refounded: {} } },
};

test("after a refounding, a new writer that is cut off does not take silence for an empty store", async () => {
  const scheduler = new Scheduler();
  let isCutOff = true;
  const ask = async ({ name }: { name: string }): Promise<never> => {
    const isSilent = isCutOff || name === "gone" || name === "lost";
    throw new CodedError(isSilent ? "NO_SERVER" : "NOT_READY", "nothing");
  };
  const later = (ms: number, run: () => void) => scheduler.after(ms, run);
  const arrival = new RegisterTransfer({
    trust: { network },
    sourceEpoch: 0,
    wasMember: false,
    self: "self",
    nowMs: () => scheduler.nowMs,
    view: new SimStateStore(() => undefined),
    transport: { ask, later, nonce: () => group },
  } as unknown as ConstructorParameters<typeof RegisterTransfer>[0]);
  let isComplete = false;
  void arrival.run().then((done) => {
    isComplete = done;
  });
  await scheduler.run(60_000, () => true);
  assert.equal(isComplete, false);
  isCutOff = false;
  await scheduler.run(scheduler.nowMs + 25_000, () => true);
  assert.equal(isComplete, false, "the others get their half minute");
  await scheduler.run(scheduler.nowMs + 10_000, () => true);
  assert.equal(isComplete, true);
});
