// Tier: ci
import assert from "node:assert/strict";
import {
  cpSync,
  existsSync,
  readdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { describe, test } from "node:test";
import { internalsOf } from "../../../src/app/client/verify/index.ts";
import { sha256Text } from "../../../src/core/crypto/index.ts";
import { exportWebRoot } from "../../../src/index.ts";
import { follow } from "../../support/hosts/exporting.ts";
import { until } from "../../support/hosts/net.ts";
import { readTexts, useSoleWriter, writeTexts } from "../../support/hosts/sole-writer.ts";
import { HostileServer } from "../../support/http/hostile-server.ts";

describe("an export after accidents", () => {
  const { at, net, open, publish } = useSoleWriter();
  const run = (tree: string, options: Partial<Parameters<typeof exportWebRoot>[0]> = {}) =>
    exportWebRoot({
      ...open(),
      trees: [tree],
      directory: at(`www-${tree}`),
      stateDirectory: at(`state-${tree}`),
      ...options,
    });
  const filesOf = (tree: string) => readTexts(at(`www-${tree}`, tree));

  test("damaged, lost or outdated records change only the speed", async () => {
    const many = Object.fromEntries(Array.from({ length: 200 }, (_, i) => [i, `${i}`]));
    await publish("records", many);
    await run("records");
    await publish("records", { a: "1" });
    await run("records");
    const [id = ""] = readdirSync(at("state-records/exports"));
    const ledger = at("state-records/exports", id, "ledger.v1/data.mdb");
    for (const damage of [
      (bytes: Buffer) => bytes.fill(0),
      (bytes: Buffer) => bytes.fill(0, 8192),
      (bytes: Buffer) => bytes.subarray(0, 12_288),
      () => "",
    ]) {
      writeFileSync(ledger, damage(readFileSync(ledger)));
      assert.equal((await run("records", { check: "none" })).bytes, 0);
      assert.deepEqual(filesOf("records"), { ...many, a: "1" });
    }
    utimesSync(ledger, 1, 1);
    assert.equal((await run("records")).files, 0, "a sound ledger is kept");
    writeTexts(at("www-records/records/mine"), many);
    await assert.rejects(run("records", { stateDirectory: at("fresh"), maxDelete: 0.1 }), {
      code: "TOO_MANY_DELETIONS",
    });
    rmSync(at("www-records"), { recursive: true });
    await run("records", { check: "none" });
    assert.deepEqual(filesOf("records"), { a: "1" });
  });

  test("the records of a web root are not used for another one in its place", async () => {
    await publish("replaced", { a: "1" });
    await run("replaced");
    rmSync(at("www-replaced"), { recursive: true });
    await run("replaced", { stateDirectory: at("state-other") });
    rmSync(at("www-replaced/replaced/a"));
    await run("replaced", { check: "none" });
    assert.deepEqual(filesOf("replaced"), { a: "1" });
  });

  test("a delayed export knows its directories without its records", async () => {
    await publish("owned", { a: "1" });
    const options = { trees: undefined, periodMs: 1 };
    await run("owned", options);
    writeTexts(at("www-owned/blog"), { a: "mine" });
    await publish("blog", { a: "theirs" });
    await publish("owned", { a: "2" });
    await run("owned", { ...options, stateDirectory: at("fresh") });
    assert.deepEqual(
      [filesOf("owned"), readTexts(at("www-owned/blog"))],
      [{ a: "2" }, { a: "mine" }],
    );
  });

  test("a stale source does not roll a web root back, whatever the state directory", async (t) => {
    await publish("stale", { a: "1" });
    const stale = await HostileServer.open(net().host("w0").http);
    t.after(() => stale.close());
    const head = await (await fetch(`${stale.url}/.smalti/head`)).text();
    stale.trick = ({ url }, response) => url === "/.smalti/head" && Boolean(response.end(head));
    await publish("stale", { a: "2" });
    for (const lost of [".smalti", ".smalti-export"]) {
      await run("stale");
      rmSync(at("www-stale", lost), { recursive: true });
      await assert.rejects(run("stale", { ...open(stale.url), stateDirectory: at("fresh") }), {
        code: "ROLLED_BACK",
      });
      assert.deepEqual(filesOf("stale"), { a: "2" });
    }
  });

  test("a file that no server has holds up only its own tree", async (t) => {
    const large = "lost".repeat(100_000);
    await publish("blocked", { InRelease: "1" });
    await run("blocked");
    await publish("blocked", { InRelease: "2", large });
    await publish("free", { a: "1" });
    const server = await HostileServer.open(net().host("w0").http);
    t.after(() => server.close());
    server.trick = ({ url = "" }, response) =>
      url.includes(sha256Text(large)) && Boolean(response.writeHead(404).end());
    await assert.rejects(run("blocked", { ...open(server.url), trees: ["blocked", "free"] }), {
      name: "NoHonestServerError",
    });
    assert.deepEqual(
      [filesOf("blocked"), readTexts(at("www-blocked/free"))],
      [{ InRelease: "1" }, { a: "1" }],
    );
    const follower = follow(
      net(),
      at("www-blocked"),
      "--tree",
      "blocked",
      "free",
      "--from",
      server.url,
    );
    t.after(follower.kill);
    await follower.reach(await publish("free", { a: "2" }));
    server.trick = () => false;
    await until(() => filesOf("blocked")["InRelease"] === "2", 60_000, "the tree catches up");
  });

  test("an outage is not taken for the erasure of a file whose notice was lifted", async (t) => {
    await publish("outage", { a: "old" });
    await run("outage");
    await publish("outage", { a: "disputed" });
    const notice = await net().must("takedown", "outage/a", "--reason", "test", "-o", "json");
    await net().must("takedown", "lift", `${JSON.parse(notice).number}`, "--reason", "test");
    const server = await HostileServer.open(net().host("w0").http);
    t.after(() => server.close());
    let status = 503;
    server.trick = ({ url = "" }, response) =>
      url.includes("/blob") && Boolean(response.writeHead(status).end());
    await assert.rejects(run("outage", open(server.url)), { code: "NO_SERVER" });
    assert.deepEqual(filesOf("outage"), { a: "old" });
    status = 404;
    assert.equal((await run("outage", open(server.url))).omitted, 1);
  });

  test("records from a backup keep no taken-down file public", async () => {
    await publish("backup", { a: "1" });
    await run("backup");
    cpSync(at("state-backup"), at("saved"), { recursive: true });
    await publish("backup", { a: "1", bad: "later malware" });
    await run("backup");
    await net().must("takedown", "backup/bad", "--reason", "test");
    await run("backup", { stateDirectory: at("saved"), check: "none" });
    assert.deepEqual(filesOf("backup"), { a: "1" });
  });

  test("the records of a run that failed are not trusted", async () => {
    await publish("unsealed", { a: "1", b: "2" });
    await assert.rejects(run("unsealed", { hook: "false" }), { code: "HOOK_FAILED" });
    rmSync(at("www-unsealed/unsealed/a"));
    await run("unsealed", { check: "none" });
    assert.deepEqual(filesOf("unsealed"), { a: "1", b: "2" });
  });

  test("a clock that is ahead ends no grace period, and a right one does", async () => {
    await publish("clock", { a: "1" });
    writeTexts(at("www-clock/clock"), { mine: "mine" });
    await run("clock");
    const { client } = open();
    internalsOf(client).heads.nowMs = async () => Date.now() + 4 * 86_400_000;
    assert.equal((await run("clock", { client })).deleted, 0);
    assert.equal((await run("clock", { keepDeletedMs: 1 })).deleted, 1);
  });

  test("the hook runs after a takedown, even if the run that applied it failed", async () => {
    await publish("hooked", { bad: "hooked malware", good: "fine" });
    const options = { periodMs: 1, hook: `ls "$SMALTI_EXPORT_DIR/hooked" > ${at("seen")}` };
    await run("hooked", options);
    await net().must("takedown", "hooked/bad", "--reason", "test");
    await assert.rejects(run("hooked", { ...options, trees: ["hooked", "absent"] }), {
      code: "NOT_FOUND",
    });
    assert.deepEqual(filesOf("hooked"), { good: "fine" });
    await run("hooked", options);
    assert.equal(readFileSync(at("seen"), "utf8"), "good\n");
  });

  test("a follower stops once its lock is gone", async () => {
    await publish("unlocked", { a: "1" });
    const onUpdate = () => rmSync(at("www-unlocked/.smalti-export/lock"));
    const options = { follow: true, onUpdate, signal: AbortSignal.timeout(60_000) };
    await assert.rejects(run("unlocked", options), { code: "DESTINATION_BUSY" });
  });

  test("a hook ends with its export", async (t) => {
    await publish("killed", { a: "1" });
    const hook = `(trap 'touch ${at("ended")}; exit' TERM; sleep 60 & touch ${at("started")}; wait) > /dev/null 2>&1`;
    const follower = follow(net(), at("www-killed"), "--tree", "killed", "--hook", hook);
    t.after(follower.kill);
    await until(() => existsSync(at("started")), 60_000, "the hook runs");
    await follower.kill();
    await until(() => existsSync(at("ended")), 30_000, "the hook has ended");
  });
});
