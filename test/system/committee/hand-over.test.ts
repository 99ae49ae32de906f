import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import type { EpochReport } from "../../../src/app/shared/api/index.ts";
import { joinerOf } from "../../support/hosts/joiner.ts";
import { readOrder } from "../../support/hosts/load.ts";
import { type HostProcess, type Net, startNet, until } from "../../support/hosts/net.ts";
import { type SlowLink, slowLinkTo } from "../../support/http/slow-link.ts";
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

describe("epoch changes, on real files", () => {
  let net: Net;
  const appender = new Appender();
  let epoch = 0;
  const endEpoch = (): Promise<unknown> =>
    net.run("epoch", "end", "--sign-with", net.testnet.administratorKey);

  before(async () => {
    net = await startNet({ writers: 1, readers: 1 });
  });
  after(() => {
    appender.isOver = true;
    return net.stop();
  });

  test("a host killed during an epoch change completes it, and loses no message", async (t) => {
    const hosts = [net.host("w0"), net.host("r0")];
    const running = appender.run(net.host("w0"));
    for (const turn of [...turnsOf("w0", 3), ...turnsOf("r0", 1)]) {
      const { name, step, mode } = turn;
      const host = net.host(name);
      epoch++;
      await host.end();
      const at = `${step}:${mode}:${handOver[name].first(epoch)}`;
      await host.start(["env", `NODE_OPTIONS=--import=${failpoint}`, `SMALTI_FAILPOINT=${at}`]);
      const told = endEpoch();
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

  test("a joiner on a slow link becomes a writer only once it has all data", async () => {
    const archive = join(net.directory, "archive");
    await mkdir(archive);
    await writeFile(join(archive, "large"), randomBytes(1_000_000));
    await net.must("publish", archive, "large");
    const writer = net.host("w0");
    let link: SlowLink | undefined;
    let joiner: HostProcess | undefined;
    const report = async (): Promise<EpochReport> =>
      (await (await fetch(`${writer.http}/.smalti/epoch.json`)).json()) as EpochReport;
    const members = async (at: HostProcess) => {
      const said = await net.must("member", "history", "-o", "json", "--from", at.http);
      return (JSON.parse(said) as { members: string[] }[]).at(-1)?.members;
    };
    try {
      link = await slowLinkTo(writer.http, 20_000);
      // The joiner gets all its data over the slow link.
      const { host, request } = await joinerOf(net, "n0", { from: link.url });
      joiner = host;
      await host.start();
      const by = ["--sign-with", net.testnet.administratorKey];
      await net.must("member", "replace", "w0", request, ...by);
      await until(
        async () => (await report()).joining.length === 1,
        10_000,
        "the joiner is listed",
      );
      await endEpoch();
      await until(
        async () => (await writer.status()).epoch === epoch + 1,
        20_000,
        "the next epoch begins",
      );
      assert.deepEqual(await members(writer), ["w0"], "the joiner is not ready, and left out");
      link.bytesPerS = 1e9;
      await until(
        async () => (await report()).joining.every(({ isReady }) => isReady),
        30_000,
        "the joiner is ready",
      );
      await endEpoch();
      await until(async () => (await host.status()).isSigning === true, 20_000, "the joiner signs");
      assert.deepEqual(await members(host), ["n0"]);
    } finally {
      await joiner?.end("SIGKILL");
      link?.end();
    }
  });
});
