// Tier: ci
import assert from "node:assert/strict";
import { mkdtemp } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { dearmour } from "../../../src/app/shared/signatures/index.ts";
import { put, sha } from "../../support/clients/ecosystem.ts";
import { npmOf } from "../../support/clients/package-files.ts";
import { type Net, smalti } from "../../support/hosts/net.ts";
import { ProxiedWriter } from "../../support/hosts/proxied-writer.ts";
import type { HostileServer } from "../../support/http/hostile-server.ts";

describe("check verifies the indices of repositories", () => {
  let writer: ProxiedWriter;
  let net: Net;
  let proxy: HostileServer;
  before(async () => {
    writer = await ProxiedWriter.start();
    ({ net, proxy } = writer);
  });
  after(() => writer?.stop());
  const at = (...names: string[]): string => join(net.directory, ...names);

  const release = (fields: string): string =>
    `Suite: stable\n${fields}SHA256:\n ${"0".repeat(64)} 1 main/binary-all/Packages\n`;
  for (const [name, files, expected] of [
    [
      "has expired",
      { "dists/stable/Release": release("Valid-Until: Sat, 01 Jan 2000 00:00:00 UTC\n") },
      /expired at 2000/,
    ],
    [
      "is dated ahead",
      { "dists/stable/Release": release("Date: Fri, 01 Jan 2100 00:00:00 UTC\n") },
      /in the future/,
    ],
    [
      "lists another index",
      { "dists/stable/Release": release(""), "dists/stable/main/binary-all/Packages": "x" },
      /Packages, which has other content/,
    ],
  ] as const)
    test(`it fails if a Release ${name}`, async (t) => {
      const directory = await mkdtemp(at("archive-"));
      for (const [path, text] of Object.entries(files)) await put(join(directory, path), text);
      await net.must("publish", directory, "own");
      t.after(() => net.must("rm", "own/dists", "--max-delete", "100%"));
      const { code, text } = await writer.check();
      assert.match(text, expected);
      assert.equal(code, 7);
    });

  const packument = (dist: object): string =>
    JSON.stringify({ "dist-tags": { latest: "1.0.0" }, versions: { "1.0.0": { dist } } });
  for (const [name, files, expected] of [
    [
      "pip has another hash",
      { "simple/p/index.html": `<a href="../../p.whl#sha256=${"0".repeat(64)}">`, "p.whl": "x" },
      /index-refused: pip refuses .*own\/p.whl, which has other content/,
    ],
    [
      "pip has a link from the root of the server",
      { "simple/p/index.html": '<a href="/p.whl">', "p.whl": "x" },
      /index-doubtful: pip .* it lists p.whl, which is not published/,
    ],
    [
      "pip announces metadata that is missing",
      { "simple/p/index.html": '<a href="../../p.whl" data-core-metadata="true">', "p.whl": "x" },
      /index-doubtful: pip .*p.whl.metadata, which is not published/,
    ],
    [
      "pip lies where pip does not look",
      { "simple/P_q/index.html": "" },
      /index-refused: pip .* requests that project as own\/simple\/p-q/,
    ],
    [
      "npm is too large to check",
      { "p/index.json": packument({ note: "x".repeat(9e6) }), "p/-/p.tgz": "x" },
      /index-unverified: npm .* own\/p: its page is too large/,
    ],
    [
      "npm has another hash",
      {
        "p/index.json": packument({ tarball: "http://a.example/p.tgz", integrity: "sha512-AA==" }),
        "p/-/p.tgz": "x",
      },
      /index-refused: npm refuses .*p.tgz, which has other content/,
    ],
    [
      "npm names a tarball that is missing",
      {
        "p/index.json": packument({ tarball: "http://127.0.0.1:1/own/p/-/new.tgz" }),
        "p/-/p.tgz": "x",
      },
      /index-doubtful: npm .*new.tgz, which is not published/,
    ],
  ] as const)
    test(`it notices if a page for ${name}`, async (t) => {
      const directory = await mkdtemp(at("pages-"));
      for (const [path, text] of Object.entries(files)) await put(join(directory, path), text);
      await net.must("publish", directory, "own");
      t.after(() => net.must("rm", "own", "--max-delete", "100%"));
      assert.match((await writer.check()).text, expected);
    });

  test("a date without a zone is in UTC, wherever the check runs", async (t) => {
    const [, weekday, day, month, year, time] =
      /(\w+), (\d+) (\w+) (\d+) (\S+)/.exec(new Date(Date.now() - 7_200_000).toUTCString()) ?? [];
    await put(
      at("zoned/dists/stable/Release"),
      release(`Valid-Until: ${weekday} ${month} ${day} ${time} ${year}\n`),
    );
    await net.must("publish", at("zoned"), "zoned");
    t.after(() => net.must("rm", "zoned", "--max-delete", "100%"));
    const { stdout } = await smalti(["check"], {
      home: at("w0"),
      env: { TZ: "America/Los_Angeles" },
    });
    assert.match(stdout, /it expired at/);
  });

  test("it requires the index that the marker of a repository implies", async (t) => {
    await put(at("bare/el9/.smalti-packages/rpm"), "");
    await net.must("publish", at("bare"), "bare");
    t.after(() => net.must("rm", "bare", "--max-delete", "100%"));
    assert.match(
      (await writer.check()).text,
      /dnf finds no usable repomd.xml in bare\/el9\/repodata/,
    );
  });

  test("it verifies an index with the published key", async () => {
    await net.must("key", "create", "other");
    for (const [name, code] of [
      ["other", 7],
      ["archive", 0],
    ] as const) {
      await put(at("key/key.asc"), await net.must("key", "show", name));
      await net.must("publish", at("key"), "repo", "--checksum");
      const checked = await writer.check();
      assert.equal(checked.code, code, checked.text);
    }
  });

  test("it fails if key.asc has no armour", async (t) => {
    const publishKey = async (bytes: string | Uint8Array): Promise<void> => {
      await put(at("key/key.asc"), bytes);
      await net.must("publish", at("key"), "repo", "--checksum");
    };
    const armoured = await net.must("key", "show", "archive");
    t.after(() => publishKey(armoured));
    await publishKey(dearmour(armoured, "PUBLIC KEY BLOCK"));
    assert.match((await writer.check()).text, /key.asc is no public key in ASCII armour/);
  });

  test("it fails if a list of packages is taken down", async (t) => {
    const list = "Package: withheld\n";
    await put(at("held/Packages"), list);
    await put(
      at("held/Release"),
      `SHA256:\n ${sha("sha256", Buffer.from(list))} ${list.length} Packages\n`,
    );
    await net.must("publish", at("held"), "held");
    await net.must("takedown", "held/Packages", "--reason", "test");
    const { text } = await writer.check();
    t.after(() => net.must("rm", "held", "--max-delete", "100%"));
    assert.match(text, /index-refused.*Packages, which is taken down/);
    const link = `${proxy.url}/held/Packages#smalti=${(await net.host("w0").status()).group}`;
    assert.match((await writer.check(link)).text, /downloads-fail: held\/Packages is taken down/);
  });

  test("it takes the records of removed versions for no package", async () => {
    await put(at("in/gone.tgz"), npmOf("gone", "1.0.0"));
    await net.must("add", "once", at("in/gone.tgz"));
    await net.must("rm", "once/gone", "--max-delete", "100%");
    assert.equal((await writer.check()).text, "");
  });
});
