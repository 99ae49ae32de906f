// Tier: ci
import assert from "node:assert/strict";
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { describe, test } from "node:test";
import { SavedHead } from "../../../src/app/host/light/saved-head.ts";
import { download, exportWebRoot, readLink } from "../../../src/index.ts";
import { LightProcess } from "../../support/hosts/light.ts";
import { until } from "../../support/hosts/net.ts";
import { failureOf } from "../../support/hosts/shell.ts";
import { readTexts, useSoleWriter } from "../../support/hosts/sole-writer.ts";
import { HostileServer } from "../../support/http/hostile-server.ts";

describe("every reader applies the same rules", () => {
  const { at, net, open, publish } = useSoleWriter();
  const linkTo = async (target: string): Promise<string> =>
    JSON.parse(await net().must("genesis", "show", "-o", "json")).link.replace("#", `${target}#`);
  const read = async (url: string, headers = {}) => {
    const response = await fetch(url, { headers });
    const text = await response.text();
    return response.ok ? text : response.status;
  };
  async function startLight(t: TestContext, server: string, ...args: string[]) {
    const light = await LightProcess.start(net(), [server], { args });
    t.after(() => light.end());
    return light;
  }
  async function startProxy(t: TestContext) {
    const proxy = await HostileServer.open(net().host("w0").http);
    t.after(() => proxy.close());
    return proxy;
  }

  test("none delivers a file that is taken down, although the host ignores notices", async (t) => {
    const host = net().host("w0");
    await host.end("SIGTERM");
    appendFileSync(
      join(host.host.home, "config/config.toml"),
      '\n[takedowns]\nnotices = "ignore"\n',
    );
    await host.start();
    const height = await publish("t", { bad: "malware", good: "fine" });
    const stale = await startProxy(t);
    const head = await read(`${host.http}/.smalti/head`);
    stale.trick = ({ url }, response) => url === "/.smalti/head" && Boolean(response.end(head));
    await net().must("takedown", "t/bad", "--reason", "test", "--state", at("seen"));
    assert.equal(await net().must("cat", "t/bad", "--ignore-takedowns"), "malware");
    const light = await startLight(t, host.http);
    await until(
      async () => (await read(`${light.url}/@-1s/t/good`)) === "fine",
      30_000,
      "a second has passed",
    );
    const pinned = await linkTo(`@${height}/t`);
    const pinnedFile = pinned.replace("#", "/bad#");
    for (const pin of ["", `/@${height}`, "/@-1s"])
      assert.equal(await read(`${light.url}${pin}/t/bad`), 451);
    for (const args of [
      ["cat", "t/bad"],
      ["cat", "@-1s/t/bad"],
      ["cat", pinnedFile],
      ["get", "t/bad", at("none")],
      ["cat", "t/bad", "--height", `${height}`, "--state", at("seen"), "--from", stale.url],
    ])
      await failureOf(net().run(...args), 10, /taken down/);
    await assert.rejects(readLink(pinnedFile), { code: "TAKEN_DOWN" });
    await assert.rejects(download(pinnedFile, { to: at("none") }), { code: "TAKEN_DOWN" });
    const copiers = [
      (top: string) => net().run("get", "t", `${top}/t`),
      (top: string) =>
        net().run("get", "t", `${top}/t`, "--height", `${height}`, "--from", stale.url, host.http),
      (top: string) => net().run("export", top),
      (top: string) => net().run("export", top, "@-1s"),
      (top: string) => download(pinned, { to: `${top}/t` }),
      (top: string) => download({ ...open(), target: "@-1s/t" }, { to: `${top}/t` }),
      (top: string) => exportWebRoot({ ...open(), directory: top, stateDirectory: at("state") }),
    ];
    for (const [i, copy] of copiers.entries()) {
      await copy(at(`copy-${i}`));
      assert.deepEqual(readTexts(at(`copy-${i}/t`)), { good: "fine" }, String(copy));
    }
  });

  test("a proxy with a waiting period serves nothing newer at any URL", async (t) => {
    await publish("young", { "d/a": "old" });
    await net().must("expedite", "young");
    const height = await publish("young", { "d/a": "new", b: "new" });
    const { url } = await startLight(
      t,
      net().host("w0").http,
      await linkTo("@-7d/young"),
      "--external",
      "https://lan.example/cache/",
    );
    await exportWebRoot({
      link: await linkTo("@-7d/young"),
      directory: at("delayed"),
      stateDirectory: at("state"),
    });
    assert.deepEqual(
      readTexts(at("delayed/young")),
      { "d/a": "old" },
      "nor does an export of its link",
    );
    const expected = {
      "young/d/a": "old",
      "young/b": 404,
      "@-1s/young/d/a": "old",
      [`@${height}/young/b`]: 403,
      "@2100-01-01T00:00Z/young/b": 403,
    };
    for (const [path, result] of Object.entries(expected))
      assert.equal(await read(`${url}/${path}`), result, path);
    assert.equal(
      (await fetch(`${url}/young/d`, { redirect: "manual" })).headers.get("location"),
      "../young/d/",
    );
  });

  test("a cache starts while its servers are down, and blames them for what it lacks", async (t) => {
    await publish("cached", { "d/a": "kept", "e/f/b": "other" });
    const upstream = await startProxy(t);
    const first = await startLight(t, upstream.url, "--cache", "1MB");
    assert.equal(await read(`${first.url}/cached/d/a`), "kept");
    await first.end();
    upstream.trick = (_, response) => Boolean(response.destroy());
    const second = await startLight(t, upstream.url, "--cache", "1MB");
    const paths = ["cached/d/a", "cached/e/f/b", "@1/t/good"];
    assert.deepEqual(await Promise.all(paths.map((path) => read(`${second.url}/${path}`))), [
      "kept",
      502,
      502,
    ]);
    await second.end();
    await publish("cached", { "d/a": "later" });
    await net().must("ls", "--state", at("light"));
    await assert.rejects(startLight(t, upstream.url, "--cache", "1MB"), { exitCode: 5 });
  });

  test("a proxy gives each height a later second, also across a restart", async () => {
    const heads = [await open().client.head(1), await open().client.head(2)];
    const dates: number[] = [];
    for (const head of [...heads, ...heads.slice(1)]) {
      const saved = new SavedHead(at("served"));
      await saved.load({} as never, undefined);
      await saved.advance(Object.assign(head, { tsMs: 5000 + head.height }));
      dates.push(saved.dateMs);
    }
    assert.deepEqual(dates, [5000, 6000, 6000]);
  });
});
