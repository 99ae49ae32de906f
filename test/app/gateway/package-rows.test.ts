// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { rowsOf } from "../../../src/app/host/gateway/repositories/package-rows.ts";
import {
  compareDebianVersions,
  debianSortKey,
} from "../../../src/app/shared/repository-layout/index.ts";
import { Prng } from "../../../src/core/base/index.ts";

test("whatever a publisher's indices hold, a name costs a bounded number of lines, and is sorted", (t) => {
  const random = new Prng(1);
  const pick = <T>(...all: T[]): T => all[random.below(all.length)] ?? assert.fail();
  const draw = (): string =>
    `${pick("", "", "1:")}${pick(1, 2, 10)}${pick("", ".0", "~a", "+b1", "a")}${pick("", "-1", "-1~x", "-0~1", "-02")}`;
  const parse = t.mock.method(JSON, "parse");
  for (let shape = 0; shape < 30; shape++) {
    const versions = Array.from({ length: pick(1, 5, 500) }, draw);
    const lines = versions.map((version) =>
      JSON.stringify({ version, path: version, order: debianSortKey(version) }),
    );
    const catalog = { packages: new Map([["a", lines.join("\n")]]), characters: 0 };
    const indices = Array.from({ length: pick(1, 3, 258) }, (_, i) => ({
      format: "apt" as const,
      index: `dists/s${i}`,
      catalog,
    }));
    parse.mock.resetCalls();
    const rows = rowsOf("a", indices, 1000);
    assert.ok(parse.mock.callCount() <= 1000);
    assert.equal(rows[0]?.suites.length, indices.length);
    for (const [i, { version }] of rows.slice(1).entries())
      assert.ok(compareDebianVersions(rows[i]?.version ?? "", version) >= 0, version);
  }
});
