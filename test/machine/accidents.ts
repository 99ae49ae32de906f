// Plays one accident of a sole writer in simulated time, as a process of its own: accidents.js NAME
import "./install.ts";
import assert from "node:assert/strict";
import {
  appendFile,
  mkdir,
  readdir,
  readFile,
  rename,
  rm,
  rmdir,
  writeFile,
} from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { allCommands } from "../../src/cli/command-table.ts";
import { sha256Text } from "../../src/core/crypto/index.ts";
import { flipByte } from "../support/consensus/signed-blocks.ts";
import { largePath } from "../support/storage/large-files.ts";
import { fillDisk } from "./disk-faults.ts";
import { simulated } from "./ground.ts";
import { obstruct } from "./obstruction.ts";
import { SoleHost } from "./sole-host.ts";

const past = new Map([["only-in-the-past", "old".repeat(100_000)]]);
const present = new Map([
  ["small", "a small file"],
  ["large", "new".repeat(100_000)],
]);
const served = new Map([...present].map(([path, text]) => [`t/${path}`, text]));
const pastFile = (host: SoleHost): string =>
  largePath(host.data, sha256Text("old".repeat(100_000)));

async function endEpoch(host: SoleHost): Promise<void> {
  await host.remote("epoch", "end", "--sign-with", host.keys.administrator);
  await sleep(10_000);
}

/** Damages the piece of the snapshot that has the directories of height 1, and removes the state. */
async function loseHistory(host: SoleHost): Promise<void> {
  await host.stop();
  const directory = join(host.data, "snapshots");
  for (const name of await readdir(directory))
    if ((await readFile(join(directory, name))).includes("only-in-the-past"))
      await writeFile(join(directory, name), "x");
  await assert.rejects(host.local("fsck"), /damaged snapshot/);
  await rm(join(host.data, "state"), { recursive: true });
}

const stories = {
  async emptyMountPoint(host: SoleHost): Promise<void> {
    await endEpoch(host);
    await host.stop();
    const [log, away] = [join(host.data, "log"), join(host.home, "away")];
    await rename(log, away);
    await assert.rejects(host.start(), /STORAGE_DATA_LOST/);
    await host.stop();
    await mkdir(log);
    await assert.rejects(host.start(), /STORAGE_DATA_LOST/);
    await rmdir(log);
    await rename(away, log);
    await host.restart();
    await host.publish("u", present);
  },
  async replayedHistory(host: SoleHost): Promise<void> {
    await endEpoch(host);
    await loseHistory(host);
    await host.start();
    await sleep(10_000);
    await host.local("gc");
    await host.assertServes(new Map([...past].map(([path, text]) => [`@1/t/${path}`, text])));
  },
  async lostHistory(host: SoleHost): Promise<void> {
    await endEpoch(host);
    await loseHistory(host);
    // Without its first change list, the history cannot be executed again.
    await flipByte(join(host.data, "blobs", "packs", "00000000.log"), 20, 1);
    await host.start();
    await sleep(10_000);
    await assert.rejects(host.local("gc"), /nothing was collected.*height 1/);
    await assert.rejects(host.local("fsck"), /damaged directory/);
    await readFile(pastFile(host));
    await host.local("gc", "--accept-loss");
    await assert.rejects(readFile(pastFile(host)), { code: "ENOENT" });
  },
  async resupply(host: SoleHost): Promise<void> {
    await host.stop();
    await rm(largePath(host.data, sha256Text("new".repeat(100_000))));
    const pack = join(host.data, "blobs", "packs", "00000000.log");
    await writeFile(
      pack,
      (await readFile(pack, "latin1")).replace("a small file", "A SMALL FILE"),
      "latin1",
    );
    await assert.rejects(host.local("fsck", "--repair"), /2 problems remain.*--checksum/);
    await host.start();
    await assert.rejects(
      host.remote("snapshot", "create", "lost", "--key", host.keys.publisher),
      /NOT_KEPT/,
    );
    await host.publish("t", present, "--checksum");
    for (const [path, text] of served) assert.equal(await host.get(path), text);
  },
  async lostBeforeRebuild(host: SoleHost): Promise<void> {
    const list = join(host.home, "list");
    await writeFile(list, "large\n");
    for (const hasSnapshot of [false, true]) {
      if (hasSnapshot) await endEpoch(host);
      await host.stop();
      await rm(largePath(host.data, sha256Text("new".repeat(100_000))));
      await rm(join(host.data, "state"), { recursive: true });
      await host.start();
      await host.assertServes(new Map([["t/small", "a small file"]]));
      await assert.rejects(host.local("fsck"), /1 problems remain/);
      await host.publish("t", present, "--checksum", "--files-from", list);
      await host.assertServes(served);
    }
  },
  async absentContent(host: SoleHost): Promise<void> {
    for (const volumes of [["blobs/packs"], ["blobs/large"], ["blobs", "state"], ["log"]]) {
      await host.stop();
      const moves = volumes.map(
        (name, i) => [join(host.data, name), join(host.home, `away${i}`)] as const,
      );
      for (const [path, away] of moves) await rename(path, away).then(() => mkdir(path));
      for (const command of ["fsck", "downgrade"])
        await assert.rejects(host.local(command), /STORAGE_DATA_LOST/);
      await assert.rejects(host.start(), /STORAGE_DATA_LOST/);
      for (const [path, away] of moves) await rmdir(path).then(() => rename(away, path));
      await host.restart();
      await host.assertServes(served);
    }
  },
  async lostChangeList(host: SoleHost): Promise<void> {
    await host.stop();
    const pack = join(host.data, "blobs", "packs", "00000000.log");
    const lastList = (await readFile(pack)).lastIndexOf("only-in-the-past");
    await host.start();
    await host.publish("u", new Map([["only-in-the-past", "again"]]));
    await host.stop();
    const offset = (await readFile(pack)).lastIndexOf("only-in-the-past");
    assert.ok(offset > lastList);
    await flipByte(pack, offset, 1);
    await rm(join(host.data, "state"), { recursive: true });
    await host.start();
    await sleep(60_000);
    assert.match(String(await host.get(".smalti/status.json")), /waits for the change list/);
    await assert.rejects(host.remote("check"), /waits for the change list|NO_SERVER/);
  },
  async unnoticedLoss(host: SoleHost): Promise<void> {
    await rm(largePath(host.data, sha256Text("new".repeat(100_000))));
    await host.publish("u", present);
    assert.equal(await host.get("u/large"), present.get("large"));
  },
  async unnoticedDamage(host: SoleHost): Promise<void> {
    await flipByte(largePath(host.data, sha256Text("new".repeat(100_000))), 200_000, 1);
    await host.publish("u", present);
    assert.equal(await host.get("u/large"), present.get("large"));
  },
  async stalledUploads(host: SoleHost): Promise<void> {
    obstruct({
      host: "w0",
      tacticFor: (route) => (route.includes("uploads") ? "trickles" : undefined),
    });
    const report = await host.remote("check").catch(String);
    assert.match(report, /w0 does not respond to an upload/);
  },
  async detachedData(host: SoleHost): Promise<void> {
    const away = join(host.home, "away");
    await rename(host.data, away);
    await mkdir(host.data);
    await endEpoch(host).catch(() => undefined);
    await host.stop();
    assert.deepEqual(
      (await readdir(host.data)).filter((name) => /^(guard|epochs|snap)/.test(name)),
      [],
    );
    await rm(host.data, { recursive: true });
    await mkdir(host.data);
    await assert.rejects(host.start());
    await assert.rejects(host.local("fsck"), /STORAGE_DATA_LOST/);
    await rm(host.data, { recursive: true });
    await rename(away, host.data);
    await host.restart();
    await host.publish("u", present);
  },
  async liftedTakedown(host: SoleHost): Promise<void> {
    const as = ["--reason", "test", "--key", host.keys.administrator];
    const notice = await host.remote("takedown", "t/large", ...as);
    await host.local("gc");
    await host.local("fsck");
    await host.remote("takedown", "lift", /notice (\d+)/.exec(notice)?.[1] ?? "", ...as);
    await assert.rejects(host.local("fsck"), /1 problems remain/);
    await host.publish("t", present, "--checksum");
    await host.local("fsck");
  },
  async namedTooLate(host: SoleHost): Promise<void> {
    await host.stop();
    await appendFile(join(host.home, "config", "config.toml"), '\n[retain]\nheights = "1"\n');
    await host.start();
    await host.local("gc");
    const create = ["snapshot", "create", "old", "--key", host.keys.publisher];
    await assert.rejects(host.remote(...create, "--height", "1"), /NOT_KEPT/);
    await host.remote(...create);
    const large = join(host.data, "blobs", "large");
    for (const name of await readdir(large))
      if (name.length === 2) await rm(join(large, name), { recursive: true });
    await assert.rejects(host.remote(...create.with(2, "lost")), /NOT_KEPT/);
    await host.publish("t", present, "--checksum");
  },
  async fullDisk(host: SoleHost): Promise<void> {
    const makeRoom = fillDisk(host.data);
    await assert.rejects(host.publish("u", past));
    await sleep(120_000);
    assert.match(String(await host.get(".smalti/status.json")), /the disk is full/);
    await host.restart();
    for (const [path, text] of served) assert.equal(await host.get(path), text);
    makeRoom();
    await host.publish("u", past);
    assert.deepEqual(simulated.failures, []);
  },
};

// Loading a module takes real time, in which the simulated one would go on.
await Promise.all([
  ...allCommands.map(({ load }) => load()),
  import("../../src/cli/lib/failure.ts"),
]);
const failure = await simulated.play(1, async () => {
  const host = await SoleHost.found();
  for (const files of [past, present]) await host.publish("t", files);
  return stories[process.argv[2] as keyof typeof stories](host)
    .catch((error: unknown) => (error instanceof Error ? error.stack : String(error)))
    .finally(() => host.close());
});
if (failure !== undefined) process.stderr.write(`${failure}\n`);
process.exit(failure === undefined ? 0 : 1);
