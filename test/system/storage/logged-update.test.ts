// Tier: ci
import assert from "node:assert/strict";
import { renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { smalti, startNet, until } from "../../support/hosts/net.ts";

test("a collection keeps an update that was logged before a crash, and is not ordered yet", async (t) => {
  const net = await startNet({ writers: 1, readers: 0 });
  t.after(() => net.stop());
  const host = net.host("w0");
  const at = (path: string): string => join(net.directory, path);
  writeFileSync(at("file"), "first");
  await net.must("publish", at("file"), "t");
  await net.must("status", "--wait");
  // The guard is written after the log, and without it the host orders nothing.
  renameSync(at("w0/data/guard"), at("guard"));
  writeFileSync(at("file"), "second");
  const publishing = smalti(["publish", at("file"), "t"], {
    home: net.directory,
    killAfterMs: 15_000,
  });
  assert.notEqual(await host.exited(), 0);
  await publishing;
  await host.start();
  await until(async () => (await net.run("gc", "--home", at("w0"))).code === 0, 30_000, "gc runs");
  await host.end();
  renameSync(at("guard"), at("w0/data/guard"));
  await host.start();
  // Without the change list, execution would wait at that update forever.
  const next = await smalti(["publish", at("file"), "u"], {
    home: net.directory,
    killAfterMs: 60_000,
  });
  assert.equal(next.code, 0, next.stderr);
});
