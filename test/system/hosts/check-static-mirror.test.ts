// Tier: ci
import assert from "node:assert/strict";
import { readdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { put } from "../../support/clients/ecosystem.ts";
import { type Net, smalti } from "../../support/hosts/net.ts";
import { ProxiedWriter, status } from "../../support/hosts/proxied-writer.ts";
import { serveStatic } from "../../support/http/download-site.ts";
import { type HostileServer, on } from "../../support/http/hostile-server.ts";
import { passOn, serveFor } from "../../support/http/local-server.ts";

describe("check of a static mirror", () => {
  let writer: ProxiedWriter;
  let net: Net;
  before(async () => {
    writer = await ProxiedWriter.start();
    net = writer.net;
  });
  after(() => writer?.stop());
  const at = (...names: string[]): string => join(net.directory, ...names);

  test("it takes the link of a static mirror, and reports its lag and its faults", async (t) => {
    await net.must("export", at("www"), "--tree", "files");
    const server = await serveStatic(at("www"));
    t.after(() => server.close());
    const link = `${server.url}/files/#smalti=${(await net.host("w0").status()).group}`;
    assert.equal((await writer.check(link, "--strict")).code, 0);
    const whole = await smalti(["check", link.replace("/files/", "/")], { home: at("w0") });
    assert.match(whole.stdout, /not checked: trees that .* does not export.*\brepo\b/);
    await net.must("publish", at("in"), "unrelated");
    assert.equal(
      (await writer.check(link)).mirrors[0].behindS,
      0,
      "it lacks no update of its own tree",
    );
    await writer.publish("second");
    const [{ height, newest }] = (await writer.check(link)).mirrors;
    assert.equal(newest - height, 2);
    writer.play(t, ({ url }) => url?.includes("/head") === true && sleep(900, false));
    assert.equal(
      (await writer.check(link)).mirrors[0].newest,
      newest,
      "it waits for a slow writer",
    );
    writer.trick = undefined;
    await put(at("www/files/a b+c"), "second");
    writer.play(t, ({ url }) => url?.includes("/head") === true && sleep(900, false));
    assert.match((await writer.check(link)).text, /not-probed.* is not the file that it proves/);
    writer.trick = undefined;
    await net.must("export", at("www"), "--tree", "files");
    await rename(at("www/.smalti/packs"), at("packs"));
    assert.match((await writer.check(link)).text, /downloads-fail: verifying clients cannot use/);
    await rename(at("packs"), at("www/.smalti/packs"));
    await rm(at("www/files/large"));
    assert.match((await writer.check(link)).text, /downloads-fail.*large: HTTP 404/);
  });

  test("only an update excuses a static mirror, and none breaks a transfer", async (t) => {
    const exportAgain = () => net.must("export", at("busy"), "--tree", "files");
    await exportAgain();
    const server = await serveStatic(at("busy"));
    t.after(() => server.close());
    let fault: HostileServer["trick"] | undefined;
    const front = await serveFor(t, async (request, response) => {
      if (!(await fault?.(request, response))) passOn(request, response, server.url);
    });
    const link = `${front}/files/news#smalti=${(await net.host("w0").status()).group}`;
    fault = async ({ url }) => {
      if (url !== "/files/news") return false;
      fault = undefined;
      await writer.publish("during the check");
      await exportAgain();
      return false;
    };
    assert.equal((await writer.check(link)).text, "");
    await writer.publish("not exported yet");
    fault = on(/^\/files\/news/, (_, response) => void response.destroy());
    assert.match((await writer.check(link)).text, /downloads-fail.*news: ECONNRESET/);
    fault = on(/\/packs\//, status(404));
    assert.match(
      (await writer.check(link, "--from", front)).text,
      /downloads-fail: verifying clients cannot use/,
    );
  });

  test("an export drops a deleted InRelease at once, and check notices one that stays", async (t) => {
    const suite = at("flat-www/flat");
    await put(at("flat/Release"), "SHA256:\n");
    await put(at("flat/InRelease"), "old");
    for (const _ of [1, 2]) {
      await net.must("publish", at("flat"), "flat", "--delete", "--max-delete", "100%");
      await net.must("export", at("flat-www"), "--tree", "flat");
      await rm(at("flat/InRelease"), { force: true });
    }
    t.after(() => net.must("rm", "flat", "--max-delete", "100%"));
    assert.deepEqual(await readdir(suite), ["Release"]);
    await put(join(suite, "InRelease"), "old");
    const server = await serveStatic(at("flat-www"));
    t.after(() => server.close());
    const link = `${server.url}/flat/#smalti=${(await net.host("w0").status()).group}`;
    assert.match((await writer.check(link)).text, /InRelease: it is not published/);
  });

  test("it fails if npm cannot use a static mirror", async (t) => {
    await net.must("export", at("npm-www"), "--tree", "repo");
    const server = await serveStatic(at("npm-www"));
    t.after(() => server.close());
    const link = `${server.url}/repo/#smalti=${(await net.host("w0").status()).group}`;
    assert.match((await writer.check(link)).text, /downloads-fail.*HTTP 404 → .*--external/);
  });

  test("a static mirror in --from that is behind what this client has seen is no rollback", async (t) => {
    await net.must("export", at("lagging"), "--tree", "files");
    const server = await serveStatic(at("lagging"));
    t.after(() => server.close());
    await writer.publish("not exported");
    await writer.check("--state", at("seen"));
    const [{ height, newest }] = (await writer.check("--state", at("seen"), "--from", server.url))
      .mirrors;
    assert.equal(newest - height, 1);
  });
});
