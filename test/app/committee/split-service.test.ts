// Tier: quick
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { SplitService } from "../../../src/app/host/committee/split/split-service.ts";
import { fail, ok, type Result, toBase64 } from "../../../src/core/base/index.ts";
import { castOf, digestOf, logOf, noteOf } from "../../support/mirror/evidence-cast.ts";

const cast = castOf();
const wire = Uint8Array.of(1, 2, 3);

/** Joins a plan on a writer that takes the consent, drops it, or stops. Returns the outcome, and what happened in order. */
async function joinPlan(
  t: TestContext,
  { aheadS = 0, writerDoes = "take" }: { aheadS?: number; writerDoes?: "take" | "drop" | "stop" },
): Promise<readonly string[]> {
  const { network, verifier } = cast;
  const dataDirectory = mkdtempSync(join(tmpdir(), "smalti-consents-"));
  t.after(() => rmSync(dataDirectory, { recursive: true }));
  const file = join(dataDirectory, "split-consents");
  const stored = (): string =>
    existsSync(file) && readFileSync(file, "utf8").includes(`\n${toBase64(wire)}\n`)
      ? "stored"
      : "not stored";
  const timeS = Math.floor(Date.now() / 1000) + aheadS;
  const checkpoint = { origin: network.origin, epoch: 0, size: 6, root: logOf(6).root, timeS };
  const plan = { id: digestOf("plan"), wire, parent: { size: 6, note: noteOf(cast, checkpoint) } };
  const events: string[] = [];
  const joining: number[] = [];
  const writer = {
    plans: [{ plan, joining }],
    push: ({ type }: { type: string }) => events.push(stored(), type),
    pushDurably: async ({ type }: { type: string }): Promise<Result<void>> => {
      events.push(type);
      if (writerDoes === "take") joining.push(0);
      return writerDoes === "stop" ? fail("STOPPED", "") : ok(undefined);
    },
  };
  const nodeKey = { publicKey: network.writers[0]?.nodeKey };
  const parts = { network, verifier, heads: {}, writer, dataDirectory, nodeKey };
  const joined = await new SplitService(parts as never).join(plan.id);
  return [...events, joined.ok ? "ok" : joined.error.code, stored()];
}

test("a consent is stored before the writer hears of it", async (t) => {
  assert.deepEqual(await joinPlan(t, {}), ["stored", "split-plan", "split-join", "ok", "stored"]);
});

test("a consent that the writer does not take is not acknowledged", async (t) => {
  const dropped = await joinPlan(t, { writerDoes: "drop" });
  assert.deepEqual(dropped.slice(-2), ["OUTDATED_PLAN", "not stored"]);
  const stopped = await joinPlan(t, { writerDoes: "stop" });
  assert.deepEqual(stopped.slice(-2), ["STOPPED", "not stored"]);
});

test("no operator consents to a plan whose checkpoint is dated in the future", async (t) => {
  assert.deepEqual(await joinPlan(t, { aheadS: 7200 }), ["BAD_REQUEST", "not stored"]);
});
