// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";

const { href } = new URL("../../../scripts/reporter.mjs", import.meta.url);
const { default: report } = await import(href);

test("a test that fails after it has called skip counts as failed", async () => {
  const data = { file: "a.test.js", name: "a", nesting: 0, details: { duration_ms: 1 } };
  const { value } = await report([
    { type: "test:pass", data },
    { type: "test:pass", data: { ...data, skip: "needs apt" } },
    { type: "test:fail", data: { ...data, skip: "needs git" } },
  ]).next();
  const { totals, skipped } = JSON.parse(value);
  assert.deepEqual(totals, { pass: 1, fail: 1 });
  assert.deepEqual(skipped, ["needs apt"]);
});
