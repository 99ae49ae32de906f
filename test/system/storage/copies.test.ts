// Tier: long
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { cp, mkdir, readdir, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import type { MirrorsReport } from "../../../src/app/shared/api/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { SeedStore } from "../../../src/io/storage/index.ts";
import { editConfig } from "../../support/hosts/edit-config.ts";
import { LightProcess } from "../../support/hosts/light.ts";
import { type HostProcess, type Net, startNet, until } from "../../support/hosts/net.ts";
import { passOn, serveFor } from "../../support/http/local-server.ts";
import { filesContaining } from "../../support/storage/grep.ts";
import { largePath } from "../../support/storage/large-files.ts";

const files = {
  small: randomBytes(50_000),
  "a b%": randomBytes(60_000),
  large: randomBytes(3_000_000),
  other: randomBytes(300_000),
};
let net: Net;
let reader: HostProcess;
let writer: HostProcess;
const at = (...names: string[]): string => join(net.directory, ...names);
const dataOf = ({ host }: HostProcess): string => join(host.home, "data");
const bytesAt = async (url: string): Promise<Buffer> =>
  Buffer.from(await (await fetch(url)).arrayBuffer());
const seed = async (directory: string, { host }: HostProcess) =>
  JSON.parse(await net.must("blobs", "seed", directory, "--home", host.home, "-o", "json"));

before(async () => {
  net = await startNet({ writers: 1, readers: 1 });
  [reader, writer] = [net.host("r0"), net.host("w0")];
  await mkdir(at("source"));
  for (const [name, bytes] of Object.entries(files)) await writeFile(at("source", name), bytes);
  await net.must("publish", at("source"), "t");
});
after(() => net.stop());

async function resetReader(): Promise<void> {
  await reader.end();
  await rm(dataOf(reader), { recursive: true });
}

async function assertServed(base: string): Promise<void> {
  for (const [name, bytes] of Object.entries(files))
    assert.ok(bytes.equals(await bytesAt(`${base}/t/${encodeURIComponent(name)}`)), name);
}

/** The change lists take less than 5 kB. */
async function assertFetchedFromWriter(expected: number): Promise<void> {
  const bytes = await reader.metric(`smalti_sync_bytes_total{peer="${writer.http}"}`);
  assert.ok(bytes >= expected && bytes < expected + 5000, `${bytes} bytes, not ${expected}`);
}

async function loseLargeFile(host: HostProcess): Promise<void> {
  await rm(largePath(dataOf(host), sha256(files.large)));
  assert.equal((await fetch(`${host.http}/t/large`)).status, 503);
}

const untilRestored = ({ http }: HostProcess): Promise<void> =>
  until(
    async () => files.large.equals(await bytesAt(`${http}/t/large`)),
    60_000,
    "the file is back",
  );

test("a seeded reader fetches only what is missing or damaged, and serves nothing unpublished", async () => {
  await resetReader();
  await cp(at("source"), at("copy"), { recursive: true });
  const secret = sha256(Buffer.from("private"));
  await writeFile(at("copy", "small"), "private");
  await symlink(at("source"), at("copy", "link"));
  assert.equal((await seed(at("copy"), reader)).files, 4);
  assert.equal((await seed(at("copy"), reader)).present, 4);
  await writeFile(at("copy", "large"), "changed in place");
  const [directory, damaged] = [join(dataOf(reader), "blobs", "seed"), sha256(files.other)];
  await writeFile(join(directory, damaged.slice(0, 2), damaged), Buffer.alloc(files.other.length));
  await reader.start();
  await net.agree(1);
  await assertServed(reader.http);
  await assertFetchedFromWriter(files.small.length + files.other.length);
  await net.must("gc", "--home", reader.host.home);
  const seeds = new SeedStore(dataOf(reader));
  assert.ok(seeds.has(secret));
  assert.equal((await fetch(`${reader.http}/.smalti/blob/sha256/${secret}`)).status, 404);
  await seeds.keepUntil(1);
  await until(() => !existsSync(directory), 30_000, "the unused seeds are removed");
});

test("seeds help running hosts: one that waits for content, and one that has lost it", async () => {
  await resetReader();
  await loseLargeFile(writer);
  await reader.start();
  const byHash = `${reader.http}/.smalti/blob/sha256/${sha256(files.small)}`;
  await until(
    async () => (await fetch(byHash, { method: "HEAD" })).ok,
    30_000,
    "the reader fetches",
  );
  await seed(at("source"), reader);
  await untilRestored(reader);
  await reader.end();
  assert.equal((await seed(at("source"), writer)).present, 1);
  await untilRestored(writer);
});

test("a static mirror is a source, and is named while it is current and right", async (t) => {
  await net.must("export", at("www"), "--tree", "t");
  const server = await serveFor(t, ({ url = "" }, response) =>
    readFile(at(decodeURIComponent(url))).then(
      (bytes) => response.end(bytes),
      () => response.writeHead(404).end(),
    ),
  );
  const mirror = `${server}/www`;
  // This server ignores `Range`.
  const light = await LightProcess.start(net, [mirror], { args: ["--cache", "10MB"] });
  t.after(() => light.end());
  await assertServed(light.url);
  assert.equal((await light.status()).cache?.files, 4);
  await resetReader();
  await editConfig(reader.host.home, {
    http: { static_mirrors: [`${mirror}/`] },
    durability: { audit_every_s: 1 },
  });
  await reader.start();
  await net.agree(1);
  await assertServed(reader.http);
  await assertFetchedFromWriter(0);
  const isNamed = async (path: string): Promise<boolean> =>
    (await bytesAt(reader.http + path)).includes(mirror);
  const untilProblem = async (pattern: RegExp): Promise<void> => {
    let problem = "";
    const matches = async (): Promise<boolean> => {
      const report: MirrorsReport = JSON.parse(
        `${await bytesAt(`${reader.http}/.smalti/mirrors.json`)}`,
      );
      problem = report.static[0]?.problem ?? "";
      return pattern.test(problem);
    };
    await until(matches, 60_000, () => `"${problem}" matches ${pattern}`);
    for (const suffix of [".meta4", "?mirrorlist"])
      assert.equal(await isNamed(`/t/large${suffix}`), problem === "");
  };
  await untilProblem(/^$/);
  for (const path of ["/@1/t/large.meta4", "/@1/t/large?mirrorlist"])
    assert.equal(await isNamed(path), false);
  await until(
    async () => (await fetch(`${reader.http}/t/small?redirect`)).url === `${mirror}/t/small`,
    30_000,
    "a redirect leads there",
  );

  await writer.end();
  await loseLargeFile(reader);
  await untilRestored(reader);
  await writer.start();

  const [pack] = await readdir(at("www", ".smalti", "packs"));
  for (const path of ["t/large", "t/small", `.smalti/packs/${pack}`]) {
    const right = await readFile(at("www", path));
    await writeFile(at("www", path), Buffer.alloc(right.length));
    await untilProblem(/^failed/);
    await writeFile(at("www", path), right);
    await untilProblem(/^$/);
  }
  await writeFile(at("source", "new"), "new");
  await net.must("publish", at("source"), "t");
  await net.agree(2);
  assert.equal(await isNamed("/t/new.meta4"), false);
  await untilProblem(/^late/);
});

test("a caching proxy keeps files across restarts, and a takedown removes them and seeds", async (t) => {
  let downloads = 0;
  const upstream = await serveFor(t, (request, response) => {
    if (/^\/(@|\.smalti\/blob\/)/.test(request.url ?? "")) downloads++;
    passOn(request, response, writer.http);
  });
  await mkdir(at("leak"));
  await writeFile(at("leak", "f"), "leaked text");
  await net.must("publish", at("leak"), "leak");
  await seed(at("leak"), writer);
  const start = () =>
    LightProcess.start(net, [upstream], { args: ["--cache", "10MB", "--cache-dir", at("cache")] });
  let light = await start();
  t.after(() => light.end());
  await Promise.all([1, 2, 3].map(() => assertServed(light.url)));
  assert.equal((await light.status()).cache?.misses, 4);
  await bytesAt(`${light.url}/leak/f`);
  await light.end();
  const cold = downloads;
  light = await start();
  await assertServed(light.url);
  assert.ok(cold > 0 && downloads === cold);
  assert.equal((await filesContaining(at("cache"), "leaked text")).length, 1);
  await net.must("takedown", "leak/f", "--reason", "leak");
  await until(
    async () => (await fetch(`${light.url}/leak/f`)).status === 451,
    30_000,
    "it is refused",
  );
  await until(async () => (await light.status()).cache?.files === 4, 30_000, "it leaves the cache");
  const seeds = new SeedStore(dataOf(writer));
  await until(() => !seeds.has(sha256(Buffer.from("leaked text"))), 30_000, "its seed is removed");
  await light.end();
  assert.deepEqual(await filesContaining(at("cache"), "leaked text"), []);
});

test("bad input is refused", async () => {
  for (const args of [
    ["light", "--cache", "200"],
    ["light", "--cache-dir", at("cache")],
    ["light", "--cache", "1GB", "--cache-dir", at("source", "small")],
    ["blobs", "seed", dataOf(writer), "--home", writer.host.home],
  ])
    assert.equal((await net.run(...args)).code, 2, args.join(" "));
});
