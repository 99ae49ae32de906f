// Tier: long
import assert from "node:assert/strict";
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { joinerOf } from "../../support/hosts/joiner.ts";
import { startNet, until } from "../../support/hosts/net.ts";
import { publishFiles } from "../../support/hosts/repute.ts";
import { startFileServer } from "../../support/http/static-servers.ts";

test("an export follows a refounding that abandons an epoch and its notices", async (t) => {
  const net = await startNet({ writers: 1, readers: 1 });
  t.after(() => net.stop());
  const at = (path: string) => join(net.directory, path);
  const admin = ["--sign-with", net.testnet.administratorKey];
  const reader = net.host("r0");
  await publishFiles(net, "t", { a: "kept" });
  await net.agree(1);
  await reader.end();
  await net.must("epoch", "end", ...admin);
  await until(async () => (await net.host("w0").status()).epoch === 1, 30_000, "epoch 1");
  await net.must("takedown", "t/a", "--reason", "test");
  const state = ["--state", at("state")];
  await net.must("export", at("www"), ...state);
  await net.host("w0").end();

  await reader.start();
  const { host, request } = await joinerOf(net, "n0", { from: reader.http });
  t.after(() => host.end("SIGKILL"));
  await host.start();
  await net.must("epoch", "refound", request, ...admin, "--out", at("doc"), "--from", reader.http);
  const from = ["--from", host.http];
  await until(async () => (await net.run("ls", ...from)).code === 0, 30_000, "it serves");

  const refused = await net.run("epoch", "accept", ...state, ...from);
  rmSync(/remove (\S+) and run/.exec(refused.stderr)?.[1] ?? assert.fail(refused.stderr));
  await net.must("epoch", "accept", ...state, ...from);
  for (const tree of ["u", "v"]) await net.must("publish", at("www/.smalti/packs"), tree, ...from);
  await net.must("export", at("www"), ...state, ...from);
  assert.equal(readFileSync(at("www/t/a"), "utf8"), "kept");
  assert.match(await net.must("epoch", "accept", ...state, ...from), /nothing to accept/);
  const mirror = await startFileServer("python3", at("www"), net.directory);
  t.after(() => mirror.stop());
  await host.end();
  assert.equal(await net.must("cat", "t/a", "--from", mirror.url), "kept");
});
