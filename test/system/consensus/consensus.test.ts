// Tier: long
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { noEvidence } from "../../support/consensus/signed-blocks.ts";
import { checkHistory, Load } from "../../support/hosts/load.ts";
import { type Net, startNet, until } from "../../support/hosts/net.ts";
import { isLong } from "../../support/scope.ts";
import { seedOf } from "../../support/seed.ts";

/** Name of the primary in the newest view that a running writer reports. One that has just restarted lags behind. */
async function primaryOf(net: Net): Promise<string> {
  const running = net.writers.filter(({ isRunning }) => isRunning);
  const views = await Promise.all(running.map((one) => one.metric("smalti_consensus_view")));
  return `w${Math.max(...views.map((view) => view ?? 0)) % net.writers.length}`;
}

for (const consensus of isLong ? ["pbft", "collector"] : ["pbft"])
  describe(`${consensus}, with real processes`, () => {
    let net: Net;
    let load: Load;
    before(async () => {
      net = await startNet({ writers: 4, readers: 1, consensus });
      load = new Load(net, { seed: seedOf(consensus), name: consensus });
    });
    after(async () => {
      await load.stop();
      await net.stop();
    });

    const kills = isLong ? 20 : 2;
    test(`killing the primary ${kills} times loses nothing acknowledged`, async (t) => {
      const clients = 4;
      load.start({ clients, publishEveryMs: 1000 });
      const killed = new Set<string>();
      for (let i = 0; i < kills; i++) {
        await sleep(1000);
        const primary = net.host(await primaryOf(net));
        killed.add(primary.host.name);
        await primary.end("SIGKILL");
        const before = load.acked.length;
        const killedMs = Date.now();
        await until(
          // Each client may still get the answer to a message that was ordered before.
          () => load.acked.length > before + 2 * clients,
          20_000,
          "the others order messages without it",
        );
        t.diagnostic(`${primary.host.name}: ${Date.now() - killedMs} ms to the next messages`);
        await primary.start();
      }
      await load.stop();
      assert.ok(killed.size > 1, "another writer became primary");
      await checkHistory(net, [load]);
      await noEvidence(net);
    });
  });

describe("a network that changes its consensus algorithm", () => {
  let net: Net;
  let load: Load;
  before(async () => {
    net = await startNet({ writers: 4, readers: 1 });
    load = new Load(net, { seed: 1, name: "all" });
  });
  after(async () => {
    await load.stop();
    await net.stop();
  });

  test("a change from dag to pbft, to collector, and back keeps one log", async () => {
    const by = ["--sign-with", net.testnet.administratorKey];
    load.start({ clients: 2, publishEveryMs: 700 });
    for (const [i, consensus] of ["pbft", "collector", "dag"].entries()) {
      const rule = ["--writers", "4", "--faults", "1", "--consensus", consensus];
      await net.must("epoch", "rule", ...rule, ...by);
      await net.must("epoch", "end", ...by);
      const hosts = [...net.hosts.values()];
      await until(
        async () =>
          (await Promise.all(hosts.map((one) => one.tryStatus()))).every((s) => s?.epoch === i + 1),
        60_000,
        `all run ${consensus}`,
      );
      await sleep(1000);
    }
    await load.stop();
    assert.ok(load.acked.length > 20 && load.published.length > 0);
    await checkHistory(net, [load]);
    assert.match(await net.must("epoch", "verify"), /epoch 3 follows from the genesis/);
  });
});
