// Tier: ci
import assert from "node:assert/strict";
import { readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { put } from "../../support/clients/ecosystem.ts";
import { type Net, smalti, until } from "../../support/hosts/net.ts";

import { ProxiedWriter } from "../../support/hosts/proxied-writer.ts";

describe("check on the machine of a host", () => {
  let writer: ProxiedWriter;
  let net: Net;
  before(async () => {
    writer = await ProxiedWriter.start();
    net = writer.net;
  });
  after(() => writer?.stop());
  const at = (...names: string[]): string => join(net.directory, ...names);

  test("it reports an import until that succeeds again", async () => {
    const importing = (source: string) =>
      smalti(["import", "dir", at(source), "copy", "--key", net.testnet.publisherKey], {
        home: at("w0"),
      });
    await importing("absent");
    assert.match((await writer.check()).text, /import-failing: the last import into copy/);
    await importing("files");
    assert.equal((await writer.check()).text, "");
  });

  test("it reports an expired grant, as publish does", async () => {
    const key =
      (await net.must("keys", "gen", "publisher", "--out", at("job.json"))).match(
        /[0-9a-f]{64}/,
      )?.[0] ?? "";
    await net.must("publisher", "grant", key, "job", "--until", "1s");
    await until(
      async () => /grant-expired/.test((await writer.check()).text),
      30_000,
      "it has expired",
    );
    assert.match(
      (await net.run("publish", at("files"), "job", "--key", at("job.json"))).stderr,
      /expired at/,
    );
    await net.must("publisher", "revoke", key);
    await writer.untilHealthy();
  });

  test("it tells deleted content from a full disk, and the host logs when that begins", async () => {
    const large = at("w0/data/blobs/large");
    for (const name of await readdir(large)) await rm(join(large, name), { recursive: true });
    const { text } = await writer.check();
    assert.match(text, /volume-gone/);
    assert.doesNotMatch(text, /disk-full/);
    await until(
      () => /volume-gone.*a finding begins|a finding begins.*volume-gone/.test(net.host("w0").log),
      30_000,
      "it is logged",
    );
    await net.host("w0").end();
    await put(join(large, ".volume"), "");
    await net.host("w0").start();
    await smalti(["blobs", "seed", at("files")], { home: at("w0") });
    await smalti(["fsck", "--repair"], { home: at("w0") });
    await writer.untilHealthy();
  });

  test("it says why a host has ended", async () => {
    await net.host("w0").end();
    await put(at("w0/config/genesis.json"), "{");
    await smalti(["start"], { home: at("w0") });
    const { stdout } = await net.run("check");
    assert.match(stdout, /does not run, and its last error was: .*genesis/);
  });
});
