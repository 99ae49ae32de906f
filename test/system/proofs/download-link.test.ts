// Tier: ci
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { type Browser, chromium, type Page } from "playwright-core";
import { genesisOf } from "../../../src/app/client/browser/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { put } from "../../support/clients/ecosystem.ts";
import { exportArguments } from "../../support/hosts/exporting.ts";
import { type Net, startNet } from "../../support/hosts/net.ts";
import {
  type Behaviour,
  type Served,
  serveGuidePage,
  serveStatic,
} from "../../support/http/download-site.ts";
import { needTools } from "../../support/tools.ts";

const MiB = 2 ** 20;
const oddName = `a "b" <i>#%+é.bin`;
/** The first is large enough to be staged on disk. */
const files = {
  "app.iso": randomBytes(16 * MiB + 5),
  "small.iso": randomBytes(MiB),
  "notes.txt": Buffer.from("shown"),
  "page.html": Buffer.from("<p>shown"),
  [oddName]: Buffer.alloc(0),
};
const small = { "app.iso": "small.iso" };
/** The page tries a second mirror after some seconds, which a busy machine may need for a download. */
const timeless = { "<a ": "<script>performance.now = () => 0</script><a " };

describe("the page of docs/guides/download-link.md in Chromium", () => {
  let net: Net;
  let browser: Browser;
  let tab: Page;
  let host: string;
  let identity: string;
  let downloads = 0;
  const servers: Served[] = [];
  const at = (path: string): string => join(net.directory, path);

  before(async () => {
    needTools("chromium");
    net = await startNet({ writers: 1, readers: 0 });
    host = net.host("w0").http;
    identity = genesisOf(await (await fetch(`${host}/.smalti/genesis.json`)).text()).group;
    for (const [name, bytes] of Object.entries(files)) await put(at(`source/${name}`), bytes);
    await net.must("publish", at("source"), "releases");
    await net.must(...exportArguments(net, at("www")));
    browser = await chromium.launch({
      executablePath: "/usr/bin/chromium",
      args: ["--no-proxy-server", "--host-resolver-rules=MAP plain.example 127.0.0.1"],
    });
    tab = (await browser.newPage()).on("download", () => downloads++);
  });
  after(async () => {
    await browser?.close();
    for (const server of servers) server.close();
    await net.stop();
  });

  async function mirror(behaviour: Behaviour = {}, root = "www"): ReturnType<typeof serveStatic> {
    const server = await serveStatic(at(root), behaviour);
    servers.push(server);
    return server;
  }

  async function visit([first = "", ...others]: readonly string[], edits = {}): Promise<void> {
    const site = await serveGuidePage({
      IDENTITY: identity,
      "https://a.example": first,
      "https://b.example https://c.example/pub": others.join(" "),
      ...edits,
    });
    servers.push(site);
    await tab.goto(site.url);
  }

  async function saves(
    name: keyof typeof files,
    { link = "a", scheme = "blob:", page = tab } = {},
  ): Promise<string> {
    const [download] = await Promise.all([page.waitForEvent("download"), page.click(link)]);
    assert.equal(sha256(await readFile(await download.path())), sha256(files[name]));
    assert.equal(new URL(download.url()).protocol, scheme);
    return download.suggestedFilename();
  }

  async function refuses(reason: RegExp): Promise<void> {
    const earlier = downloads;
    await tab.click("a");
    assert.match(
      (await tab.textContent("a:not([data-smalti-state=running]) + output")) ?? "",
      reason,
    );
    assert.deepEqual(
      [await tab.getAttribute("a", "data-smalti-state"), downloads],
      ["failed", earlier],
    );
  }

  const stagedFiles = (): Promise<number> =>
    tab.evaluate(`navigator.storage.getDirectory().then((root) => root.getDirectoryHandle("smalti-downloads"))
      .then((directory) => Array.fromAsync(directory.keys())).then(({ length }) => length)`);

  test("another static mirror continues at the bad chunk", async () => {
    const [liar, honest] = [await mirror({ wrongAt: 3 * MiB + 9 }), await mirror()];
    await visit([liar.url, honest.url], timeless);
    assert.equal(await saves("app.iso"), "app.iso");
    assert.deepEqual([liar.offsets, honest.offsets, await stagedFiles()], [[0], [3 * MiB], 1]);
  });

  test("so does a host, and a server that ignores ranges", async () => {
    for (const other of [host, (await mirror({ ignoresRange: true })).url]) {
      const liar = await mirror({ wrongAt: MiB / 2 });
      await visit([liar.url, other], { ...small, ...timeless });
      await saves("small.iso");
      assert.deepEqual(liar.offsets, [0]);
    }
  });

  test("with only lying mirrors there is no file, and the message names them", async () => {
    const urls = [(await mirror({ wrongAt: MiB })).url, (await mirror({ wrongAt: MiB })).url];
    await visit(urls);
    await refuses(new RegExp(urls.map((url) => `${url}: sent bytes that differ`).join(".*\n")));
    assert.equal(await stagedFiles(), 0);
  });

  test("it shows progress, and can be cancelled", async () => {
    await visit([(await mirror({ stallsAt: MiB / 2 })).url], small);
    await tab.click("a");
    await tab.waitForSelector('progress[value="0.5"]');
    await Promise.all([
      tab.waitForEvent("requestfailed", (request) => request.url().endsWith(".iso")),
      tab.click("button"),
    ]);
    assert.equal(await tab.getAttribute("a", "data-smalti-state"), "cancelled");
  });

  test("it refuses another network, an old state, a missing file and bad settings", async () => {
    for (const [edits, reason] of [
      [{ IDENTITY: "0".repeat(64) }, /another network/],
      [{ IDENTITY: "abc" }, /data-network/],
      [
        { "<a ": "<script>{const t = Date.now(); Date.now = () => t + 864e5}</script><a " },
        /out of date/,
      ],
      [{ "app.iso": "none.iso" }, /not a published file/],
    ] as const) {
      await visit([host], edits);
      await refuses(reason);
    }
    await visit([(await mirror({ lacksCors: true })).url]);
    await refuses(/CORS/);
  });

  test("without JavaScript, and on plain HTTP, it stays a link", async () => {
    await visit([host], small);
    const page = await browser.newPage({ javaScriptEnabled: false });
    await page.goto(tab.url());
    await saves("small.iso", { page, scheme: "http:" });
    await tab.goto(tab.url().replace("127.0.0.1", "plain.example"));
    await saves("small.iso", { scheme: "http:" });
    assert.equal(await tab.getAttribute("a", "data-smalti-state"), "unverified");
  });

  test("a listing verifies, except at a past height and on plain HTTP", async () => {
    const link = "text=small.iso";
    await tab.goto(`${host}/releases/`);
    await saves("small.iso", { link });
    await saves(oddName, { link: "a[href$=bin]" });
    assert.ok(await tab.isVisible("text=cannot prove"));
    for (const base of [`${host}/@1`, host.replace("127.0.0.1", "plain.example")]) {
      await tab.goto(`${base}/releases/`);
      await saves("small.iso", { link, scheme: "http:" });
      assert.ok(await tab.isHidden("text=cannot prove"));
    }
  });

  test("a listing shows text and web pages", async () => {
    for (const name of ["notes.txt", "page.html"]) {
      await tab.goto(`${host}/releases/`);
      await tab.click(`text=${name}`);
      await tab.waitForURL(`${host}/releases/${name}`);
      assert.equal(await tab.textContent("body"), "shown");
    }
  });

  test("it refuses signatures that the browser finds invalid", async () => {
    for (const url of [host, (await mirror()).url]) {
      await visit([url], { "<a ": "<script>crypto.subtle.verify = async () => false</script><a " });
      await refuses(/no valid proof/);
    }
  });

  test("without Ed25519 in the browser, it stays a link", async () => {
    await visit([host], {
      ...small,
      "<a ": "<script>crypto.subtle.generateKey = () => Promise.reject()</script><a ",
    });
    await saves("small.iso", { scheme: "http:" });
    assert.equal(await tab.getAttribute("a", "data-smalti-state"), "unverified");
  });

  test("a takedown in a later epoch stops the download from a mirror that is behind, until it is lifted", async () => {
    await net.must("epoch", "end");
    await net.must("takedown", "releases/small.iso", "--reason", "<b>malware");
    await net.must(...exportArguments(net, at("newer")));
    const behind = await mirror();
    for (const current of [(await mirror({}, "newer")).url, host]) {
      await visit([behind.url, current], small);
      await refuses(/taken down by notice \d+: <b>malware/);
    }
    const [, number = ""] = /notice (\d+)/.exec((await tab.textContent("output")) ?? "") ?? [];
    await tab.route(`${host}/_takedowns/*`, (route) => route.fulfill({ json: { notices: [] } }));
    await visit([host], small);
    await refuses(/hides a takedown/);
    await visit([host, (await mirror({}, "newer")).url], small);
    await refuses(/taken down by notice/);
    await tab.unrouteAll();
    await visit([behind.url, host], small);
    await net.must("takedown", "lift", number, "--reason", "a mistake");
    await saves("small.iso");
  });
});
