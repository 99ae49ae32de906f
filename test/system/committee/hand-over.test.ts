// Tier: ci, exclusive
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import type { EpochReport } from "../../../src/app/shared/api/index.ts";
import { joinerOf } from "../../support/hosts/joiner.ts";
import { readOrder } from "../../support/hosts/load.ts";
import { type HostProcess, type Net, startNet, until } from "../../support/hosts/net.ts";
import { Appender } from "../../support/mirror/appender.ts";
import { isLong } from "../../support/scope.ts";

const failpoint = fileURLToPath(new URL("../../support/storage/failpoint.js", import.meta.url));
const modes = ["before", "after", "torn", "power"] as const;

interface Turn {
  readonly name: "w0" | "r0";
  readonly step: number;
  readonly mode: (typeof modes)[number];
}

/** Durable steps of an epoch change, and the first file that it creates: a writer's new keys, a reader's new guard. */
const handOver = {
  w0: { steps: 70, first: (epoch: number) => `^epoch-.*-${epoch}-` },
  r0: { steps: 13, first: (epoch: number) => `^guard-.*-${epoch}$` },
} as const;

function turnsOf(name: Turn["name"], count: number): Turn[] {
  const { steps } = handOver[name];
  const all = Array.from({ length: steps }, (_, i) => i + 1);
  if (isLong) return all.flatMap((step) => modes.map((mode) => ({ name, step, mode })));
  return Array.from({ length: count }, (_, i) => ({
    name,
    step: 2 + Math.floor((i * steps) / count),
    mode: modes[i % modes.length] ?? "before",
  }));
}

const endEpoch = (net: Net): Promise<unknown> =>
  net.run("epoch", "end", "--sign-with", net.testnet.administratorKey);

const turns = [...turnsOf("w0", 3), ...turnsOf("r0", 1)];
/** Each start of a host or command verifies all earlier epochs. */
const turnsPerNetwork = 20;
// Each start of the reader takes another follower slot, and slots expire more slowly than it restarts here.
process.env["SMALTI_MIRROR_PLACES"] = String(2 * turnsPerNetwork + 1);

for (let from = 0; from < turns.length; from += turnsPerNetwork)
  test(`a host killed during an epoch change completes it, and loses no message (from turn ${from})`, async (t) => {
    const net = await startNet({ writers: 1, readers: 1 });
    const appender = new Appender();
    t.after(() => {
      appender.isOver = true;
      return net.stop();
    });
    let epoch = 0;
    const hosts = [net.host("w0"), net.host("r0")];
    const running = appender.run(net.host("w0"));
    for (const turn of turns.slice(from, from + turnsPerNetwork)) {
      const { name, step, mode } = turn;
      const host = net.host(name);
      epoch++;
      await host.end();
      const at = `${step}:${mode}:${handOver[name].first(epoch)}`;
      await host.start(["env", `NODE_OPTIONS=--import=${failpoint}`, `SMALTI_FAILPOINT=${at}`]);
      const told = endEpoch(net);
      await until(() => !host.isRunning, 20_000, `${name} dies at ${at}`);
      await host.start();
      await told;
      await until(
        async () =>
          (await Promise.all(hosts.map((one) => one.tryStatus()))).every((s) => s?.epoch === epoch),
        20_000,
        `both are in epoch ${epoch} after ${JSON.stringify(turn)}`,
      );
    }
    const { acked } = appender;
    const before = acked.size;
    await until(() => acked.size > before + 3, 20_000, "messages are acknowledged again");
    appender.isOver = true;
    await running;
    t.diagnostic(`${epoch} epochs, ${acked.size} messages acknowledged`);
    const count = Math.max(...acked.values()) + 1;
    for (const teller of hosts) {
      const order = await readOrder(teller, count);
      for (const [text, index] of acked) assert.equal(order[index], text);
      assert.equal(new Set(order).size, order.length, "no message is ordered twice");
    }
  });

test("a joiner with little bandwidth becomes a writer only once it has all data", async (t) => {
  const net = await startNet({ writers: 1, readers: 0 });
  let joiner: HostProcess | undefined;
  t.after(async () => {
    await joiner?.end("SIGKILL");
    await net.stop();
  });
  const archive = join(net.directory, "archive");
  const content = randomBytes(8_000_000);
  await mkdir(archive);
  await writeFile(join(archive, "file"), content);
  await net.must("publish", archive, "large");
  const writer = net.host("w0");
  const joining = async () =>
    ((await (await fetch(`${writer.http}/.smalti/epoch.json`)).json()) as EpochReport).joining;
  const members = async (at: HostProcess) => {
    const history = await net.must("member", "history", "-o", "json", "--from", at.http);
    return (JSON.parse(history) as { members: string[] }[]).at(-1)?.members;
  };
  const { host, request } = await joinerOf(net, "n0", { from: writer.http });
  joiner = host;
  await host.start(["env", "SMALTI_REPLICATION_BWLIMIT_IN=50k"]);
  await net.must("member", "replace", "w0", request, "--sign-with", net.testnet.administratorKey);
  await until(async () => (await joining()).length === 1, 10_000, "the joiner is listed");
  await endEpoch(net);
  await until(async () => (await host.tryStatus())?.epoch === 1, 20_000, "the next epoch begins");
  assert.deepEqual(await members(writer), ["w0"], "the joiner is not ready, and left out");

  await host.end();
  await host.start();
  await until(async () => (await joining())[0]?.isReady === true, 30_000, "the joiner is ready");
  await endEpoch(net);
  await until(async () => (await host.status()).isSigning === true, 20_000, "the joiner signs");
  assert.deepEqual(await members(host), ["n0"]);
  await writer.end();
  const response = await fetch(`${host.http}/large/file`);
  assert.ok(content.equals(Buffer.from(await response.arrayBuffer())));
});
