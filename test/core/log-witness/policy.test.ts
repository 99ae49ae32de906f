// Tier: quick
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { parseLogWitnessPolicy, quorumValue } from "../../../src/core/log-witness/index.ts";
import { TestWitness } from "../../support/http/log-witness.ts";

const keys = [..."abcd"].map(() => new TestWitness("").key);
const witnesses = keys.map((key, i) => `witness ${"abcd"[i]} ${key} # comment\r\n`).join("");

test("a quorum reaches the height of the last witness that it needs", () => {
  for (const [rules, expected] of [
    ["quorum b", 5],
    ["group g any a b d\nquorum g", 9],
    ["group g 2 a b c d\nquorum g", 7],
    ["group g all a d\nquorum g", -1],
    ["group x any a c\ngroup y any b d\ngroup g all x y\nquorum g", 5],
  ] as const) {
    const policy = parseLogWitnessPolicy(`log ${keys[0]}\n${witnesses}${rules}`);
    assert.equal(
      quorumValue(policy, (key) => [9, 5, 7][keys.indexOf(key)]),
      expected,
      rules,
    );
  }
});

test("a key may be a verifier key for Ed25519", () => {
  const parse = (name: string, type: string) => {
    const typed = Buffer.from(`${type}${keys[0]}`, "hex");
    const id = createHash("sha256").update("w\n").update(typed).digest("hex").slice(0, 8);
    return parseLogWitnessPolicy(`witness a ${name}+${id}+${typed.toString("base64")}\nquorum a`);
  };
  for (const type of ["01", "04"]) assert.equal(parse("w", type).witnesses[0]?.key, keys[0]);
  assert.throws(() => parse("other", "04"), /line 1/);
  assert.throws(() => parse("w", "06"), /ML-DSA/);
});

test("a policy that is weaker than it looks is refused", () => {
  for (const [rules, message] of [
    ["", /no quorum/],
    ["quorum a\nquorum none", /line 6: .* one quorum/],
    ["quorum a b", /expected: quorum/],
    ["quorum x", /no earlier line/],
    ["group g 2 a a", /count twice/],
    ["group g 0 a", /expected: group/],
    ["group g all", /expected: group/],
    ["group none any a", /taken/],
    [`witness e ${keys[0]}`, /same key/],
    [`witness e ${"0".repeat(64)}`, /Ed25519/],
  ] as const)
    assert.throws(() => parseLogWitnessPolicy(witnesses + rules), message);
});
