// Tier: ci
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import {
  appendFileSync,
  closeSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { freePorts } from "../../../src/app/host/setup/index.ts";
import { endChild, endsWithUs } from "../../support/children.ts";
import { main } from "../../support/cli.ts";
import { put } from "../../support/clients/ecosystem.ts";
import { type Ran, smalti, until } from "../../support/hosts/net.ts";
import { anyPorts, Serving } from "../../support/hosts/serving.ts";

describe("smalti serve", () => {
  const work = mkdtempSync(join(tmpdir(), "smalti-serve-"));
  const home = join(work, ".smalti");
  const local = (path: string): string => join(work, "site", path);
  const run = (...args: string[]): Promise<Ran> =>
    smalti(args, { home, cwd: work, killAfterMs: 60_000 });
  let serving: Serving;
  let link: string;

  async function start(...flags: readonly string[]): Promise<void> {
    serving = new Serving(work, ["site", "--exclude", "*.tmp", ...flags]);
    link = await serving.link();
  }

  /** The content of a file, or the HTTP status. */
  async function served(path: string): Promise<string | number> {
    const response = await fetch(new URL(path, link));
    return response.ok ? response.text() : response.status;
  }

  const untilServed = (path: string, expected: string | number): Promise<void> =>
    until(
      async () => (await served(path)) === expected,
      30_000,
      () => `${path} is ${expected}: ${serving.output}`,
    );

  before(async () => {
    for (const path of ["a", "old", "x.tmp", ".git/HEAD", "d/f"]) await put(local(path), path);
    await put(local(".smaltiignore"), "*.bak\n");
  });
  after(async () => {
    await serving?.stop();
    rmSync(work, { recursive: true, force: true });
  });

  test("bad arguments create nothing", async () => {
    for (const [args, message] of [
      [["missing"], /missing/],
      [["."], /holds private keys, and is inside/],
      [["site", "a b"], /not a valid tree name/],
      [["site", "--name", ""], /--name takes/],
      [["site", ...anyPorts, "--external", "ftp://x"], /--external takes a URL/],
    ] as const) {
      const { code, stderr } = await run("serve", ...args);
      assert.notEqual(code, 0);
      assert.match(stderr, message);
      assert.ok(!existsSync(home), stderr);
    }
  });

  test("a run completes an interrupted founding, and its link is enough to download", async () => {
    await put(join(home, "data"), "stops the founding after the keys");
    assert.notEqual((await run("serve", "site", ...anyPorts)).code, 0);
    assert.ok(existsSync(join(home, "config/keys/node.json")));
    rmSync(join(home, "data"));
    await start(...anyPorts);
    await serving.printed(/one writer does not protect against.*only this machine can connect/s);
    const { stderr } = await smalti(["get", link, "copy"], { home: join(work, "none"), cwd: work });
    assert.ok(existsSync(join(work, "copy/d/f")), stderr);
    assert.deepEqual([await served("x.tmp"), await served(".git/HEAD")], [404, 404]);
  });

  test("it refuses a running home, a used port, and a client's home", async () => {
    assert.match((await run("serve", "site")).stderr, /already running/);
    const other = ["serve", "site", "--home", "other", ...anyPorts];
    assert.match((await run(...other, "--listen", new URL(link).host)).stderr, /LISTEN_FAILED/);
    cpSync(join(home, "config/genesis.json"), join(work, "other/config/genesis.json"));
    assert.match((await run(...other)).stderr, /belongs to an existing network/);
  });

  test("a later run continues the network, and publishes what changed", async () => {
    const first = link;
    assert.equal(await serving.stop(), 0);
    rmSync(local("old"));
    await start("--watch");
    assert.equal(link, first);
    assert.match(serving.output, /height 2: 0 added, 0 changed, 1 deleted/);
  });

  test("--watch publishes changes, and obeys the filters", async () => {
    const hidden = ["n/y.tmp", "n/y.bak", "n/.git/HEAD"];
    for (const path of [...hidden, "n/f", "a"]) await put(local(path), "new");
    renameSync(local("d"), local("e"));
    await untilServed("e/f", "d/f");
    assert.deepEqual([await served("a"), await served("n/f")], ["new", "new"]);
    for (const path of [...hidden, "d/f"]) assert.equal(await served(path), 404, path);
  });

  test("--watch keeps serving after a refused update, and loses no change", async () => {
    cpSync(join(home, "config/keys/publisher.json"), local("key.json"));
    await put(local("a"), "newer");
    await serving.printed(/KEY_UNSAFE.*still serving/s);
    await serving.stop();
    assert.equal((await run("serve", "site")).code, 2, "without --watch, it is an error");
    await start("--watch");
    assert.deepEqual([await served("a"), await served("key.json")], ["new", 404]);
    rmSync(local("key.json"));
    await untilServed("a", "newer");
  });

  test("--watch waits for a file that is open for writing, and leaves out temporary ones", async () => {
    const upload = openSync(local("upload"), "w");
    appendFileSync(upload, "half");
    await put(local(".copy.Xy12Ab"), "");
    await serving.printed(/"upload" is open for writing/);
    assert.equal(await served("upload"), 404);
    appendFileSync(upload, ", whole");
    closeSync(upload);
    await untilServed("upload", "half, whole");
    assert.doesNotMatch(
      serving.output.slice(serving.output.indexOf('"upload" is open')),
      /1 changed|smalti: /s,
      "only the whole file is sent",
    );
    assert.equal(await served(".copy.Xy12Ab"), 404);
    rmSync(local(".copy.Xy12Ab"));
  });

  test("--watch waits for an ignore file that is being written, although it is not published", async () => {
    mkdirSync(local("d"), { recursive: true });
    const rules = openSync(local("d/.smaltiignore"), "w");
    appendFileSync(rules, ".smaltiignore\n");
    await put(local("d/private"), "private");
    await put(local("d/public"), "public");
    await serving.printed(/"d\/.smaltiignore" is open for writing/);
    appendFileSync(rules, "private\n");
    closeSync(rules);
    await untilServed("d/public", "public");
    assert.equal(await served("d/private"), 404);
    for (const name of ["private", "public", ".smaltiignore"]) rmSync(local(`d/${name}`));
    await untilServed("d/public", 404);
  });

  test("--watch pauses rather than undo another command's change, also after a restart", async () => {
    assert.equal((await run("rm", "site/upload")).code, 0);
    await put(local("later"), "later");
    await serving.printed(/paused.*"upload"/);
    await serving.stop();
    await start("--watch");
    await serving.printed(/paused/);
    assert.deepEqual([await served("upload"), await served("later")], [404, 404]);
    rmSync(local("upload"));
    await untilServed("later", "later");
  });

  test("an empty mount point does not empty a small tree", async () => {
    renameSync(local(""), join(work, "disk"));
    mkdirSync(local("lost+found"), { recursive: true });
    await serving.printed(/may not be mounted.*still serving/s);
    assert.equal(await served("a"), "newer");
    rmSync(local(""), { recursive: true });
    renameSync(join(work, "disk"), local(""));
  });

  test("check names the command that has ended, and notices if start has replaced it", async (t) => {
    await serving.stop();
    const command = `cd ${work} && smalti serve site --exclude '*.tmp' --watch --home ${home}`;
    const ended = (await run("check")).stdout;
    assert.ok(ended.includes(`start its service, or run: ${command}`), ended);
    const host = endsWithUs(
      spawn(process.execPath, [main, "start", "--home", home], { stdio: "ignore" }),
    );
    t.after(() => endChild(host, "SIGTERM"));
    const isReported = async () =>
      /degraded.*runs without the --watch/s.test((await run("check")).stdout);
    await until(isReported, 60_000, "check reports it");
    writeFileSync(join(home, "stopped-watch.txt"), "");
    assert.ok(await isReported(), "also if a full disk has left the record empty");
    rmSync(join(home, "stopped-watch.txt"));
    assert.equal(await isReported(), false);
  });

  test("check prints no command that would publish more without its input", async () => {
    await start("--watch", "--exclude-from", "/dev/null");
    await serving.stop();
    assert.match((await run("check")).stdout, /run: the same serve command as before/);
  });

  test("a new address is saved, and announced to the network", async () => {
    await serving.stop();
    const config = join(home, "config/config.toml");
    appendFileSync(config, "\n# a comment\n");
    const [{ hash }, [port]] = [new URL(link), await freePorts(1)];
    const url = `http://localhost:${port}`;
    rmSync(local("a"));
    await start("--listen", `127.0.0.1:${port}`, "--external", url, "--no-delete");
    assert.equal(link, `${url}/site/${hash}`);
    assert.equal(await served("a"), "newer");
    assert.match(readFileSync(config, "utf8"), new RegExp(`:${port}".*# a comment`, "s"));
    await serving.printed(/link address \S+ is loopback/);
    const { stdout, stderr } = await run("member", "ls", "--state", ".local/state/smalti");
    assert.ok(stdout.includes(url), stdout + stderr);
  });
});
