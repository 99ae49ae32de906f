// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { newestReport } from "../../src/app/client/administration/newest-report.ts";
import type { EpochReport } from "../../src/app/shared/api/index.ts";

const report = (epoch: number, nowMs: number, proposals: readonly string[] = []) =>
  ({ configuration: { epoch }, nowMs, proposals }) as unknown as EpochReport;

test("neither a host that was away nor one that invents a time decides which report counts", () => {
  const [away, honest, other] = [report(0, 900), report(1, 500), report(1, 501)];
  const liar = report(9, 999_999);
  assert.equal(newestReport([away, liar, honest, other], 1), honest);
  assert.equal(newestReport([away, honest, other], 1), honest);
  assert.equal(newestReport([away], 1), away);
  assert.equal(newestReport([], 1), undefined);
});

test("a liar decides nothing in an idle network, where all have the same time", () => {
  const [honest, liar, other] = [report(1, 500), report(1, 500, ["invented"]), report(1, 500)];
  assert.equal(newestReport([liar, honest, other], 1), other);
});

test("nor does a liar that agrees on the decisions, and invents the rest", () => {
  const [honest, other] = [report(1, 500), report(1, 501)];
  assert.equal(newestReport([report(1, 999_999), honest, other], 1), other);
});

test("nor one whose time lies between those of the others", () => {
  const liar = { ...report(1, 501), warnings: ["invented"] };
  assert.notEqual(newestReport([report(1, 500), liar, report(1, 502)], 1), liar);
});
