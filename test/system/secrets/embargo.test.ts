// Tier: long
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type HostProcess, type Net, startNet, until } from "../../support/hosts/net.ts";

const megabyte = 1024 * 1024;

describe("a release under embargo", () => {
  let net: Net;
  before(async () => {
    net = await startNet({ writers: 4, readers: 2, embargoes: true });
  });
  after(() => net.stop());

  /** Publishes a file that appears after some time. Returns its URL path, its bytes, and when that is. */
  async function embargo(tree: string, afterMs: number) {
    const directory = join(net.directory, tree);
    const bytes = randomBytes(4 * megabyte);
    await mkdir(directory);
    await writeFile(join(directory, "iso"), bytes);
    const atMs = Date.now() + afterMs;
    await net.must("publish", directory, tree, "--embargo", new Date(atMs).toISOString());
    return { path: `/${tree}/iso`, bytes, atMs };
  }

  /** Bytes of content that a host received from others so far. */
  async function received({ host }: HostProcess): Promise<number> {
    const text = await fetch(`${host.admin}/metrics`).then((answer) => answer.text());
    const counts = [...text.matchAll(/^smalti_sync_bytes_total\{.*\} (\d+)$/gm)];
    return counts.reduce((sum, [, count]) => sum + Number(count), 0);
  }

  async function serves({ http }: HostProcess, path: string, bytes: Uint8Array): Promise<boolean> {
    const answer = await fetch(`${http}${path}`);
    const body = new Uint8Array(await answer.arrayBuffer());
    return answer.ok && Buffer.compare(body, bytes) === 0;
  }

  test("is on every mirror before its time, readable nowhere, and then everywhere", async () => {
    const hosts = [...net.writers, ...net.readers];
    const { path, bytes, atMs } = await embargo("iso", 15_000);
    const hasAll = async (host: HostProcess): Promise<boolean> =>
      (await received(host)) > 4 * megabyte;
    for (const reader of net.readers) await until(() => hasAll(reader), 12_000, "it is mirrored");
    const before = await Promise.all(hosts.map(received));
    for (const { http } of hosts) assert.equal((await fetch(`${http}${path}`)).status, 404);
    assert.ok(Date.now() < atMs, "all of that was before the time");
    for (const host of hosts)
      await until(() => serves(host, path, bytes), 30_000, `${host.http} serves it`);
    assert.ok(Date.now() >= atMs, "nobody served it before");
    const after = await Promise.all(hosts.map(received));
    for (const [i, count] of after.entries())
      assert.ok(count - (before[i] ?? 0) < megabyte, "no host fetched it again");
    const isGone = async (): Promise<boolean> => !(await net.must("ls")).includes("~");
    await until(isGone, 20_000, "the sealed content is removed");
  });

  test("is the only one for its tree, and its publisher withdraws or lifts it", async () => {
    const { path, bytes } = await embargo("early", 3_600_000);
    const directory = join(net.directory, "early");
    await writeFile(join(directory, "more"), "more");
    const later = new Date(Date.now() + 86_400_000).toISOString();
    const again = ["publish", directory, "early", "--embargo", later];
    const second = await net.run(...again);
    assert.equal(second.code, 9);
    const waits = async (): Promise<string> => {
      const rows = JSON.parse(await net.must("embargo", "ls", "-o", "json")) as { id: string }[];
      assert.equal(rows.length, 1);
      return rows[0]?.id ?? "";
    };
    await net.must("embargo", "withdraw", await waits());
    assert.ok(!(await net.must("ls")).includes("~"), "its sealed content is gone");
    assert.match(await net.must("embargo", "ls"), /no embargoed releases/);
    await net.must(...again);
    await net.must("embargo", "lift", await waits());
    for (const host of [...net.writers, ...net.readers])
      await until(() => serves(host, path, bytes), 30_000, `${host.http} serves it`);
  });

  test("appears although all hosts were killed when its time came", async () => {
    const { path, bytes, atMs } = await embargo("power", 6000);
    await sleep(Math.max(0, atMs - Date.now() + 300));
    const hosts = [...net.writers, ...net.readers];
    await Promise.all(hosts.map((host) => host.end("SIGKILL")));
    await Promise.all(hosts.map((host) => host.start()));
    for (const host of hosts)
      await until(() => serves(host, path, bytes), 30_000, `${host.http} serves it`);
  });
});
