// Tier: ci
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { mkdir, readdir, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { type HostProcess, type Net, smalti, startNet } from "../../support/hosts/net.ts";
import { publishText } from "../../support/hosts/publishing.ts";

describe("a sole writer has no peer to recover from", () => {
  let net: Net;
  let writer: HostProcess;
  let data: string;
  const publish = (text: string): Promise<unknown> =>
    publishText(net, { tree: "t", name: "f", text, from: writer });

  before(async () => {
    net = await startNet({ writers: 1, readers: 0 });
    writer = net.host("w0");
    data = join(writer.host.home, "data");
    await publish("first");
  });
  after(() => net.stop());

  test("after a failed write, it signs again", async () => {
    await writer.end();
    await writeFile(join(data, "STORAGE_FAILED"), "the disk was full\n");
    await writer.start();
    assert.equal((await writer.status()).note, undefined);
    await publish("second");
    assert.ok(!existsSync(join(data, "STORAGE_FAILED")));
  });

  for (const epoch of [0, 1])
    test(`without data in epoch ${epoch}, it exits, and continues once they are back`, async () => {
      if (epoch > 0) await net.must("epoch", "end");
      await writer.end();
      await rename(data, `${data}.kept`);
      for (const _ of [1, 2]) {
        const ran = await smalti(["start"], { home: writer.host.home, killAfterMs: 20_000 });
        assert.match(ran.stderr, /is the only writer.*STORAGE_DATA_LOST/);
        assert.equal(ran.code, 8);
      }
      await rm(data, { recursive: true });
      await rename(`${data}.kept`, data);
      await writer.start();
      await publish(`epoch ${epoch}`);
    });

  test("without its registers, it exits until they are back or given up", async () => {
    await net.must("ref", "set", "stable", "one");
    await writer.end();
    const registers = join(data, "registers");
    await rename(registers, `${data}.registers`);
    await mkdir(registers);
    let cure = "";
    for (const command of ["start", "fsck"]) {
      const ran = await smalti([command], { home: writer.host.home, killAfterMs: 20_000 });
      cure = /mkdir -p (\S+) \[STORAGE_DATA_LOST/.exec(ran.stderr)?.[1] ?? assert.fail(ran.stderr);
    }
    await mkdir(cure, { recursive: true });
    await writer.start();
    await net.must("ref", "set", "stable", "two");
    await writer.end();
    await rm(registers, { recursive: true });
    await rename(`${data}.registers`, registers);
    const superseded = await smalti(["start"], { home: writer.host.home, killAfterMs: 20_000 });
    assert.match(superseded.stderr, /lacks the registers/);
    await mkdir(cure);
    await writer.start();
    assert.match(await net.must("ref", "get", "stable"), /^one/);
  });

  test("without its guard, it keeps serving, and reports that it cannot sign", async () => {
    await writer.end();
    for (const name of await readdir(data))
      if (name.startsWith("guard")) await rm(join(data, name));
    await writer.start();
    assert.match((await writer.status()).note ?? "", /^cannot sign: .* too few other writers/);
    assert.equal(await net.must("cat", "t/f"), "epoch 1");
  });
});
