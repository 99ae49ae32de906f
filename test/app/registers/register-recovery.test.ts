// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { registerKeys } from "../../../src/core/register/index.ts";
import { nextOf, RegisterHosts, until } from "../../support/registers/register-committees.ts";
import { RegisterServers } from "../../support/registers/register-servers.ts";

test("a writer that lost its registers waits for a quorum, also after the epoch has ended", async (t) => {
  const net = new RegisterServers(3);
  const proposal = net.propose("alice", "stable", 1, "4711");
  // Writer 0 acknowledged it too, and writer 2 missed it.
  net.ask(1, { kind: "write", record: net.record(proposal, net.consents(proposal, [0, 1])) });
  const hosts = new RegisterHosts(net, 3);
  t.after(() => hosts.stop());
  let refusalsLeft = 12;
  hosts.lie = (author) => (author === 1 && refusalsLeft-- > 0 ? new Error("paused") : undefined);
  await hosts.enter(net.network, [1, 2]);
  await hosts.enter(net.network, [0], false);
  await hosts.enter(nextOf(net.network, [0, 1, 2]), [1, 2, 0]);
  await until(() => hosts.replicas[0]?.isReady === true);
  assert.ok(hosts.stores[0]?.get(registerKeys.newest("stable")));
});
