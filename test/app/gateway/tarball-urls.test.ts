// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { findingTarballUrls, stringAt } from "../../../src/app/host/gateway/files/tarball-urls.ts";
import { Prng, runToEnd } from "../../../src/core/base/index.ts";

function urlsIn(text: string) {
  const json = Buffer.from(text);
  return runToEnd(findingTarballUrls(json))?.map((span) => stringAt(json, span));
}

const isObject = (value: unknown): value is Record<string, Record<string, never>> =>
  typeof value === "object" && value !== null && !Array.isArray(value);

test("the scanner finds what a parser finds, in random documents", () => {
  const random = new Prng(1);
  const keys = ["versions", "v1", "dist", "tarball"];
  const valueAt = (depth: number): unknown => {
    const kind = depth > 5 ? random.below(3) : random.below(depth === 4 ? 4 : 12);
    if (kind < 3) return ['a"}:\\', "€,[dist", null][kind];
    if (kind === 3) return [valueAt(depth + 1), valueAt(depth + 1)];
    const names = random.shuffled(keys).slice(0, random.below(5));
    return Object.fromEntries(names.map((name) => [name, valueAt(depth + 1)]));
  };
  let found = 0;
  for (let i = 0; i < 10_000; i++) {
    const value = valueAt(0);
    const versions = isObject(value) ? value["versions"] : undefined;
    const expected = isObject(versions)
      ? Object.values<{ dist?: { tarball?: unknown } } | null>(versions)
          .map((version) => version?.dist?.tarball)
          .filter((url) => typeof url === "string")
      : undefined;
    found += expected?.length ?? 0;
    assert.deepEqual(urlsIn(JSON.stringify(value, null, i % 2)), expected);
  }
  assert.ok(found > 50);
});

test("escaped keys count, and a text with too many versions is no packument", () => {
  const version = '"1":{"d\\u0069st":{"tarball":"a"}}';
  assert.deepEqual(urlsIn(`{"versions":{${version}}}`), ["a"]);
  assert.equal(urlsIn(`{"versions":{${`${version},`.repeat(200_000)}${version}}}`), undefined);
});
