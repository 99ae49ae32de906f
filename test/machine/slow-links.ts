// Lets a host catch up on a line of 64 kB/s, with data that no fixed deadline allows for. The argument names the story.
import { editConfig } from "../support/hosts/edit-config.ts";
import "./install.ts";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Appender } from "../../src/app/client/broadcast/index.ts";
import { registersOf } from "../../src/app/client/registers/index.ts";
import { getBytes, minBytesPerMs } from "../../src/app/shared/http/index.ts";
import { allCommands } from "../../src/cli/command-table.ts";
import { defined } from "../../src/core/base/index.ts";
import { loadKeyFile } from "../../src/io/files/index.ts";
import { bytesOf } from "../support/storage/blob-rules.ts";
import { reconfigure } from "../walk/steps/accidents.ts";
import { endEpoch } from "../walk/steps/members.ts";
import { World } from "../walk/world.ts";
import { simulated } from "./ground.ts";
import { limitDownlink } from "./sockets.ts";

// Loading a module takes real time, in which the simulated one would go on.
await Promise.all(allCommands.map(({ load }) => load()));

async function eventually(attempt: () => Promise<unknown>): Promise<void> {
  for (const endMs = performance.now() + 1_200_000; ; await sleep(5000))
    try {
      return void (await attempt());
    } catch (error) {
      if (performance.now() > endMs) throw error;
    }
}

async function publish(world: World, tree: string, names: readonly string[]): Promise<void> {
  const directory = await world.tree(new Map(names.map((name) => [name, "text"])));
  await world.type("publish", directory, tree, "--key", world.net.publisherKey);
}

/** Stops a host during `meanwhile`, and waits until it serves a later file. */
async function missing(world: World, name: string, meanwhile: () => Promise<void>): Promise<void> {
  const host = world.host(name);
  await host.kill();
  await meanwhile();
  await publish(world, "later", ["file"]);
  limitDownlink(name, minBytesPerMs);
  await host.start();
  await eventually(() => getBytes(`${host.url}/later/file`, 100));
}

async function appendMegabytes(world: World): Promise<void> {
  const { signer } = await world.newKey("publisher");
  const { group } = world.net.trust.network;
  const appender = new Appender({ writers: world.writers, group, signer });
  await appender.append(Array.from({ length: 50 }, (_, i) => bytesOf(i, 60_000)));
}

const stories: Readonly<Record<string, (world: World) => Promise<void>>> = {
  commits: (world) => missing(world, "r0", () => appendMegabytes(world)),
  epoch: (world) =>
    missing(world, "w3", async () => {
      await appendMegabytes(world);
      await endEpoch(world);
    }),
  snapshot: (world) =>
    missing(world, "r0", async () => {
      // Without the history, only the snapshot helps.
      for (const name of world.model.writers)
        await reconfigure(world, name, (home) =>
          editConfig(home, { retain: { history: "epoch" } }),
        );
      await publish(
        world,
        "many",
        Array.from({ length: 6000 }, (_, i) => String(i).padEnd(250, "-")),
      );
      await endEpoch(world);
      await sleep(10_000);
    }),
  registers: async (world) => {
    const { signer } = await loadKeyFile(world.net.publisherKey, "publisher");
    const registers = registersOf(world.net.trust);
    for (let i = 0; i < 200; i++) await registers.write(`r${i}`, bytesOf(i, 4096), signer);
    const directory = join(world.host("w3").home, "data", "registers");
    await missing(world, "w3", () => rm(directory, { recursive: true }));
    // The transfer needs all other writers. The read then needs this one.
    await sleep(300_000);
    await world.host("w0").kill();
    await registers.read("r99");
  },
};

await simulated.play(1, async () => {
  const world = await World.start({ seed: 1, consensus: "dag" }, simulated);
  try {
    await defined(stories[process.argv[2] ?? ""], "a story")(world);
    process.stdout.write("caught up\n");
  } finally {
    await world.close();
  }
});
process.exit(0);
