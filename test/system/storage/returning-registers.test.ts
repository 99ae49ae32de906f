// Tier: long
import assert from "node:assert/strict";
import { rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { call, registersEndpoint } from "../../../src/app/shared/api/index.ts";
import type { Digest } from "../../../src/core/base/index.ts";
import { encodeRequest } from "../../../src/core/register/index.ts";
import { type HostProcess, startNet } from "../../support/hosts/net.ts";
import { until } from "../../support/until.ts";

async function startServing(writer: HostProcess): Promise<void> {
  await writer.start();
  const body = encodeRequest({
    kind: "browse",
    epoch: 0,
    nonce: "1".repeat(64) as Digest,
    prefix: "",
    after: "",
  });
  const serves = () =>
    call(writer.host.http, registersEndpoint, { isBatch: false }, { body, timeoutMs: 5000 }).then(
      () => true,
      () => false,
    );
  await until(serves, 60_000, "the writer serves registers");
}

test("a store of registers that returns after another was used is not served", async (t) => {
  const net = await startNet({ writers: 3, readers: 0 });
  t.after(() => net.stop());
  const [w0, w1, w2] = [net.host("w0"), net.host("w1"), net.host("w2")];
  const registers = join(w0.host.home, "data", "registers");
  await net.must("ref", "set", "stable", "one");
  await w0.end();
  await rename(registers, `${w0.host.home}/away`);
  await startServing(w0);
  await w2.end();
  await net.must("ref", "set", "stable", "two");
  await w0.end();
  await rm(registers, { recursive: true });
  await rename(`${w0.host.home}/away`, registers);
  await w2.start();
  await startServing(w0);
  await w1.end();
  assert.match(await net.must("ref", "get", "stable"), /^two/);
});

test("one start of all writers without their registers does no harm", async (t) => {
  const net = await startNet({ writers: 3, readers: 0 });
  t.after(() => net.stop());
  const hosts = [...net.hosts.values()];
  const restartAfterMove = async (from: string, to: string): Promise<void> => {
    await Promise.all(hosts.map((one) => one.end()));
    for (const { host } of hosts) {
      await rm(join(host.home, to), { recursive: true, force: true });
      await rename(join(host.home, from), join(host.home, to));
    }
    await Promise.all(hosts.map((one) => one.start()));
  };
  await net.must("ref", "set", "stable", "one");
  await restartAfterMove("data/registers", "away");
  assert.match((await net.run("check")).stdout, /serves no registers/);
  await restartAfterMove("away", "data/registers");
  assert.match(await net.must("ref", "get", "stable"), /^one/);
});
