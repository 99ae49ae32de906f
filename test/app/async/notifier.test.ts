// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Notifier } from "../../../src/app/shared/async/index.ts";

test("a loop whose condition stays true lets other work run", async () => {
  const notifier = new Notifier();
  let hasRun = false;
  setImmediate(() => {
    hasRun = true;
  });
  for (let i = 0; i < 3; i++) await notifier.pauseUntil(() => true, { ms: 1000 });
  assert.ok(hasRun);
});
