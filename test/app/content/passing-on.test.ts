// Tier: quick
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { Appender } from "../../../src/app/client/broadcast/index.ts";
import { newKey } from "../../../src/io/files/index.ts";
import { startTestNetwork, type TestHost } from "../../../testing/network/index.ts";
import { tier } from "../../support/scope.ts";
import { until } from "../../support/until.ts";

const variable = "SMALTI_CONSENSUS_BROADCAST";

/** Bytes that a writer has sent to the others. */
async function sentBy({ home }: TestHost): Promise<number> {
  const settings = await readFile(join(home, "config", "config.toml"), "utf8");
  const admin = /\[admin\]\s+listen = "([^"]+)"/.exec(settings)?.[1] ?? "";
  const metrics = await (await fetch(`http://${admin}/metrics`)).text();
  return Number(/^smalti_link_sent_bytes(?:\{\})? (\S+)$/m.exec(metrics)?.[1]);
}

test(
  "one writer with much to say uploads it about twice, and all have it",
  tier("ci"),
  async (t) => {
    process.env[variable] = "epidemic";
    t.after(() => delete process.env[variable]);
    const network = await startTestNetwork({ writers: 7, readers: 0 });
    t.after(() => network.close());
    const [busy = assert.fail(), ...others] = network.hosts;
    const before = await sentBy(busy);
    const [count, bytes] = [10, 50_000];
    const { group } = network.trust.network;
    const appender = new Appender({ writers: [busy.url], group, signer: newKey().signer });
    for (let i = 0; i < count; i += 10)
      await appender.append(Array.from({ length: 10 }, () => randomBytes(bytes)));
    const isThere = async ({ url }: TestHost): Promise<boolean> => {
      const status = await fetch(`${url}/.smalti/status.json`);
      return ((await status.json()) as { messages: number }).messages === count;
    };
    for (const host of others)
      await until(() => isThere(host), 20_000, `${host.name} has all messages`);
    const copies = ((await sentBy(busy)) - before) / (count * bytes);
    assert.ok(copies > 1.9 && copies < 3, `${copies.toFixed(2)} copies for six others`);
  },
);
