// Tier: ci
import assert from "node:assert/strict";
import { cp, rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { publishFile } from "../../support/consensus/protocol.ts";
import { smalti, startNet } from "../../support/hosts/net.ts";

test("the logs of two writers that disagree convict the two that signed for both", async (t) => {
  const net = await startNet({ writers: 4, readers: 0 });
  t.after(() => net.stop());
  const [w0, w1, w2, w3] = net.writers;
  assert.ok(w0 && w1 && w2 && w3);
  const run = (...args: string[]) => smalti(args, { home: net.directory, cwd: net.directory });
  const audit = () => run("evidence", "fork", w2.host.home, w3.host.home, "-o", "json");
  await publishFile(net, "common");
  await net.agree(1);
  assert.match((await audit()).stderr, /NO_FORK/);
  await Promise.all(net.writers.map((writer) => writer.end()));
  // w0 and w1 decide one update with w2, forget it, and decide another one with w3.
  for (const { host } of [w0, w1]) await cp(host.home, `${host.home}-copy`, { recursive: true });
  for (const honest of [w2, w3]) {
    const side = [w0, w1, honest];
    await Promise.all(side.map((writer) => writer.start()));
    await publishFile(net, `with ${honest.host.name}`);
    await Promise.all(side.map((writer) => writer.end()));
    for (const { host } of [w0, w1]) {
      await rm(host.home, { recursive: true });
      await cp(`${host.home}-copy`, host.home, { recursive: true });
    }
  }
  const { code, stdout, stderr } = await audit();
  assert.equal(code, 0, stdout + stderr);
  const { proofs } = JSON.parse(stdout) as { proofs: { file: string; detail: string }[] };
  assert.deepEqual(proofs.map(({ detail }) => detail.split(" ")[0]).sort(), ["w0", "w1"]);
  for (const { file, detail } of proofs)
    assert.match(
      (await run("evidence", "verify", join(net.directory, file))).stdout,
      new RegExp(`proven: ${detail}`),
    );
});
