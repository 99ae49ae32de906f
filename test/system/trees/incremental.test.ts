// Tier: long
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { dirname, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { crc32 } from "node:zlib";
import { copyName } from "../../../src/app/client/copy/copy-record.ts";
import { withDestination } from "../../../src/app/client/directory/index.ts";
import { scratchName } from "../../../src/app/client/local/index.ts";
import { main } from "../../support/cli.ts";
import { type Net, startNet } from "../../support/hosts/net.ts";
import { passOn, serveFor } from "../../support/http/local-server.ts";
import { newKeyPair } from "../../support/key-pair.ts";

describe("commands whose cost follows the change", () => {
  let net: Net;
  before(async () => {
    net = await startNet({ writers: 1, readers: 0 });
  });
  after(() => net.stop());

  const at = (path: string): string => join(net.directory, path);
  const read = (path: string): string => readFileSync(at(path), "utf8");
  function write(directory: string, paths: readonly string[], text = "1"): void {
    for (const path of paths) {
      mkdirSync(dirname(at(`${directory}/${path}`)), { recursive: true });
      writeFileSync(at(`${directory}/${path}`), `${path} ${text}`);
    }
  }
  const publish = (tree: string, ...flags: string[]) =>
    net.must("publish", at(tree), tree, ...flags);
  function publishListed(tree: string, list: string, ...flags: string[]) {
    writeFileSync(at("list"), list);
    return net.run("publish", at(tree), tree, "--files-from", at("list"), ...flags);
  }
  const get = (tree: string, ...flags: string[]) =>
    net.run("get", tree, at(`${tree}-copy`), ...flags);
  const many = (directory: string, count: number) =>
    Array.from({ length: count }, (_, i) => `${directory}/${i}`);

  test("--files-from changes the listed paths, and no others", async () => {
    write("listed", [
      "same",
      "changed",
      "unlisted",
      "gone",
      "old/a",
      "old/b",
      "file",
      "dir/a",
      "real/a",
      "via/a",
    ]);
    await publish("listed");
    for (const path of ["gone", "old", "file", "dir", "via"])
      rmSync(at(`listed/${path}`), { recursive: true });
    write("listed", ["changed", "unlisted", "#new", "file/below", "dir", "fresh/a"], "2");
    symlinkSync("real", at("listed/via"));
    const list =
      "\uFEFFsame\r\n./changed\r\n\r\n/gone\nold/\n#new\nfile/below\ndir\nvia/a\nfresh\ntypo\nunlisted/x\n";
    assert.match((await publishListed("listed", list)).stderr, /KIND_CHANGED/);
    const { stdout, stderr } = await publishListed(
      "listed",
      list,
      "--delete",
      "--dry-run",
      "-o",
      "json",
    );
    const { added, changed, deleted } = JSON.parse(stdout);
    assert.deepEqual([added, changed], [["#new", "dir", "file/below"], ["changed"]]);
    assert.deepEqual(deleted, ["dir/a", "file", "gone", "old/a", "old/b", "via/a"]);
    assert.match(stderr, /"typo" and 1 more: it is neither.*"fresh": the files in a directory/s);
    const args = [
      main,
      "publish",
      at("listed"),
      "listed",
      "--delete",
      "--files-from",
      "-",
      "--from0",
    ];
    const env = { ...process.env, SMALTI_HOME: net.directory };
    execFileSync(process.execPath, args, {
      input: [...added, ...changed, ...deleted].join("\0"),
      env,
    });
    assert.match(
      await publish("listed", "--delete", "--dry-run"),
      /^A fresh\/a\nA via\nM unlisted\nwould/,
    );
  });

  test("a list may have git's quotes, and under --strict no path that exists nowhere", async () => {
    write("quoted", ["café", "b"]);
    const args = ["publish", at("quoted"), "quoted", "--files-from", at("list"), "--strict"];
    writeFileSync(at("list"), "b \n");
    const { code, stderr } = await net.run(...args);
    assert.match(`${code} ${stderr}`, /^1 skipped "b ".*blanks/);
    writeFileSync(at("list"), '\ufeff"caf\\303\\251"\r\n', "utf16le");
    await net.must(...args);
    assert.equal(await net.must("cat", "quoted/café"), read("quoted/café"));
  });

  test("one run names all private keys", async () => {
    write("secrets", ["a"]);
    const names = ["one.pem", "two.pem"];
    for (const name of names)
      writeFileSync(
        at(`secrets/${name}`),
        newKeyPair().privateKey.export({ format: "pem", type: "pkcs8" }),
      );
    for (const flags of [[], ["--dry-run"]]) {
      const { code, stderr } = await net.run("publish", at("secrets"), "secrets", ...flags);
      assert.deepEqual([code, stderr.match(/\w+\.pem/g)], [2, names]);
    }
  });

  test("a bad list, or one that deletes most of a tree, publishes nothing", async () => {
    write("guarded", [...many("most", 30), ...many("some", 12)]);
    await publish("guarded");
    assert.match((await publishListed("guarded", "a/../../b\n")).stderr, /without "\.\."/);
    assert.match((await publishListed("guarded", "a\0b")).stderr, /add --from0/);
    assert.equal((await net.run("publish", at("guarded"), "guarded", "--from0")).code, 2);
    rmSync(at("guarded"), { recursive: true });
    mkdirSync(at("guarded"));
    assert.match((await publishListed("guarded", "most")).stdout, /nothing to publish.*30 kept/);
    assert.match((await publishListed("guarded", "most", "--delete")).stderr, /30 of 42 files/);
    assert.match((await publishListed("guarded", "some", "--delete")).stdout, /12 deleted/);
  });

  test("get believes sizes and times, unless --checksum is given", async () => {
    write("quick", ["a", "b"]);
    await publish("quick");
    await get("quick");
    write("quick-copy", ["a"], "9");
    assert.match((await get("quick")).stdout, /1 were up to date/);
    // Damage by the disk changes no metadata. The cache is edited to look like that.
    write("quick-copy", ["a"], "9");
    const { mtimeMs, ctimeMs, ino } = statSync(at("quick-copy/a"));
    const index = at(`cache/copies/index-${copyName(at("quick-copy"))}.v1`);
    const part = JSON.parse(readFileSync(index, "utf8").slice(8));
    part[3][0][5] = [mtimeMs, ctimeMs, ino];
    const json = JSON.stringify(part);
    writeFileSync(index, `${crc32(json).toString(16).padStart(8, "0")}${json}\n`);
    utimesSync(index, new Date(), new Date(Date.now() + 60_000));
    assert.match((await get("quick")).stdout, /2 were up to date/);
    assert.match((await get("quick", "--checksum")).stdout, /1 were up to date/);
    assert.equal(read("quick-copy/a"), "a 1");
  });

  test("--trust-copy applies only the changes, and checks all if it cannot know them", async () => {
    write("trusted", ["same", "changed", "gone", "sub/linked/a", "sub/stays", "kind"]);
    await publish("trusted");
    const update = (...flags: string[]) => get("trusted", "--trust-copy", ...flags);
    assert.match((await update()).stderr, /no complete earlier run/);
    for (const path of ["gone", "sub/linked", "kind"])
      rmSync(at(`trusted/${path}`), { recursive: true });
    write("trusted", ["changed", "kind/below"], "2");
    await publish("trusted", "--delete");
    write("trusted-copy", ["same"], "local edit");
    write("outside", ["a"]);
    rmSync(at("trusted-copy/sub/linked"), { recursive: true });
    symlinkSync(at("outside"), at("trusted-copy/sub/linked"));
    assert.match((await update("--delete")).stdout, /verified 2 changed files.*deleted 2 files/s);
    const texts = ["trusted-copy/same", "trusted-copy/kind/below", "outside/a"].map(read);
    assert.deepEqual(texts, ["same local edit", "kind/below 2", "a 1"]);

    rmSync(at("trusted/changed"));
    await publish("trusted", "--delete");
    assert.match((await update()).stdout, /kept 1 files/);
    assert.match((await update("--delete")).stderr, /an earlier run kept files/);
    assert.ok(!existsSync(at("trusted-copy/changed")));

    write("trusted", ["sub/blocked"]);
    await publish("trusted");
    write("trusted-copy", ["sub/blocked/a"]);
    assert.match((await update()).stderr, /UNSAFE_TARGET/);
    assert.match((await update("--delete")).stderr, /no complete earlier run/);
    await net.must("verify", at("trusted-copy"), "trusted");
  });

  test("a list of deletions fails without a server, and one from find DIR is refused", async () => {
    write("based", ["a"]);
    const closed = createServer();
    await once(
      closed.on("connection", (socket) => socket.destroy()).listen(0, "127.0.0.1"),
      "listening",
    );
    const url = `http://127.0.0.1:${(closed.address() as AddressInfo).port}`;
    const { stderr } = await publishListed("based", "gone", "--delete", "--from", url);
    closed.close();
    assert.match(stderr, /no server could provide the newest state/);
    assert.match((await publishListed("based", at("based/a"))).stderr, /includes the directory/);
  });

  test("a deletion is not skipped when only the newest state is unavailable", async (t) => {
    write("headless", ["gone"]);
    await publish("headless");
    rmSync(at("headless/gone"));
    write("headless", ["new"]);
    const gate = await serveFor(t, (request, response) => {
      if (request.url?.includes("/head") === true) response.writeHead(503).end();
      else passOn(request, response, net.host("w0").http);
    });
    const { code, stderr } = await publishListed(
      "headless",
      "gone\nnew",
      "--delete",
      "--from",
      gate,
    );
    assert.equal(code, 5, stderr);
    const walked = await net.run("publish", at("headless"), "headless", "--delete", "--from", gate);
    assert.equal(walked.code, 5, walked.stdout + walked.stderr);
    const endless = await net.run(
      "publish",
      at("headless"),
      "headless",
      "--files-from",
      "/dev/zero",
    );
    assert.match(endless.stderr, /has NUL bytes/);
    assert.match((await publishListed("headless", "a".repeat(2 ** 21))).stderr, /over 1 MiB/);
  });

  test("--trust-copy checks all after a run with another home, and after a restart", async () => {
    write("moved", ["d/a"]);
    const { height } = JSON.parse(await publish("moved", "-o", "json"));
    write("moved", ["d/a"], "2");
    await publish("moved");
    await get("moved");
    await get(
      "moved",
      "--height",
      `${height}`,
      "--home",
      at("other"),
      "--genesis",
      at("genesis.json"),
    );
    assert.equal(read("moved-copy/d/a"), "d/a 1");
    await get("moved", "--trust-copy");
    assert.equal(read("moved-copy/d/a"), "d/a 2");

    // A power cut empties a file that was not synced.
    writeFileSync(at("moved-copy/d/a"), "");
    for (const name of readdirSync(at("cache/copies")).filter((one) => one.startsWith("copy-"))) {
      const record = JSON.parse(read(`cache/copies/${name}`));
      const bootMs = record.bootMs - 60_000;
      writeFileSync(at(`cache/copies/${name}`), JSON.stringify({ ...record, bootMs }));
    }
    await get("moved", "--trust-copy");
    assert.equal(read("moved-copy/d/a"), "d/a 2");
  });

  test("a second download into a directory is refused, and a killed one voids the record", async () => {
    write("shared", ["a"]);
    await publish("shared");
    await get("shared");
    const refused = await withDestination(at("shared-copy"), {}, () => get("shared"));
    assert.match(refused.stderr, /DESTINATION_BUSY/);
    await get("shared");
    mkdirSync(join(at("shared-copy"), scratchName()));
    assert.match((await get("shared", "--trust-copy")).stderr, /checking the whole copy/);
    assert.equal((await get("shared", "--trust-copy")).stderr, "");
  });

  test("a list cannot replace the writers' signature of a file that is only in the tree", async (t) => {
    const signing = await startNet({ writers: 4, readers: 0 });
    t.after(() => signing.stop());
    await signing.must("key", "create", "k");
    await signing.must("key", "sign", "k", "signed/*.iso", "--as", "minisign");
    write("signed", ["a.iso"]);
    await signing.must("publish", at("signed"), "signed");
    write("staged", ["a.iso.minisig"]);
    writeFileSync(at("list"), "a.iso.minisig");
    const stdout = await signing.must(
      "publish",
      at("staged"),
      "signed",
      "--files-from",
      at("list"),
    );
    assert.match(stdout, /nothing to publish/);
  });

  test("verify fails for a difference even if nobody reads its report", async () => {
    write("piped", ["a"]);
    await publish("piped");
    write("piped", ["a"], "2");
    const args = [main, "verify", at("piped"), "piped", "--output", "json"];
    const env = { ...process.env, SMALTI_HOME: net.directory, SMALTI_STATE: at("piped-state") };
    const child = spawn(process.execPath, args, { env, stdio: ["ignore", "pipe", "ignore"] });
    child.stdout.destroy();
    assert.deepEqual(await once(child, "exit"), [3, null]);
  });

  test("get writes no record into the copy", async () => {
    write("housed", ["a"]);
    await publish("housed");
    await get("housed", "--home", at("housed-copy/home"), "--genesis", at("genesis.json"));
    assert.deepEqual(readdirSync(at("housed-copy")), ["a"]);
  });
});
