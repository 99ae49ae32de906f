// Tier: ci
import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { publishFiles, startTuned } from "../../support/hosts/repute.ts";
import { serveStatic } from "../../support/http/download-site.ts";
import { passOn, serveFor } from "../../support/http/local-server.ts";

test("whichever route fails, a command prints the right result or fails", async (t) => {
  const net = await startTuned({ writers: 1, readers: 0 }, () => "");
  t.after(() => net.stop());
  await publishFiles(net, "a", { kept: "1", removed: "2" });
  await net.agree(await publishFiles(net, "b", { other: "3" }));
  const local = join(net.directory, "local");
  await mkdir(local);
  await writeFile(join(local, "kept"), "1");
  const routes = new Set<string>();
  let failing: string | undefined;
  const proxy = await serveFor(t, (request, response) => {
    const route = (request.url ?? "").split(/[/?]/, 4).join("/");
    routes.add(route);
    if (route === failing) response.writeHead(502).end();
    else passOn(request, response, net.host("w0").http);
  });
  const commands = [
    ["publish", local, "a", "--delete", "--dry-run"],
    ["rm", "a/removed", "--dry-run"],
    ["cp", "b", "a", "--delete", "--dry-run"],
    ["ls", "a"],
    ["cat", "a/kept"],
  ];
  for (const command of commands) {
    failing = undefined;
    routes.clear();
    const expected = await net.must(...command, "--from", proxy);
    assert.ok(routes.size > 0);
    for (failing of [...routes]) {
      const printed = await net.must(...command, "--from", proxy).catch(() => undefined);
      if (printed !== undefined)
        assert.equal(printed, expected, `${command[0]} without ${failing}`);
    }
  }
});

test("a publish outlasts the moment between two epochs, in which all writers refuse it", async (t) => {
  const net = await startTuned({ writers: 1, readers: 0 }, () => "");
  t.after(() => net.stop());
  const local = join(net.directory, "local");
  await mkdir(local);
  await writeFile(join(local, "new"), "1");
  let refusals = 0;
  const proxy = await serveFor(t, (request, response) => {
    if (request.method === "GET" || !request.url?.includes("/uploads") || refusals === 2)
      return passOn(request, response, net.host("w0").http);
    refusals++;
    response.writeHead(503).end(JSON.stringify({ code: "STOPPED", error: "the host is stopping" }));
  });
  await net.must("publish", local, "a", "--from", proxy);
  assert.deepEqual([refusals, await net.must("cat", "a/new")], [2, "1"]);
});

test("a quick mirror that is behind does not hide a distant host from a client that knows more", async (t) => {
  const net = await startTuned({ writers: 1, readers: 0 }, () => "");
  t.after(() => net.stop());
  await publishFiles(net, "a", { file: "old" });
  await net.must("export", join(net.directory, "www"));
  await publishFiles(net, "a", { file: "newer" });
  const cat = ["cat", "a/file", "--state", join(net.directory, "state")];
  await net.must(...cat);
  const near = await serveStatic(join(net.directory, "www"));
  t.after(() => near.close());
  const far = await serveFor(t, async (request, response) => {
    await sleep(500);
    passOn(request, response, net.host("w0").http);
  });
  assert.equal(await net.must(...cat, "--from", near.url, far), "newer");
});
