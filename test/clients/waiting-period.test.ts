// Tier: long
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { aptBelow } from "../support/clients/apt.ts";
import { type Got, must, put } from "../support/clients/ecosystem.ts";
import { ecosystems } from "../support/clients/ecosystems.ts";
import { assertShown, Page } from "../support/clients/page.ts";
import { editConfig } from "../support/hosts/edit-config.ts";
import { exportArguments, follow, publishDirectory } from "../support/hosts/exporting.ts";
import { LightProcess } from "../support/hosts/light.ts";
import { type Net, startNet, until } from "../support/hosts/net.ts";
import { failureOf, newUser, outputOf } from "../support/hosts/shell.ts";
import { tier } from "../support/scope.ts";
import { needTools, runTool } from "../support/tools.ts";

const dayMs = 86_400_000;
const trees = { npm: "npm", pip: "pypi", apt: "debian" } as const;
const tarball = "npm/@demo/thing/-/thing-2.0.0.tgz";

describe("a waiting period", () => {
  const page = new Page("docs/guides/waiting-period.md");
  const [use, takeDown, expedite, exportView] = [
    page.next(),
    page.next(),
    page.next(),
    page.next(),
  ];
  let net: Net;
  let light: LightProcess;
  let host = "";
  const at = (path: string): string => join(net.directory, path);

  /** Restarts the host and the proxy. They, and all later commands, have a clock that is some days ahead. */
  async function goToDay(day: number): Promise<void> {
    await light?.end();
    await net.host("w0").end();
    await put(at("clock.cjs"), `const { now } = Date; Date.now = () => now() + ${day * dayMs};`);
    process.env["NODE_OPTIONS"] = `--require ${at("clock.cjs")}`;
    await net.host("w0").start();
    await until(
      async () => (await net.run("ls", "--max-age", "1h")).code === 0,
      90_000,
      "the lease is renewed",
    );
    light = await LightProcess.start(net, [host]);
  }

  async function release(generation: 1 | 2): Promise<void> {
    await Promise.all(
      Object.entries(trees).map(async ([name, tree]) => {
        await ecosystems.get(name)?.make(at(name), generation);
        await publishDirectory(net, at(name), tree);
      }),
    );
  }

  async function install(name: keyof typeof trees, url: string): Promise<Got | undefined> {
    return ecosystems.get(name)?.fetch(`${url}/@-7d/${trees[name]}`, await mkdtemp(at("into-")));
  }

  async function type(...commands: readonly string[]): Promise<string> {
    const { NODE_OPTIONS } = process.env;
    const offline = {
      npm_config_audit: "false",
      npm_config_update_notifier: "false",
      PIP_DISABLE_PIP_VERSION_CHECK: "1",
    };
    const shell = await newUser(net, {
      ...offline,
      NODE_OPTIONS,
      URL: host,
      SMALTI_HOME: net.directory,
    });
    return outputOf(shell(commands.join("\n")));
  }

  async function expectStatus(path: string, status: number): Promise<void> {
    for (const url of [host, light.url]) {
      const head = (): Promise<Response> => fetch(`${url}/${path}`, { method: "HEAD" });
      await until(
        async () => (await head()).status === status,
        10_000,
        `${url}/${path} is ${status}`,
      );
      assert.match((await head()).headers.get("cache-control") ?? "", /^no-(cache|store)$/);
    }
  }

  before(async () => {
    needTools("npm", "pip", "python3", "apt-ftparchive", "gpg", "dpkg-deb");
    page.assertDone();
    net = await startNet({ writers: 1, readers: 0 });
    host = net.host("w0").http;
    await editConfig(net.host("w0").host.home, {
      retain: { heights: "1", waiting_period: "7d" },
      http: { immutable: ["*.deb"] },
    });
    await release(1);
    await goToDay(29);
    await rm(at("apt/pool/main/demo_1.0_all.deb"));
    await release(2);
    await net.must("cp", "pypi", "young");
    await goToDay(30);
    await net.must("gc", "--home", net.host("w0").host.home);
  });
  after(async () => {
    await light?.end();
    await net?.stop();
  });

  test("last month's version installs, even if upstream has deleted it", async () => {
    const output = await type(
      "echo {} > package.json",
      ...use,
      "cat package-lock.json",
      "ls . debian/pool/main",
    );
    assert.ok(output.includes(`${host}/@-7d/npm/@demo/thing/-/thing-1.0.0.tgz`), output);
    assert.match(output, /demo-1\.0-py3.*demo_1\.0_all/s);
    assert.equal(await install("apt", light.url), "old");
    await expectStatus(`@-7d/${tarball}`, 404);
    await expectStatus("@-7d/", 200);
    await expectStatus("@-7d/debian/pool/", 200);
  });

  test("a young tree and a wrong period are refused", async () => {
    for (const path of ["@-7d/young/", "@-99999d/npm/", "@-7/npm/"]) await expectStatus(path, 404);
    assert.match((await net.run("ls", `${host}/@-7d/young`)).stderr, /waiting period began/);
    await failureOf(net.run("ls", "@-7w/npm"), 2, /not a waiting period/);
    await failureOf(net.run("ls", "@-7d/npm", "--height", "1"), 2, /remove one/);
  });

  test("an urgent fix passes in its tree only, and the previous index keeps its packages", async () => {
    const index = `${light.url}/@-7d/debian/dists/stable/InRelease`;
    await fetch(index.replace("/@-7d", ""));
    const since = (await fetch(index)).headers.get("last-modified") ?? "";
    assertShown(expedite, await type(...expedite));
    await expectStatus("@-7d/debian/pool/main/demo_2.0_all.deb", 200);
    await expectStatus("@-7d/debian/pool/main/demo_1.0_all.deb", 200);
    await expectStatus(`@-7d/${tarball}`, 404);
    assert.ok(
      Date.parse((await fetch(index)).headers.get("last-modified") ?? "") > Date.parse(since),
    );
  });

  test("an export has each tree at its own height, and no proofs", async () => {
    const files = await type(...exportView, "find www");
    assert.match(files, /demo_2\.0/);
    assert.match(files, /thing-1\.0/);
    assert.doesNotMatch(files, /thing-2\.0|[._]smalti(?!-export)/);
    await put(at("ordinary/.smalti/head"), "{}");
    await failureOf(net.run(...exportArguments(net, at("ordinary"), "@-7d")), 2, /proofs/);
    await net.must(...exportArguments(net, at("www"), `${host}/@-7d/`));
    assert.deepEqual(
      ["npm", "young", tarball].map((path) => existsSync(at(`www/${path}`))),
      [true, false, false],
    );
  });

  test("after the period, the new version is offered", async () => {
    await goToDay(36.1);
    const got = await Promise.all([
      install("npm", light.url),
      install("pip", light.url),
      install("apt", host),
    ]);
    assert.deepEqual(got, ["new", "new", "new"]);
    await net.must(...exportArguments(net, at("www"), "@-7d"));
    assert.ok(existsSync(at(`www/${tarball}`)) && existsSync(at("www/young")));
  });

  test("a takedown does not wait", async () => {
    await type(...takeDown);
    await expectStatus(`@-7d/${tarball}`, 451);
    assert.match((await net.run("cat", `@-7d/${tarball}`)).stderr, /malware/);
    await net.must(...exportArguments(net, at("www"), "@-7d"));
    assert.ok(!existsSync(at(`www/${tarball}`)));
  });

  test("the view advances in an idle network", async (t) => {
    const follower = follow(net, at("followed"), "@-2s/pypi");
    t.after(follower.kill);
    await put(at("pip/simple/demo/index.html"), "third");
    const height = await publishDirectory(net, at("pip"), "pypi");
    for (const url of [host, light.url])
      await until(
        async () => (await (await fetch(`${url}/@-2s/pypi/simple/demo/`)).text()) === "third",
        10_000,
        url,
      );
    await follower.reach(height);
    assert.equal(await readFile(at("followed/pypi/simple/demo/index.html"), "utf8"), "third");
  });

  test("apt accepts an expired index with the guide's option", tier("long"), async () => {
    const ago = (days: number): string => new Date(Date.now() - days * dayMs).toUTCString();
    await put(at("expired/Packages"), "");
    const hashes = (await must("apt-ftparchive", ["release", at("expired")])).replace(
      /^Date.*\n/m,
      "",
    );
    await put(at("expired/Release"), `Date: ${ago(8)}\nValid-Until: ${ago(1)}\n${hashes}`);
    const home = ["--homedir", at("gnupg")];
    await must("gpg", [
      ...home,
      "--clearsign",
      "-o",
      at("expired/InRelease"),
      at("expired/Release"),
    ]);
    await must("gpgconf", [...home, "--kill", "all"]);
    await publishDirectory(net, at("expired"), "expired");
    await net.must("expedite", "expired");
    const update = async (option: string) =>
      runTool("apt-get", [
        ...(await aptBelow(
          at("expiry"),
          `deb [check-date=yes check-valid-until=yes signed-by=${at("apt/key.gpg")} ${option}] ${host}/@-7d/expired ./`,
        )),
        "update",
      ]);
    await failureOf(update(""), 100, /is expired/);
    await outputOf(update(`${page.find(/\[([\w-]+)=SECONDS/)[1]}=${14 * 86_400}`));
  });

  test("a period beyond retention is refused as a whole", tier("long"), async () => {
    await goToDay(40);
    await net.must("cp", "pypi", "later");
    await net.must("gc", "--home", net.host("w0").host.home);
    assert.equal((await fetch(`${host}/@-20d/debian/key.gpg`)).status, 410);
    await expectStatus("@-7d/debian/pool/main/demo_1.0_all.deb", 404);
  });
});
