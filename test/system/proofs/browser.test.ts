// Tier: ci
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { get, type IncomingMessage } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import { type Browser, chromium } from "playwright-core";
import { type Net, startNet } from "../../support/hosts/net.ts";
import { FaultyMirror } from "../../support/http/faulty-mirror.ts";
import { needTools } from "../../support/tools.ts";

const entry = fileURLToPath(new URL("../../../smalti/client/browser.js", import.meta.url));

/** A download page as anybody could write it. The genesis comes with the page; a query parameter names the mirror. */
const page = `<!doctype html><meta charset="utf-8"><title>download</title><p id="result">…</p>
<script type="module">
import { fetchVerified, genesisOf } from "./client.js";
const network = genesisOf(await (await fetch("./genesis.json")).text());
const mirror = new URLSearchParams(location.search).get("mirror");
let said;
try {
  const got = await fetchVerified(network, mirror, "demo/file.bin");
  said = got.ok ? "right: " + new TextDecoder().decode(got.value.bytes) : "refused: " + got.error.code;
} catch (error) {
  said = "failed: " + error;
}
document.getElementById("result").textContent = said;
</script>
`;

describe("a real browser verifies a download page", () => {
  let net: Net;
  let work: string;
  let mirror: FaultyMirror;
  let browser: Browser;

  before(async () => {
    needTools("chromium");
    work = await mkdtemp(join(tmpdir(), "smalti-browser-"));
    net = await startNet({ writers: 1, readers: 1 });
    const [site, demo] = [await mkdtemp(join(work, "site-")), await mkdtemp(join(work, "demo-"))];
    await build({
      entryPoints: [entry],
      bundle: true,
      format: "esm",
      platform: "browser",
      minify: true,
      outfile: join(site, "client.js"),
      logLevel: "error",
    });
    const genesis = await readFile(join(net.host("w0").host.home, "config", "genesis.json"));
    await writeFile(join(site, "genesis.json"), genesis);
    await writeFile(join(site, "index.html"), page);
    await writeFile(join(demo, "file.bin"), "what was published");
    await net.must("publish", demo, "demo");
    await net.must("publish", site, "site");
    await net.agree(2);
    mirror = await FaultyMirror.open(net.host("r0").http);
    browser = await chromium.launch({
      executablePath: "/usr/bin/chromium",
      // An attacker's name that points at this machine by now.
      args: ["--no-sandbox", "--host-resolver-rules=MAP rebound.example 127.0.0.1"],
    });
  });
  after(async () => {
    await browser?.close();
    await mirror?.close();
    await net.stop();
    await rm(work, { recursive: true, force: true });
  });

  async function said(): Promise<string> {
    const tab = await browser.newPage();
    try {
      await tab.goto(`${net.host("r0").http}/site/?mirror=${encodeURIComponent(mirror.url)}`);
      await tab.waitForFunction(
        "document.getElementById('result').textContent !== '…'",
        undefined,
        { timeout: 20_000 },
      );
      return (await tab.textContent("#result")) ?? "";
    } finally {
      await tab.close();
    }
  }

  test("the page shows a file of an honest mirror, and refuses one of a lying mirror", async () => {
    assert.equal(await said(), "right: what was published");
    mirror.fault = "corrupt";
    assert.match(await said(), /^refused: [A-Z_]+$/);
    mirror.fault = "truncated";
    assert.match(await said(), /^(refused|failed): /);
  });

  test("a page whose name was pointed at this machine cannot read the admin port; a scraper can", async () => {
    const { port } = new URL(net.host("r0").host.admin);
    const tab = await browser.newPage();
    try {
      await tab.goto(`http://rebound.example:${port}/healthz`);
      for (const language of ["", "en"]) {
        const ask = `fetch("/metrics", { referrerPolicy: "no-referrer", headers: { "Accept-Language": "${language}" } })`;
        assert.equal(await tab.evaluate(`${ask}.then((answer) => answer.status)`), 403);
      }
    } finally {
      await tab.close();
    }
    const scraped = await new Promise<IncomingMessage>((resolve, reject) => {
      const headers = { host: `r0.dc.example:${port}` };
      get({ host: "127.0.0.1", port, path: "/metrics", headers }, resolve).on("error", reject);
    });
    assert.equal(scraped.resume().statusCode, 200);
  });

  test("the bundle imports no module of Node", async () => {
    const [site] = [join(work, "bundle.js")];
    await build({
      entryPoints: [entry],
      bundle: true,
      format: "esm",
      platform: "browser",
      minify: true,
      outfile: site,
      logLevel: "error",
    });
    const bundle = await readFile(site);
    assert.ok(!/["`]node:/.test(bundle.toString()), "no module of Node");
  });
});
