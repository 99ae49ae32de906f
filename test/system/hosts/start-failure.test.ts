// Tier: ci
import assert from "node:assert/strict";
import { copyFile, mkdtemp, readdir, readlink, rm } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { homeOf } from "../../../src/app/host/config/index.ts";
import { startNode } from "../../../src/app/host/node/index.ts";
import { createTestnet } from "../../../src/app/host/setup/index.ts";
import { HostProcess } from "../../support/hosts/net.ts";
import { onLinux } from "../../support/scope.ts";

test("a host whose admin port is taken exits, and does not run in part", async () => {
  const directory = await mkdtemp(join(tmpdir(), "smalti-start-"));
  const { hosts } = await createTestnet({ directory, writers: 4, readers: 0 });
  const [first] = hosts;
  assert.ok(first !== undefined);
  const taken = createServer();
  await new Promise<void>((done) =>
    taken.listen(Number(new URL(first.admin).port), "127.0.0.1", done),
  );
  const host = new HostProcess(first);
  try {
    host.spawn();
    const code = await Promise.race([host.exited(), sleep(8000, "still running", { ref: false })]);
    assert.equal(typeof code, "number", `${code}: ${host.log.slice(-300)}`);
    assert.notEqual(code, 0);
  } finally {
    await host.end("SIGKILL");
    await new Promise((done) => taken.close(done));
    await rm(directory, { recursive: true, force: true });
  }
});

test("a host that cannot start leaves no file open", onLinux, async (t) => {
  const directory = await mkdtemp(join(tmpdir(), "smalti-start-"));
  t.after(() => rm(directory, { recursive: true, force: true }));
  const { hosts } = await createTestnet({ directory, writers: 4, readers: 0, logLevel: "silent" });
  const [home = "", other = ""] = hosts.map((host) => host.home);
  const stranger = await createTestnet({ directory: join(directory, "x"), writers: 1, readers: 0 });
  for (const [at, name, code] of [
    [home, "node.json", /NOT_IN_GENESIS/],
    [other, "block.json", /KEY_|GENESIS/],
  ] as const) {
    const keys = (of: string): string => join(homeOf(of).keysDirectory, name);
    await copyFile(keys(stranger.hosts[0]?.home ?? ""), keys(at));
    await assert.rejects(startNode(at), { code });
    const all = await readdir("/proc/self/fd");
    const open = await Promise.all(all.map((fd) => readlink(`/proc/self/fd/${fd}`).catch(String)));
    assert.deepEqual(
      open.filter((path) => path.startsWith(directory)),
      [],
      name,
    );
  }
});
