// Tier: ci
import assert from "node:assert/strict";
import { readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { updateOf } from "../../../src/core/mirror/index.ts";
import { createKeyFile, loadKeyFile } from "../../../src/io/files/index.ts";
import { LightProcess } from "../../support/hosts/light.ts";
import { type HostProcess, type Net, until } from "../../support/hosts/net.ts";
import { publishFiles, startTuned } from "../../support/hosts/repute.ts";
import { freshReader, must } from "../../support/hosts/split.ts";
import { filesContaining } from "../../support/storage/grep.ts";
import { digestOfText } from "../../support/storage/retaining-host.ts";

const marker = "MARKER-7f3a9c";
const small = `${marker} small`;
const large = marker.padEnd(700_000, "large ");
const reason = "leaked <b>token</b>\r\nX-Injected: é";
const byHash = (text: string) => `/.smalti/blob/sha256/${digestOfText(text)}`;

describe("takedowns in running hosts", () => {
  let net: Net;
  let [writer, reviewing, ignoring] = [] as unknown as [HostProcess, HostProcess, HostProcess];
  const inNet = (name: string) => join(net.directory, name);
  const json = async (...args: string[]) => JSON.parse(await net.must(...args, "-o", "json"));
  const takeDown = async (...args: string[]): Promise<number> => {
    const { number } = await json("takedown", ...args, "--reason", reason);
    await net.agree(number);
    return number;
  };
  const statusOf = async ({ http }: { http: string }, path: string, init?: RequestInit) => {
    const response = await fetch(http + path, { redirect: "manual", ...init });
    return response.arrayBuffer().then(() => response.status);
  };
  const untilStatus = (host: { http: string }, path: string, status: number) =>
    until(async () => (await statusOf(host, path)) === status, 30_000, `${path} gives ${status}`);
  const newPublisher = async (name: string) => {
    await createKeyFile(inNet(name), "publisher");
    return (await loadKeyFile(inNet(name))).publicKey;
  };

  before(async () => {
    const modes: Record<string, string> = { w0: "follow", r0: "review", r1: "ignore" };
    net = await startTuned({ writers: 1, readers: 2 }, ({ host }) => {
      const delay = host.name === "r0" ? "erase_after_s = 0\n" : "";
      return `\n[takedowns]\nnotices = "${modes[host.name]}"\n${delay}`;
    });
    [writer, reviewing, ignoring] = [net.host("w0"), net.host("r0"), net.host("r1")];
    await net.agree(
      await publishFiles(net, "a", { small, large, "dir/index.html": small, ok: "ok" }),
    );
    await net.must("get", "a", inNet("earlier"));
  });
  after(() => net.stop());

  test("a dry run, a missing reason and a directory change nothing", async () => {
    assert.match(await net.must("takedown", "a/small", "--reason", "x", "--dry-run"), /would take/);
    assert.match((await net.run("takedown", "a/small")).stderr, /--reason/);
    assert.equal((await net.run("takedown", "a/dir", "--reason", "x")).code, 2);
    assert.deepEqual((await json("takedown", "ls")).notices, []);
  });

  test("every route responds with 451 and a link to the notice", async () => {
    for (let i = 0; i < 3; i++) assert.equal(await statusOf(writer, "/a/small"), 200);
    assert.deepEqual([await takeDown("a/small"), await takeDown(digestOfText(large))], [2, 3]);
    await untilStatus(writer, byHash(large), 451);
    const blob = `/.smalti/v1/blobs/${digestOfText(large)}`;
    const paths = ["/a/small", "/@1/a/large", "/a/dir/", "/a/small?redirect", "/a/large.meta4"];
    const parts = ["chunks", "sums", "cuts", "rest?copies=", "part?bytes=0-9"];
    for (const path of [...paths, byHash(small), ...parts.map((part) => `${blob}/${part}`)])
      assert.equal(await statusOf(writer, path), 451, path);
    for (const headers of [{ range: "bytes=0-5" }, { "if-none-match": "*" }])
      assert.equal(await statusOf(writer, "/a/small", { headers }), 451);
    const bulk = await fetch(`${writer.http}/.smalti/v1/blobs`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ digests: [small, large, "ok"].map(digestOfText), itemBytesMax: 1e6 }),
    });
    assert.equal((await bulk.arrayBuffer()).byteLength, 36 + "ok".length);
    const page = await fetch(`${writer.http}/a/small`, { headers: { accept: "text/html" } });
    assert.doesNotMatch(await page.text(), /<b>token/);
    const [, href] = /^<(.*)>; rel="blocked-by"$/.exec(page.headers.get("link") ?? "") ?? [];
    const { notices } = JSON.parse(await (await fetch(writer.http + href)).text());
    assert.deepEqual([notices[0].number, notices[0].reason], [2, reason]);
  });

  test("get reports withheld files with exit code 10, and deletes earlier copies on request", async () => {
    const fresh = await net.run("get", "a", inNet("fresh"), "--height", "1", "-o", "json");
    const paths = JSON.parse(fresh.stdout).withheld.map(({ path }: { path: string }) => path);
    assert.deepEqual([fresh.code, paths.sort()], [10, ["dir/index.html", "large", "small"]]);
    assert.deepEqual(await readdir(inNet("fresh")), ["ok"]);
    const kept = await net.run("get", "a", inNet("earlier"), "--trust-copy");
    assert.match(kept.stderr, /withheld: small, by notice 2/);
    assert.match(kept.stdout, /kept 3 files that are taken down/);
    assert.equal((await net.run("get", "a", inNet("earlier"), "--delete")).code, 10);
    assert.deepEqual(await filesContaining(inNet("earlier"), marker), []);
    assert.equal((await net.run("get", "a/large", inNet("one"))).code, 10);
    assert.equal((await net.run("cat", "a/small")).code, 10);
    const from = ["--from", writer.http, ignoring.http];
    assert.equal(await net.must("cat", "a/small", "--ignore-takedowns", ...from), small);
  });

  test("light follows the notices, although its mirror ignores them", async (t) => {
    const light = await LightProcess.start(net, [ignoring.http]);
    t.after(() => light.end());
    assert.equal(await statusOf({ http: light.url }, "/@1/a/small"), 451);
    assert.equal(await statusOf({ http: light.url }, "/a/ok"), 200);
  });

  test("a reviewing host follows what its operator accepts, and erases it on its own", async () => {
    assert.equal(await statusOf(reviewing, "/a/small"), 200);
    assert.match(await must(reviewing, "takedown", "ls"), /notice 2, awaits review/);
    await must(reviewing, "takedown", "accept", "2");
    assert.equal(await statusOf(reviewing, byHash(small)), 451);
    assert.equal(await statusOf(reviewing, "/a/large"), 200);
    await reviewing.end("SIGTERM").then(() => reviewing.start());
    // It erases only once it knows that it has caught up.
    await publishFiles(net, "after-start", { ok: "ok" });
    const isErased = async () => (await filesContaining(reviewing.host.home, small)).length === 0;
    await until(isErased, 30_000, "the content is erased");
  });

  test("the content cannot be published in that tree again, until the notice is lifted", async () => {
    await assert.rejects(publishFiles(net, "a", { again: small }), /"again".*TAKEN_DOWN/);
    await writeFile(inNet("again"), small);
    const tomorrow = new Date(Date.now() + 86_400_000).toISOString();
    assert.equal((await net.run("publish", inNet("again"), "a/", "--embargo", tomorrow)).code, 10);
    assert.doesNotMatch(await net.must("ls"), /_takedowns/);
    await takeDown("lift", "a/small");
    await untilStatus(writer, byHash(small), 200);
    await untilStatus(reviewing, "/a/small", 200);
    assert.equal(await net.must("cat", "a/small"), small);
  });

  test("after a collection no byte remains, nothing counts as lost, and a new reader catches up", async (t) => {
    await net.must("rm", "a/small");
    const height = await takeDown("a/small");
    assert.equal(JSON.parse(await must(writer, "gc", "-o", "json")).erased, 2);
    // As left by an upload that reached the file only after its erasure.
    const partial = join(
      writer.host.home,
      "data",
      "blobs",
      "partial",
      `${digestOfText(small)}.late`,
    );
    await writeFile(partial, small);
    assert.equal(JSON.parse(await must(writer, "gc", "-o", "json")).missing, 0);
    await assert.rejects(readFile(partial), { code: "ENOENT" });
    await must(writer, "fsck", "--repair");
    await net.must("audit", writer.http);
    await net.must("check");
    await writeFile(inNet("proof"), await net.must("proof", "make", "a/small", "--height", "1"));
    await net.must("proof", "check", inNet("proof"));
    const fresh = await freshReader(net, "fresh-reader", writer);
    t.after(() => fresh.end("SIGKILL"));
    await fresh.start();
    await until(async () => (await fresh.status()).height === height, 30_000, "it catches up");
    await fresh.end("SIGTERM").then(() => must(fresh, "fsck"));
    assert.deepEqual(await filesContaining(writer.host.home, marker), []);
  });

  test("a publisher removes neither another publisher's copy nor a change list", async () => {
    await net.must("publisher", "grant", await newPublisher("guest"), "mine");
    const guest = ["--key", inNet("guest")];
    await publishFiles(net, "mine", { f: "shared", g: "shared later" });
    await publishFiles(net, "theirs", { f: "shared" });
    await assert.rejects(takeDown("theirs/f", ...guest), /NOT_PERMITTED/);
    assert.match(await net.must("takedown", "mine/f", "--reason", "x", ...guest), /"theirs\/f"/);
    await takeDown("mine/g", ...guest);
    const log = await (await fetch(`${writer.http}/.smalti/v1/heights?tree=theirs`)).text();
    const status = await fetch(
      `${writer.http}/.smalti/v1/updates/${JSON.parse(log).heights[0].update}`,
    );
    const record = Buffer.from(JSON.parse(await status.text()).receipt.record, "base64");
    const changes = updateOf(record)?.changes.digest ?? "";
    await takeDown(changes, ...guest);
    await untilStatus(writer, byHash("shared later"), 451);
    await publishFiles(net, "theirs", { g: "shared later" });
    await must(writer, "gc");
    await net.must("get", "theirs", inNet("theirs"));
    assert.equal(await readFile(inNet("theirs/g"), "utf8"), "shared later");
    assert.equal(await statusOf(writer, `/.smalti/blob/sha256/${changes}`), 200);
    assert.equal(await statusOf(writer, "/mine/f"), 451);
    await takeDown("mine/f", "--key", inNet("keys/administrator.json"));
    assert.equal(await statusOf(writer, "/theirs/f"), 451);
  });

  test("publishers who sign together pass a proposal on", async () => {
    const [first, second] = [await newPublisher("first"), await newPublisher("second")];
    await net.must("publisher", "grant", first, "theirs", "--with", second, "--needs", "2");
    const sign = (target: string, key: string) =>
      takeDown(target, "--key", inNet(key), "--proposal", inNet("proposal"));
    await assert.rejects(sign("theirs/g", "first"), /1 more signature; send/);
    await assert.rejects(sign("theirs/f", "second"), /proposes something else/);
    await sign("theirs/g", "second");
    await untilStatus(writer, byHash("shared later"), 451);
  });

  test("a local takedown needs no key, and clients ask another mirror", async () => {
    await ignoring.end("SIGTERM");
    const output = await must(ignoring, "takedown", "--local", "a/ok", "--reason", "court order");
    assert.match(output, /when it starts/);
    await ignoring.start();
    assert.match(await (await fetch(`${ignoring.http}/a/ok`)).text(), /operator.*court order/);
    assert.equal(await net.must("cat", "a/ok", "--from", ignoring.http, writer.http), "ok");
    assert.equal((await net.run("cat", "a/ok", "--from", ignoring.http)).code, 5);
    assert.match(await must(ignoring, "takedown", "ls"), /on this host alone: "court order"/);
    await must(ignoring, "takedown", "lift", "--local", "a/ok");
    assert.equal(await statusOf(ignoring, "/a/ok"), 200);
  });
});
