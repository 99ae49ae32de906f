// Tier: ci, exclusive
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { createTestnet } from "../../../src/app/host/setup/index.ts";
import { signedBlocks } from "../../support/consensus/signed-blocks.ts";
import { readOrder } from "../../support/hosts/load.ts";
import { type HostProcess, Net, until } from "../../support/hosts/net.ts";
import { Appender } from "../../support/mirror/appender.ts";

const cuts = 5;
const acksPerCut = 6;

function run(command: string, ...args: string[]): void {
  execFileSync(command, args, { stdio: ["ignore", "ignore", "pipe"] });
}

/** Whether this machine can mount an image, which takes root and loop devices. */
async function canMount(directory: string): Promise<boolean> {
  const [image, at] = [join(directory, "probe.img"), join(directory, "probe")];
  await mkdir(at);
  try {
    run("truncate", "-s", "8M", image);
    run("mkfs.ext4", "-q", "-F", image);
    run("mount", "-o", "loop", image, at);
    run("umount", at);
    return true;
  } catch {
    return false;
  }
}

/**
 * The host has an ext4 image of its own. A copy of the image, taken while the host is stopped, has what a power cut at
 * that moment would leave: data and names that were not synced are only in the kernel's memory.
 */
test(`${cuts} power cuts lose nothing acknowledged, and no round is signed twice`, async (t) => {
  const directory = await mkdtemp(join(tmpdir(), "smalti-power-"));
  try {
    if (await canMount(directory)) await cutAgainAndAgain(directory, (text) => t.diagnostic(text));
    else if (process.env["CI"] !== undefined) assert.fail("CI must be able to mount an image");
    else
      t.diagnostic(
        "no image can be mounted here: failpoints.test.ts cuts the power of copied files instead",
      );
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
});

async function cutAgainAndAgain(directory: string, tell: (text: string) => void): Promise<void> {
  const [image, copy, mounted] = ["disk.img", "copy.img", "net"].map((name) =>
    join(directory, name),
  ) as [string, string, string];
  await mkdir(mounted);
  run("truncate", "-s", "256M", image);
  run("mkfs.ext4", "-q", "-F", image);
  run("mount", "-o", "loop", image, mounted);
  let host: HostProcess | undefined;
  try {
    const home = join(mounted, "net");
    const net = new Net(await createTestnet({ directory: home, writers: 1, readers: 0 }), home);
    host = net.host("w0");
    run("sync", "-f", mounted);
    const appender = new Appender();
    for (let cut = 0; cut < cuts; cut++) {
      await host.start();
      appender.isOver = false;
      const running = appender.run(host);
      const goal = appender.acked.size + acksPerCut;
      await until(() => appender.acked.size >= goal, 60_000, "the host makes progress");
      // Each cut hits another moment of the host's work.
      await sleep(230 * cut);
      process.kill(host.pid, "SIGSTOP");
      const told = new Map(appender.acked);
      run("cp", "--sparse=always", image, copy);
      appender.isOver = true;
      await host.end("SIGKILL");
      await running;
      run("umount", mounted);
      run("mv", copy, image);
      run("mount", "-o", "loop", image, mounted);
      // Acknowledgements after the cut do not count.
      appender.acked.clear();
      for (const [text, index] of told) appender.acked.set(text, index);
    }
    await host.start();
    const { acked } = appender;
    const order = await readOrder(host, Math.max(...acked.values()) + 1);
    for (const [text, index] of acked) assert.equal(order[index], text, `"${text}" is at ${index}`);
    tell(`${acked.size} messages were acknowledged before ${cuts} cuts, and all are there`);
    await host.end();
    assert.deepEqual((await signedBlocks(net)).twins, []);
  } finally {
    await host?.end("SIGKILL");
    run("umount", mounted);
  }
}
