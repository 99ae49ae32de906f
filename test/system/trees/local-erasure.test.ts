// Tier: ci
import assert from "node:assert/strict";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { sha256Text } from "../../../src/core/crypto/index.ts";
import { editConfig } from "../../support/hosts/edit-config.ts";
import { startNet, until } from "../../support/hosts/net.ts";
import { publishFiles } from "../../support/hosts/repute.ts";

const digest = sha256Text("build");

/** A sole writer that has voted for a pending build, and has then erased its file under a local takedown. */
async function erasedBuild(t: TestContext) {
  const net = await startNet({ writers: 1, readers: 0 });
  t.after(() => net.stop());
  const at = (path: string) => join(net.directory, path);
  const newKey = async (name: string): Promise<string> => {
    await net.must("keys", "gen", "publisher", "--out", at(name));
    return JSON.parse(readFileSync(at(name), "utf8")).publicKey;
  };
  await net.must(
    "publisher",
    "grant",
    await newKey("a"),
    "app",
    "--with",
    await newKey("b"),
    "--needs",
    "2",
  );
  writeFileSync(at("f"), "build");
  const build = (key: string) => net.run("publish", at("f"), "app", "--key", at(key));
  assert.match((await build("a")).stderr, /APPROVAL_NEEDED/);
  const writer = net.host("w0");
  const local = (...args: string[]) => net.must(...args, "--home", writer.host.home);
  await local("takedown", "--local", digest, "--reason", "test");
  await local("gc");
  await local("takedown", "lift", "--local", digest);
  return { net, writer, build, at };
}

test("a file that was erased under a local takedown blocks no height after the lift", async (t) => {
  const { net, build } = await erasedBuild(t);
  await build("b");
  await net.agree(2);
});

test("check fails while no writer serves a published height", async (t) => {
  const { net, writer, build, at } = await erasedBuild(t);
  await writer.end();
  rmSync(join(writer.host.home, "config/takedowns"), { recursive: true });
  await writer.start();
  await build("b");
  await until(async () => (await writer.status()).isOverdue === true, 60_000, "it is overdue");
  const { code, stdout } = await net.run("check", "-o", "json", "--state", at("new"));
  assert.notEqual(code, 0);
  assert.match(stdout, /height-unserved/);
});

test("a clock that jumps ahead does not hasten an erasure", async (t) => {
  const net = await startNet({ writers: 1, readers: 0 });
  t.after(() => net.stop());
  const writer = net.host("w0");
  const local = (...args: string[]) =>
    net.must("takedown", ...args, "--local", "--home", writer.host.home);
  await publishFiles(net, "t", { f: "build" });
  await local(digest, "--reason", "mistake");
  await writer.end();
  const clock = join(net.directory, "clock.cjs");
  writeFileSync(clock, "const { now } = Date; Date.now = () => now() + 2 * 86_400_000;");
  await writer.start(["env", `NODE_OPTIONS=--require=${clock}`]);
  await net.agree(1);
  await local("lift", digest);
  assert.equal(await (await fetch(`${writer.http}/t/f`)).text(), "build");
});

test("a host that ignores notices does not count an erased file as lost", async (t) => {
  const net = await startNet({ writers: 1, readers: 1 });
  t.after(() => net.stop());
  const reader = net.host("r0");
  await reader.end();
  await editConfig(reader.host.home, { takedowns: { notices: "ignore" } });
  await publishFiles(net, "t", { f: "build" });
  await net.must("takedown", "t/f", "--reason", "test");
  await reader.start();
  await net.agree(2);
  assert.equal((await net.run("fsck", "--home", reader.host.home)).code, 0);
});
