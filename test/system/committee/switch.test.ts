// Tier: ci
import assert from "node:assert/strict";
import { mkdtemp, readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { createKeyFile } from "../../../src/io/files/index.ts";
import { publishFile, untilProtocol } from "../../support/consensus/protocol.ts";
import { noEvidence } from "../../support/consensus/signed-blocks.ts";
import { checkHistory, Load } from "../../support/hosts/load.ts";
import { type Net, smalti, startNet } from "../../support/hosts/net.ts";
import { tier } from "../../support/scope.ts";
import { seedOf } from "../../support/seed.ts";

async function algorithmOf(net: Net): Promise<string> {
  const { configuration } = JSON.parse(await net.must("epoch", "show", "-o", "json"));
  return configuration.consensus.algorithm;
}

test("check recommends the switch, which moves a DAG under load to pbft and loses nothing", async (t) => {
  const net = await startNet({ writers: 4, readers: 1, protocol: 5 });
  t.after(() => net.stop());
  await publishFile(net, "before");
  assert.equal(await algorithmOf(net), "dag");
  assert.match((await net.run("check")).stdout, /smalti epoch switch\s+\[algorithm-old/);
  const load = new Load(net, { seed: seedOf("switch"), name: "load" });
  load.start({ clients: 3 });
  const switched = await net.must("epoch", "switch", "-o", "json").finally(() => load.stop());
  assert.equal(JSON.parse(switched).state, "switched");
  await untilProtocol(net, 6);
  assert.equal(await algorithmOf(net), "pbft");
  await publishFile(net, "after");
  await checkHistory(net, [load]);
  assert.equal(await net.must("cat", "files/text"), "after");
  assert.doesNotMatch((await net.run("check")).stdout, /algorithm-old/);
  assert.match(await net.must("epoch", "switch"), /already runs pbft/);
  await noEvidence(net);

  assert.match(await net.must("epoch", "show"), /can make 1000000 changes/);
  assert.match((await net.run("epoch", "budget", "99999")).stderr, /100000 to 1000000 changes/);
  await net.must("epoch", "budget", "100000");
  await net.must("epoch", "end");
  assert.match(await net.must("epoch", "show"), /can make 100000 changes/);
});

test(
  "the switch takes effect once each of three administrators has run it",
  tier("long"),
  async (t) => {
    const net = await startNet({ writers: 4, readers: 0, protocol: 5 });
    t.after(() => net.stop());
    const others = [join(net.directory, "second.json"), join(net.directory, "third.json")];
    const files = [net.testnet.administratorKey, ...others];
    for (const file of others) await createKeyFile(file, "administrator");
    const keys = await Promise.all(
      files.map(async (file) => JSON.parse(await readFile(file, "utf8")).publicKey),
    );
    await net.must(
      "epoch",
      "administrators",
      "--administrator",
      ...keys,
      "--threshold",
      "3",
      "--sign-with",
      ...files,
    );
    await net.must("epoch", "end");
    const cwd = await mkdtemp(join(net.directory, "work-"));
    for (const [i, key] of files.entries()) {
      assert.equal(await algorithmOf(net), "dag");
      const proposal = (await readdir(cwd)).flatMap((file) => ["--proposal", file]);
      const args = ["epoch", "switch", "--key", key, ...proposal, "-o", "json"];
      const { stdout, stderr } = await smalti(args, { home: net.directory, cwd });
      assert.equal(JSON.parse(stdout || "{}").state, i < 2 ? "waits" : "switched", stderr);
    }
    await untilProtocol(net, 6);
    assert.equal(await algorithmOf(net), "pbft");
  },
);
