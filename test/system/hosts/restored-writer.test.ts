// Tier: ci
import assert from "node:assert/strict";
import { cp, rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { put } from "../../support/clients/ecosystem.ts";
import { startNet } from "../../support/hosts/net.ts";
import { serveStatic } from "../../support/http/download-site.ts";
import { serveFor } from "../../support/http/local-server.ts";

test("check fails if a sole writer has published again after it was restored from an old backup", async (t) => {
  const net = await startNet({ writers: 1, readers: 1 });
  t.after(() => net.stop());
  const [writer, reader] = [net.host("w0"), net.host("r0")];
  const at = (...names: string[]): string => join(net.directory, ...names);
  let runs = 0;
  const asNewUser = (): string[] => ["--state", at(`state-${runs++}`)];
  const publish = async (text: string): Promise<void> => {
    await put(at("in", text), text);
    await net.must("publish", at("in"), "t", ...asNewUser());
  };
  const copyData = async (from: string, to: string): Promise<void> => {
    await writer.end();
    await rm(at(to), { recursive: true, force: true });
    await cp(at(from), at(to), { recursive: true });
    await writer.start();
  };
  await publish("first");
  await copyData("w0/data", "backup");
  await publish("lost");
  await net.agree(2);
  await net.must("export", at("www"), ...asNewUser());
  const mirror = await serveStatic(at("www"));
  t.after(() => mirror.close());
  const link = `${mirror.url}/t/#smalti=${(await writer.status()).group}`;
  const ofMirror = () => net.run("check", link, ...asNewUser());
  const ofReader = () => net.run("check", "--from", writer.http, reader.http, ...asNewUser());
  assert.deepEqual([(await ofMirror()).code, (await ofReader()).code], [0, 0]);

  // A reader that notices the fork stops, so this one follows a source that is silent.
  await reader.end();
  await copyData("backup", "w0/data");
  assert.match((await ofMirror()).stdout, /proves a later state, of height 2.*\[heights-lost/s);
  await publish("instead");
  const silent = await serveFor(t, (_, response) => void response.writeHead(503).end());
  await reader.start(["env", `SMALTI_SYNC_FROM=["${silent}"]`]);
  // Now the writer's log is the longer one.
  for (const text of ["a", "b", "c"]) await publish(text);
  for (const { code, stdout, stderr } of [await ofMirror(), await ofReader()]) {
    assert.match(stdout, /prove different histories.*\[history-forked/s, stderr);
    assert.equal(code, 7);
  }
});

test("the end of an epoch, which changes the state within a height, is no fork", async (t) => {
  const net = await startNet({ writers: 1, readers: 1 });
  t.after(() => net.stop());
  const at = (...names: string[]): string => join(net.directory, ...names);
  await put(at("in/file"), "text");
  await net.must("publish", at("in"), "t");
  await net.must("epoch", "end");
  await net.must("export", at("www"));
  const mirror = await serveStatic(at("www"));
  t.after(() => mirror.close());
  const urls = [mirror.url, ...[...net.hosts.values()].map(({ http }) => http)];
  const { stdout } = await net.run("check", "--from", ...urls);
  assert.match(stdout, /^static mirror/m);
  assert.doesNotMatch(stdout, /history-forked/);
});
