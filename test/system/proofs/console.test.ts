// Tier: long
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { createServer, type Server } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { brotliCompressSync } from "node:zlib";
import axe from "axe-core";
import type { Plugin } from "esbuild";
import { type Browser, chromium, type Page } from "playwright-core";
import { endChild } from "../../support/children.ts";
import { main } from "../../support/cli.ts";
import { type Net, smalti, startNet, until } from "../../support/hosts/net.ts";
import {
  changedRoot,
  lyingHost,
  withoutSignatures,
  withoutSigners,
} from "../../support/http/lying-host.ts";
import { needTools } from "../../support/tools.ts";

const built = fileURLToPath(new URL("../../../smalti/console.html", import.meta.url));

/** Drops a page's long timers, so that only an event of a host makes it look again. */
const withoutPolling = `{
  const set = setTimeout;
  globalThis.setTimeout = (run, ms) => (ms > 5000 ? 0 : set(run, ms));
}`;

describe("the console, in a real browser", () => {
  let net: Net;
  let work: string;
  let browser: Browser;
  const asked = new Set<string>();

  before(async () => {
    needTools("chromium");
    work = await mkdtemp(join(tmpdir(), "smalti-console-"));
    const liars = new Map([
      ["w3", "equivocate"],
      ["r1", "corrupt"],
    ] as const);
    net = await startNet({ writers: 4, readers: 2, liars });
    browser = await chromium.launch({
      executablePath: "/usr/bin/chromium",
      args: ["--no-sandbox"],
    });
  });
  after(async () => {
    await browser?.close();
    await net?.stop();
    await rm(work, { recursive: true, force: true });
  });

  /** Waits until the text of an element matches. The page's policy forbids to wait there. */
  async function reads(tab: Page, selector: string, text: RegExp): Promise<string> {
    let last = "";
    const isThere = async (): Promise<boolean> => {
      last = (await tab.textContent(selector)) ?? "";
      return text.test(last);
    };
    await until(isThere, 60_000, `${selector} says ${text}`).catch(() => assert.match(last, text));
    return last;
  }

  async function open(url: string, options: object = {}): Promise<Page> {
    const tab = await browser.newPage(options);
    tab.on("request", (request) => asked.add(new URL(request.url()).origin));
    tab.on("pageerror", (error) => assert.fail(error));
    await tab.goto(url);
    return tab;
  }

  /** Opens a page, and returns its answer and what it says of the hosts once it has asked them all. */
  async function firstLook(url: string): Promise<{ title: string; text: string }> {
    const tab = await open(url);
    try {
      const title = await reads(tab, "#agree .answer", /^(?!Querying|…)/);
      assert.equal(await tab.locator("main img").count(), 0, "a name is no element");
      return { title, text: (await tab.textContent("#agree")) ?? "" };
    } finally {
      await tab.close();
    }
  }

  /** Opens the page anew until it answers as expected: it gives each host five seconds, which a busy one can miss. */
  async function says(answer: RegExp, ...details: readonly RegExp[]): Promise<void> {
    let last = { title: "", text: "" };
    const isSaid = async (): Promise<boolean> => {
      last = await firstLook(`${net.host("r0").http}/.smalti/console.html`);
      return answer.test(last.title) && details.every((detail) => detail.test(last.text));
    };
    const expected = [answer, ...details].join(", ");
    await until(isSaid, 60_000, () => `the console says ${expected} (last: ${last.text})`);
  }

  test("before anything is published, it says so", async () => {
    await says(/^Nothing is published yet\.$/);
  });

  test("it convicts a writer and a reader, and decides the order again", async () => {
    await net.must(
      "publish",
      fileURLToPath(new URL("../../../../docs/concepts", import.meta.url)),
      "docs",
    );
    await net.agree(1);
    await says(
      /^Yes, although w3 and r1 lied\.$/,
      /Height 1, confirmed .+ by w/,
      /w3 signed two blocks/,
      /r1 sent this page an altered copy of docs\//,
    );
    const tab = await open(`${net.host("w0").http}/.smalti/console.html`);
    await reads(tab, "#order .answer", /^By votes/);
    await reads(tab, "#order .answer", /recounted them: all \w+ commits match\.$/);
    await tab.focus("#votes input");
    // Where the slider starts depends on the number of decisions so far.
    await tab.keyboard.press("Home");
    const before = await tab.textContent("#decision .title");
    await tab.keyboard.press("ArrowRight");
    assert.notEqual(
      await tab.textContent("#decision .title"),
      before,
      "arrows go through the decisions",
    );
    await tab.close();
  });

  test("it tells a published file from an old, a changed and an unknown one", async () => {
    const tree = await mkdtemp(join(work, "tree-"));
    for (const text of ["first", "second"]) {
      await writeFile(join(tree, "tool.txt"), text);
      await net.must("publish", tree, "tools");
    }
    await net.agree(3);
    const tab = await open(`${net.host("r0").http}/.smalti/console.html`);
    await reads(tab, "#agree .answer", /^Yes/);
    const check = async (name: string, text: string, verdict: RegExp): Promise<void> => {
      const buffer = Buffer.from(text);
      await tab.setInputFiles("input[type=file]", { name, mimeType: "text/plain", buffer });
      await reads(tab, "#found .answer", verdict);
    };
    await check("tool.txt", "second", /^Yes, it is tools\/tool\.txt\.$/);
    await check("tool.txt", "first", /^Outdated\. This is an old version of tools\/tool\.txt\.$/);
    await check("tool.txt", "other", /^No\. This is not tool\.txt\.$/);
    await check("mine.txt", "mine", /^No host knows this file\.$/);
    await tab.fill("input[name=hash]", "tools/none.txt");
    await tab.keyboard.press("Enter");
    await reads(tab, "#found .answer", /^There/);
    await tab.fill("input[name=hash]", "tools/tool.txt");
    await tab.keyboard.press("Enter");
    const [, link = ""] = (await reads(tab, "#found kbd", /^smalti get '/)).split("'");
    assert.equal((await smalti(["cat", link], { home: work })).stdout, "second");
    const { name } = JSON.parse(await net.must("genesis", "show", "-o", "json"));
    assert.equal(await tab.textContent("#name"), name);
    assert.doesNotMatch(
      (await tab.locator("header, .text, .why").allTextContents()).join(),
      /[0-9a-f]{32}/,
    );
    await tab.goto(`${net.host("w0").http}/.smalti/status.html`);
    assert.equal(
      await tab.evaluate('getComputedStyle(document.querySelector("td.convicted")).color'),
      "rgb(179, 38, 30)",
    );
    await tab.close();
  });

  /** Ways to show a state that nobody certified, and the check of the page that notices each. */
  const forgeries: Readonly<
    Record<string, { change: (json: Record<string, unknown>) => object; bug: Bug }>
  > = {
    "one signature less than a quorum": {
      change: (json) => ({ ...json, checkpoint: withoutSigners(String(json["checkpoint"]), 2) }),
      bug: {
        "core/crypto/checkpoint.js": ["valid.size < expected.quorum", "valid.size < 2"],
        "core/proof/certified.js": [">= network.quorum", ">= 2"],
      },
    },
    "signatures of nobody": {
      change: (json) => ({ ...json, checkpoint: withoutSignatures(String(json["checkpoint"])) }),
      bug: {
        "core/crypto/checkpoint.js": [
          "if (!verifyCosignature(",
          "if (false && !verifyCosignature(",
        ],
      },
    },
    "a state that is not in the log": {
      change: (json) => ({ ...json, proof: (json["proof"] as string[]).slice(1) }),
      bug: { "core/proof/head.js": ["if (!verifyInclusion(", "if (false && !verifyInclusion("] },
    },
  };

  /** Opens the page with a host that lies. Returns what it says of the hosts once it has asked them all. */
  async function saysOfLiar(page: string, change: (json: Record<string, unknown>) => object) {
    const liar = await lyingHost(net.host("r0").http, change);
    const { port } = liar.address() as { port: number };
    const from = encodeURIComponent(`${net.host("r0").http},http://127.0.0.1:${port}`);
    let text = "";
    const haveAllAnswered = async (): Promise<boolean> => {
      ({ text } = await firstLook(`${page}#from=${from}`));
      return (
        text.includes("<img src=x>") &&
        !/did not respond|did not return its current state/.test(text)
      );
    };
    try {
      await until(haveAllAnswered, 60_000, () => `all hosts answer the page (last: ${text})`);
      return text;
    } finally {
      liar.closeAllConnections();
      liar.close();
    }
  }

  test("it takes no state without proof, and shows names as text", async () => {
    const page = `${net.host("r0").http}/.smalti/console.html`;
    const root = (json: Record<string, unknown>): object => ({
      ...json,
      checkpoint: changedRoot(String(json["checkpoint"])),
    });
    for (const change of [root, ...Object.values(forgeries).map((one) => one.change)])
      assert.match(
        await saysOfLiar(page, change),
        /<img src=x> returned a state that failed verification/,
      );
  });

  for (const [name, { change, bug }] of Object.entries(forgeries))
    test(`a page that leaves out a check would take ${name}`, async () => {
      const careless = await pageWith(bug);
      try {
        const { port } = careless.address() as { port: number };
        const said = await saysOfLiar(`http://127.0.0.1:${port}/`, change);
        assert.match(said, /<img src=x>/);
        assert.doesNotMatch(said, /failed verification/);
      } finally {
        careless.closeAllConnections();
        careless.close();
      }
    });

  test("it is accessible, in light and dark, on a phone, and by its keyboard alone", async () => {
    for (const options of [
      { colorScheme: "light", viewport: { width: 1280, height: 900 } },
      { colorScheme: "dark", viewport: { width: 390, height: 800 } },
    ]) {
      const tab = await open(`${net.host("r0").http}/.smalti/console.html`, {
        ...options,
        bypassCSP: true,
      });
      await reads(tab, "#order .answer", /^By votes/);
      assert.deepEqual(await seriousIn(tab), []);
      const width = await tab.evaluate("document.documentElement.scrollWidth");
      assert.ok(Number(width) <= options.viewport.width, "nothing is cut off");
      await tab.close();
    }
  });

  test("it shows two hundred hosts as small tiles", async () => {
    const crowd = await lyingHost(net.host("r0").http, (json) => json, 250);
    const { port } = crowd.address() as { port: number };
    const tab = await open(
      `${net.host("r0").http}/.smalti/console.html#from=http://127.0.0.1:${port}`,
      { viewport: { width: 390, height: 800 }, bypassCSP: true },
    );
    try {
      await reads(tab, "#agree .answer", /^Yes/);
      assert.equal(await tab.locator(".hosts.many .tile").count(), 200, "it asks no more");
      assert.deepEqual(await seriousIn(tab), []);
    } finally {
      await tab.close();
      crowd.closeAllConnections();
      crowd.close();
    }
  });

  test("`smalti console` opens it from the user's own installation", async () => {
    for (const odd of ["http://me:secret@127.0.0.1:1", "nowhere"]) {
      const { code, stderr } = await net.run("console", "--no-open", "--from", odd);
      assert.equal(code, 2, "it ends, and does not wait for a browser");
      assert.doesNotMatch(stderr, /secret/);
    }
    const genesis = join(net.host("w0").host.home, "config", "genesis.json");
    const flags = ["--no-open", "-o", "json", "--genesis", genesis, "--from", net.host("r0").http];
    const command = spawn(process.execPath, [main, "console", ...flags], {
      stdio: ["ignore", "pipe", "inherit"],
    });
    try {
      const [line] = await once(createInterface({ input: command.stdout }), "line");
      const { url } = JSON.parse(String(line)) as { url: string };
      const tab = await open(url);
      await reads(tab, "#agree .answer", /^Yes, although w3 and r1 lied\.$/);
      await reads(tab, "#order .answer", /recounted them/);
      await tab.close();
    } finally {
      await endChild(command, "SIGTERM");
    }
  });

  test("it is small, its policy allows nothing unsafe, and it asks only hosts of the network", async () => {
    const page = await readFile(built);
    assert.ok(brotliCompressSync(page).length <= 78_000);
    const [, policy = ""] =
      /Content-Security-Policy" content="([^"]+)"/.exec(page.toString()) ?? [];
    assert.match(policy, /^default-src 'none'; script-src 'sha256-/);
    assert.doesNotMatch(policy, /unsafe/);
    const hosts = new Set([...net.hosts.values()].map(({ http }) => http));
    const others = [...asked].filter(
      (origin) => !hosts.has(origin) && !/127\.0\.0\.1|null/.test(origin),
    );
    assert.deepEqual(others, []);
  });

  test("as writers die, it says what still works, and `smalti console` says it without them", async () => {
    const tab = await open(`${net.host("r0").http}/.smalti/console.html`);
    await tab.addInitScript(withoutPolling);
    await tab.reload();
    await reads(tab, "#agree .answer", /^Yes/);
    await net.host("w1").end("SIGKILL");
    await reads(tab, "#agree .why", /w1 did not respond to this page/);
    await tab.close();
    await says(/^Yes, but publishing depends on w3\.$/, /w1 did not respond to this page/);
    await net.host("w2").end("SIGKILL");
    await says(/^Yes, but no updates can be published\.$/);
    for (const host of net.hosts.values()) await host.end("SIGKILL");
    const last = await open(`file://${built}#from=${net.host("r0").http}`);
    await reads(last, "#agree .answer", /cannot tell/);
    await last.close();
  });
});

/** What axe finds serious. */
async function seriousIn(tab: Page): Promise<readonly string[]> {
  await tab.addScriptTag({ content: axe.source });
  const { violations } = (await tab.evaluate("axe.run()")) as {
    violations: { id: string; impact: string }[];
  };
  return violations.filter(({ impact }) => /serious|critical/.test(impact)).map(({ id }) => id);
}

/** File → a text in it, and what a careless author wrote instead. */
type Bug = Readonly<Record<string, readonly [find: string, put: string]>>;

/** Serves the page with such bugs. */
async function pageWith(bug: Bug): Promise<Server> {
  const root = fileURLToPath(new URL("../../../..", import.meta.url));
  const { consoleText } = await import(join(root, "scripts", "console.mjs"));
  const left = new Map(Object.entries(bug));
  const plugin: Plugin = {
    name: "bugs",
    setup({ onLoad }) {
      onLoad({ filter: /dist\/src\/core\/.*\.js$/ }, async ({ path }) => {
        const name = path.slice(path.indexOf("/core/") + 1);
        const [find, put] = left.get(name) ?? ["", ""];
        const contents = await readFile(path, "utf8");
        assert.ok(contents.includes(find), `${name} has ${find}`);
        left.delete(name);
        return { contents: find === "" ? contents : contents.replace(find, () => put) };
      });
    },
  };
  const page = await consoleText({ absWorkingDir: root, bundle: true }, [plugin]);
  assert.equal(left.size, 0, "the page has all bugs");
  const server = createServer(({ url }, response) => {
    if (url === "/") response.setHeader("content-type", "text/html; charset=utf-8").end(page);
    else response.writeHead(404).end();
  });
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  return server;
}
