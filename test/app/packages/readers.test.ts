// Tier: quick
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { gunzipSync, gzipSync } from "node:zlib";
import { BlockGzip } from "../../../src/app/shared/packages/block-gzip.ts";
import { formatOfPath, inspectPackage } from "../../../src/app/shared/packages/index.ts";
import { Prng } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import {
  controlOf,
  debAround,
  debOf,
  npmOf,
  rpmOf,
  sdistOf,
  tarHeader,
  tarOf,
  wheelOf,
} from "../../support/clients/package-files.ts";
import { writeTexts } from "../../support/hosts/sole-writer.ts";
import { draws } from "../../support/scope.ts";
import { needing, needTools } from "../../support/tools.ts";

const work = mkdtempSync(join(tmpdir(), "smalti-packages-"));
after(() => rmSync(work, { recursive: true }));
const wheel = "a-1.0-py3-none-any.whl";

function inspect(name: string, bytes: Buffer) {
  const file = join(work, name);
  writeFileSync(file, bytes);
  return inspectPackage(
    { file, name, size: bytes.length, digest: sha256(bytes) },
    { suite: "stable", component: "main" },
  );
}

/** Every truncation is refused. After any other damage, the file is refused or has a path of its format. */
async function fuzz(name: string, bytes: Buffer, path: string): Promise<void> {
  assert.equal((await inspect(name, bytes))?.path, path);
  const random = new Prng(1);
  const refusal = { code: "BAD_PACKAGE", message: new RegExp(name) };
  for (let i = 0; i < draws(20, 150, 5000); i++) {
    await assert.rejects(
      inspect(name, bytes.subarray(0, i < 5 ? -1 - i : random.below(bytes.length))),
      refusal,
    );
    const damaged = Buffer.from(bytes);
    for (let n = 0; n <= i % 4; n++)
      damaged[random.below(bytes.length)] = [0, 10, 255][i % 6] ?? random.below(256);
    await inspect(name, damaged).then(
      (found) => assert.ok(found && formatOfPath(found.path) === formatOfPath(path)),
      (error) => assert.equal(error.code, refusal.code, error),
    );
  }
}

for (const [name, bytes, path] of [
  ["a.deb", debOf("aa", "2:1.0"), "pool/aa/aa_1.0_all.deb"],
  ["a.tgz", npmOf("@s/a", "1.0.0"), "@s/a/-/a-1.0.0.tgz"],
  [wheel, wheelOf("a", "1.0"), `files/a/${wheel}`],
  ["a-1.0.tar.gz", sdistOf("a", "1.0"), "files/a/a-1.0.tar.gz"],
] as const)
  test(`fuzzed ${name}`, () => fuzz(name, bytes, path));

test("fuzzed RPM, whose metadata stays text", needing("rpmbuild"), async () => {
  needTools("rpmbuild");
  const bytes = await rpmOf(join(work, "rpm"), "a", "Requires: b >= 2:1-3\n");
  const text = (await inspect("a.rpm", bytes))?.text ?? "";
  assert.match(text, /<summary>a &#60;b&#62; &#38; c</);
  assert.match(text, /name="b" flags="GE" epoch="2" ver="1" rel="3"/);
  await fuzz("a.rpm", bytes, "packages/a/a-1-1.noarch.rpm");
});

for (const compression of ["xz", "zstd", "gzip"])
  test(`fuzzed control archive with ${compression}`, needing("dpkg-deb"), async () => {
    writeTexts(work, { "deb/DEBIAN/control": controlOf("aa", "1") });
    execFileSync("dpkg-deb", ["--nocheck", `-Z${compression}`, "-b", "deb", "real.deb"], {
      cwd: work,
      stdio: "ignore",
    });
    const bytes = readFileSync(join(work, "real.deb"));
    await fuzz("a.deb", bytes, "pool/aa/aa_1_all.deb");
    const half = { [bytes.toString("latin1", 72, 88).trim()]: bytes.subarray(132, 232) };
    await assert.rejects(inspect("a.deb", debAround(half)), { code: "BAD_PACKAGE" });
  });

const zeros = gzipSync(Buffer.alloc(1 << 22));
const bomb = (name: string): Buffer =>
  Buffer.concat([gzipSync(tarHeader(name, 2 ** 32)), ...Array(1025).fill(zeros)]);

for (const [name, bytes, message] of [
  ["a.deb", debOf("aa", "1", { fields: "\nPackage: bash\n" }), /empty line/],
  ["a.deb", debOf("aa", "1", { fields: "VERSION: 2\n" }), /repeats the field version/],
  ["a.deb", debOf("aa", "1", { fields: "Depends: b (>= \n" }), /depends is invalid/],
  ["a.deb", debOf("aa", "1", { fields: "Depends: b\u00a0(>= 1)\n" }), /not ASCII/],
  ["a.deb", debOf("../aa", "1"), /package is invalid/],
  ["a.deb", debAround({ "control.tar.gz": bomb("padding") }), /unpacks to more than 32 MiB/],
  ["a.tgz", bomb("package/padding"), /unpacks to more than 256 MiB/],
  ["a.tgz", bomb("package/package.json"), /at most 4 MiB/],
  ["a.tgz", npmOf(".removed", "1.0.0"), /name is invalid/],
  [wheel, wheelOf("b", "1.0"), /must name b 1.0/],
] as const)
  test(`${name} is refused: ${message.source}`, () =>
    assert.rejects(inspect(name, bytes), { code: "BAD_PACKAGE", message }));

test("a control file cannot name its own download", async () => {
  const found = await inspect("a.deb", debOf("aa", "1", { fields: "filename: pool/x\n" }));
  assert.deepEqual(found?.text.match(/^filename:.*/gim), ["Filename: pool/aa/aa_1_all.deb"]);
});

test("a package.json cannot name its own download, and another tarball is no package", async () => {
  const found = await inspect(
    "a.tgz",
    npmOf("a", "1.0.0", { dist: { tarball: "http://elsewhere.invalid/" } }),
  );
  assert.equal(JSON.parse(found?.text ?? "").manifest.dist.tarball, "./-/a-1.0.0.tgz");
  assert.equal(await inspect("a.tgz", gzipSync(tarOf({ notes: "" }))), undefined);
});

test("an index is plain gzip, whose bytes do not depend on its history", async () => {
  const write = async (file: BlockGzip, lines: Iterable<string>, without?: string) => {
    for (const line of lines) if (line !== without) await file.append(line, line);
    return (await file.finish()).bytes;
  };
  const lines = Array.from({ length: 2000 }, (_, i) => `${"é".repeat(i === 9 ? 3e6 : 1)}${i}\n`);
  const whole = await write(new BlockGzip("index"), lines);
  assert.ok(gunzipSync(whole).toString() === lines.join(""));
  const edited = new BlockGzip("index", whole);
  assert.deepEqual(
    await write(edited, edited.entries("\n"), lines[700]),
    await write(new BlockGzip("index"), lines, lines[700]),
  );
});

test("a tarball is read as npm unpacks it", async () => {
  const manifestOf = async (members: Record<string, string>) =>
    JSON.parse((await inspect("a.tgz", gzipSync(tarOf(members))))?.text ?? "{}").manifest;
  const json = (version: string): string => JSON.stringify({ name: "a", version });
  assert.equal(await manifestOf({ "./package/package.json": json("1.0.0") }), undefined);
  const twice = { "./package.json": json("1.0.0"), "x/./package.json": json("2.0.0") };
  const { version, scripts } = await manifestOf({ ...twice, "./binding.gyp": "" });
  assert.deepEqual([version, scripts], ["2.0.0", { install: "node-gyp rebuild" }]);
});
