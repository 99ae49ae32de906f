// Tier: ci
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { cp, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { type HostProcess, type Net, smalti, startNet } from "../../support/hosts/net.ts";
import { contentNames, largeNames, largePath } from "../../support/storage/large-files.ts";
import { until } from "../../support/until.ts";

describe("smalti fsck", () => {
  let net: Net;
  let work: string;
  let reader: HostProcess;
  const large = randomBytes(900_000);
  before(async () => {
    net = await startNet({ writers: 1, readers: 1 });
    reader = net.host("r0");
    work = await mkdtemp(join(tmpdir(), "smalti-fsck-"));
    for (const text of ["one", "two"]) {
      await writeFile(join(work, "a.txt"), text);
      await writeFile(join(work, "large.bin"), large);
      await net.must("publish", work, "demo");
    }
    await net.agree(2);
  });
  after(async () => {
    await net.stop();
    await rm(work, { recursive: true, force: true });
  });

  const fsck = (...args: string[]) => smalti(["fsck", "--home", reader.host.home, ...args]);
  const blobs = (): string => join(reader.host.home, "data", "blobs");

  /** Flips a bit in the middle of a file, or wherever it has `where`: a host may have stored content twice. */
  async function damage(path: string, where?: string): Promise<void> {
    const bytes = await readFile(path);
    const first = where === undefined ? bytes.length >> 1 : bytes.indexOf(where);
    assert.ok(first >= 0, `${path} contains ${where}`);
    for (let at = first; at >= 0; at = where === undefined ? -1 : bytes.indexOf(where))
      bytes[at] = (bytes[at] ?? 0) ^ 1;
    await writeFile(path, bytes);
  }

  test("a running host checks and repairs its own data", async () => {
    assert.match((await fsck()).stdout, /3 files .* checked\neverything matches the log/);
    // The host now has this file in its cache.
    assert.equal(await (await fetch(`${reader.http}/@1/demo/a.txt`)).text(), "one");
    const packs = join(blobs(), "packs");
    for (const pack of await contentNames(packs)) await damage(join(packs, pack), "one");
    const found = await fsck();
    assert.equal(found.code, 7, found.stderr);
    await until(async () => (await fsck()).code === 0, 30_000, "the host repairs it by itself");
    for (const pack of await contentNames(packs)) await damage(join(packs, pack), "one");
    const repaired = await fsck("--repair");
    assert.equal(repaired.code, 0, repaired.stderr);
    assert.match(repaired.stdout, /repaired file/);
    const chosen = await fsck("--repair", "--from", net.host("w0").http);
    assert.match(chosen.stderr, /omit --from/);
    assert.equal(chosen.code, 8);
  });

  test("the running host does not answer for a copy of its home", async () => {
    const copy = join(net.directory, "copy");
    await cp(reader.host.home, copy, { recursive: true });
    const ran = await smalti(["fsck", "--home", copy]);
    assert.equal(ran.code, 8, ran.stderr);
    assert.match(ran.stderr, /IDENTITY_IN_USE/);
  });

  test("fsck finds no problem in intact data, and checks past heights too", async () => {
    await reader.end();
    const ran = await fsck("-o", "json");
    assert.equal(ran.code, 0, ran.stderr);
    const report = JSON.parse(ran.stdout) as {
      heights: number;
      files: number;
      leaves: number;
      problems: unknown[];
    };
    assert.deepEqual([report.heights, report.files, report.problems], [2, 3, []]);
    assert.ok(report.leaves > 4);
  });

  test("fsck reports damaged files, and repairs them from neighbours", async () => {
    const [name = ""] = (await largeNames(join(blobs(), ".."))).filter(
      (file) => !file.includes("."),
    );
    await damage(largePath(join(blobs(), ".."), name));
    const packs = join(blobs(), "packs");
    for (const pack of await contentNames(packs)) await damage(join(packs, pack), "two");
    const found = await fsck("-o", "json");
    assert.equal(found.code, 7, found.stderr);
    const { problems } = JSON.parse(found.stdout) as {
      problems: { kind: string; isRepaired: boolean }[];
    };
    assert.ok(
      problems.length >= 2 &&
        problems.every(({ kind, isRepaired }) => kind === "file" && !isRepaired),
    );
    const unreachable = await fsck("--repair", "--from", "http://127.0.0.1:9");
    assert.equal(unreachable.code, 7);
    const repaired = await fsck("--repair");
    assert.equal(repaired.code, 0, repaired.stderr);
    assert.match(repaired.stdout, /repaired file/);
    assert.match((await fsck()).stdout, /everything matches the log/);
    await reader.start();
    const served = await fetch(`${reader.http}/demo/large.bin`);
    assert.deepEqual(Buffer.from(await served.arrayBuffer()), large);
    assert.equal(await (await fetch(`${reader.http}/@1/demo/a.txt`)).text(), "one");
  });
});
