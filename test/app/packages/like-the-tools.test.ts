// Tier: ci
// Generated versions and packages, judged by the real tools.
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { comparePythonVersions } from "../../../src/app/shared/import/index.ts";
import { inspectPackage } from "../../../src/app/shared/packages/index.ts";
import {
  compareDebianVersions,
  compareRpmVersions,
} from "../../../src/app/shared/repository-layout/index.ts";
import { Prng } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { aptBelow } from "../../support/clients/apt.ts";
import { put } from "../../support/clients/ecosystem.ts";
import { debOf } from "../../support/clients/package-files.ts";
import { draws } from "../../support/scope.ts";
import { needTools, runTool } from "../../support/tools.ts";

const work = mkdtempSync(join(tmpdir(), "smalti-tools-"));
before(() => needTools("dpkg-deb", "rpmbuild", "pip"));
mkdirSync(join(work, "root"));
after(() => rmSync(work, { recursive: true }));
const random = new Prng(1);
const pick = (...all: readonly string[]): string => all[random.below(all.length)] ?? "";
const some = (max: number, draw: () => string, between = ""): string =>
  Array.from({ length: 1 + random.below(max) }, draw).join(between);
const number = (): string => pick("0", "1", "01", "2", "10", "99999999999999999999");

const orders = {
  dpkg: {
    compare: compareDebianVersions,
    draw: () =>
      pick("", "", "1:") +
      number() +
      some(3, () => pick(".", "~", "+", "a", "B", number())) +
      pick("", "-0", "-1", "-1~b"),
    judge: [
      "bash",
      "-c",
      'while read a b; do if dpkg --compare-versions "$a" lt "$b"; then echo -1; elif dpkg --compare-versions "$a" eq "$b"; then echo 0; else echo 1; fi; done',
    ],
  },
  rpm: {
    compare: compareRpmVersions,
    draw: () =>
      `${pick("", "", "1:")}${number()}${some(3, () => pick(".", "~", "^", "_", "a", "B", number()))}-${pick("1", "1.el9", "2")}`,
    judge: [
      "rpm",
      "--eval",
      '%{lua: for line in io.lines() do print(rpm.vercmp(line:match("(%S+) (%S+)")) .. "\\n") end}',
    ],
  },
  pip: {
    compare: comparePythonVersions,
    draw: () =>
      pick("", "", "1!") +
      some(2, () => pick("0", "1", "10"), ".") +
      pick("", "", "a1", "b1", ".rc2", "c1") +
      pick("", "", ".post1", "-2") +
      pick("", "", ".dev0") +
      pick("", "", "+a.1", "+2"),
    judge: [
      "python3",
      "-c",
      "import sys\nfrom pip._vendor.packaging.version import Version as V\nfor line in sys.stdin:\n a, b = map(V, line.split())\n print((a > b) - (a < b))",
    ],
  },
};

for (const [
  name,
  {
    compare,
    draw,
    judge: [tool = "", ...args],
  },
] of Object.entries(orders))
  test(`versions have the order of ${name}`, () => {
    const pairs = Array.from({ length: draws(100, 600, 20_000) }, () => [draw(), draw()] as const);
    const input = pairs.map((pair) => `${pair.join(" ")}\n`).join("");
    const verdicts = execFileSync(tool, args, { input, encoding: "utf8" }).split("\n");
    for (const [i, [a, b]] of pairs.entries())
      assert.equal(String(Math.sign(compare(a, b)) || 0), verdicts[i], `${a} and ${b}`);
  });

const blank = (): string => pick("", "", " ", "\t", "\n ");
const relation = (): string =>
  pick("aa", "b+c", "D1", "e") +
  pick("", "", ":any", ":amd64") +
  pick(
    "",
    `${blank()}(${blank()}${pick("=", ">=", "<<", "<", ">", "")}${blank()}${pick("1", "1:2-3", "1~a")}${blank()})`,
  );
const field = (): string =>
  pick(
    `${pick("Depends", "depends", "Recommends", "Pre-Depends")}:${blank()}${some(3, () => some(2, relation, pick("|", " | ")), pick(",", ", "))}`,
    `${pick("Breaks", "Conflicts", "Provides")}: ${some(2, relation, ", ")}`,
    `Multi-Arch: ${pick("foreign", "Foreign", "no", "same", "odd")}`,
    `Essential: ${pick("no", "No", "maybe")}`,
    `Installed-Size: ${pick("1", "1 KB", "", "-1")}`,
    `Priority: ${pick("optional", "Extra", "odd")}`,
    `Source: ${pick("aa", "aa (1)", "aa(1)")}`,
    `${pick("X-Note", "Size", "Status", "Homepage")}: ${pick("", "é", "a\n .\n b")}`,
  );

test("what dpkg builds is accepted, and what is accepted leaves apt working", async () => {
  const stanzas: string[] = [];
  for (let i = 0; i < draws(50, 300, 5000); i++) {
    const fields = `${some(2, field, "\n")}\n`;
    const [file, bytes] = [join(work, "a.deb"), debOf(`p${i}`, "1", { fields })];
    writeFileSync(file, bytes);
    const own = { file, name: "a.deb", size: bytes.length, digest: sha256(bytes) };
    const found = await inspectPackage(own, { suite: "stable", component: "main" }).catch(
      (error: Error) => error,
    );
    if (!(found instanceof Error)) stanzas.push(found?.text ?? "");
    else {
      spawnSync("dpkg-deb", ["-e", file, join(work, "root/DEBIAN")]);
      const { status, stderr } = spawnSync(
        "dpkg-deb",
        ["-b", join(work, "root"), join(work, "b.deb")],
        { encoding: "utf8" },
      );
      assert.ok(
        status !== 0 && /parsing file/.test(stderr),
        `${fields}${found.message}\n${stderr}`,
      );
    }
  }
  assert.ok(stanzas.length > 25);
  await put(join(work, "flat/Packages"), stanzas.join(""));
  const flags = await aptBelow(join(work, "apt"), `deb [trusted=yes] file:${work}/flat ./`);
  assert.equal((await runTool("apt-get", [...flags, "update"])).stderr, "");
  const names = await runTool("apt-cache", [...flags, "pkgnames", "p"]);
  assert.deepEqual([names.stderr, names.stdout.trim().split("\n").length], ["", stanzas.length]);
});
