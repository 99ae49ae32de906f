// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { buildSigningRule } from "../../src/app/client/administration/key-rules.ts";
import { overrides } from "../../src/app/client/health/rule-faults.ts";
import { defined } from "../../src/core/base/index.ts";
import { readRule } from "../../src/core/mirror/index.ts";

test("a rule that no file can satisfy is refused with its cause", () => {
  for (const [pattern, terms, message] of [
    ["t/*.nar", { as: "nix" }, /only \.narinfo/],
    ["t/*.iso", { as: "signify" }, /only texts/],
    ["t/a.tar.gz", { as: "note" }, /only texts/],
    ["t/*/InRelease", { as: "openpgp" }, /name the Release file/],
    ["t/a\tb", { as: "ssh" }, /control character/],
    ["t/a", { as: "openpgp", keepSignatures: true }, /only to apt/],
    ["t/Release", { days: 7, keepSignatures: true }, /Valid-Until/],
  ] as const)
    assert.throws(() => buildSigningRule("k", pattern, terms), { code: "USAGE", message });
});

test("the formats of dnf and pacman are inferred", () => {
  assert.equal(buildSigningRule("k", "t/**/repomd.xml", {}), "sign:openpgp:t/**/repomd.xml");
  assert.equal(buildSigningRule("k", "t/*.pkg.tar.*", {}), "sign:pacman:t/*.pkg.tar.*");
});

test("a rule overrides another if it takes all its files with other terms", () => {
  const named = (text: string) => ({
    name: "k",
    rule: defined(readRule(`sign:${text}`), "a rule"),
  });
  for (const [first, second, expected] of [
    ["ssh:t/**", "ssh,wait=1:t/a/**/*.iso", true],
    ["signify:t/*", "pacman:t/a*", true],
    ["ssh:t/**", "ssh:t/a", false],
    ["ssh:t/**", "minisign:t/a", false],
    ["ssh:t/*", "ssh,wait=1:t/**", false],
    ["ssh:t/a*", "ssh,wait=1:t/*", false],
    ["ssh:u/**", "ssh,wait=1:t/a", false],
  ] as const)
    assert.equal(overrides(named(first), named(second)), expected, `${first} ${second}`);
});
