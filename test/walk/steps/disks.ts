import assert from "node:assert/strict";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { anyWriter, isCalm } from "../model.ts";
import type { Operation } from "../operation.ts";
import { addFiles } from "../publishing.ts";
import { statusOf, type World } from "../world.ts";
import { signsAgain, start, stop } from "./accidents.ts";

/** Requests files from one host, whatever it responds. */
async function download({ model }: World, url: string): Promise<void> {
  for (const [tree, files] of model.files)
    for (const path of [...files.keys()].slice(0, 20)) {
      const file = `${url}/${tree}/${path.split("/").map(encodeURIComponent).join("/")}`;
      const response = await fetch(file).catch(() => undefined);
      await response?.arrayBuffer().catch(() => undefined);
    }
}

/** Forgets that a host has ended, which was expected. Returns whether it has. */
function hasEnded({ ground }: World, name: string): boolean {
  const failures = (ground.failures ?? []) as string[];
  const index = failures.findIndex((failure) => failure.startsWith(`${name}: `));
  return index >= 0 && failures.splice(index, 1).length > 0;
}

/** Disks that fill up or vanish, and return. */
export const disks = {
  "a writer's disk is full for a while": {
    weight: 3,
    isSteady: true,
    when: isCalm,
    run: async (world, random) => {
      const { name, home, url } = world.host(anyWriter(world.model, random));
      if (world.ground.disks === undefined) return;
      world.typed.push(`# something fills the disk of ${name}`);
      world.model.mayLackShares = true;
      const makeRoom = world.ground.disks.fill(join(home, "data"));
      const late = sleep(20_000 + random.below(20_000)).then(async () => {
        assert.equal((await statusOf(url))?.isDiskFull, true, `${name} says that its disk is full`);
        makeRoom();
      });
      const tree = world.pool.tree("publish");
      const files = new Map([["full", world.pool.text(tree, "large")]]);
      await Promise.all([late, addFiles(world, { tree, files })]);
      await signsAgain(world, name);
    },
  },
  "the volume of large files vanishes for a while": {
    weight: 3,
    isSteady: true,
    when: (model) => isCalm(model) && model.files.size > 0,
    run: async (world, random) => {
      const { name, home, url } = world.host(anyWriter(world.model, random));
      if (world.ground.disks === undefined) return;
      world.typed.push(`# ${name}/data/blobs/large is away while clients download`);
      const mount = world.ground.disks.unmount(join(home, "data", "blobs", "large"));
      await download(world, url);
      await sleep(random.below(5000));
      mount();
      // A host that cannot write ends, and its service manager starts it again.
      await sleep(20_000);
      if (!hasEnded(world, name)) return;
      await stop(world, name);
      await start(world, name);
      await signsAgain(world, name);
    },
  },
  "a writer starts without one of its volumes": {
    weight: 3,
    isSteady: true,
    when: isCalm,
    run: async (world, random) => {
      const host = world.host(anyWriter(world.model, random));
      const volume = ["log", "blobs", "blobs/packs"][random.below(3)] ?? "";
      if (world.ground.disks === undefined) return;
      world.typed.push(
        `kill ${host.name}; umount ${host.name}/data/${volume}; smalti start; mount`,
      );
      await stop(world, host.name);
      const mount = world.ground.disks.unmount(join(host.home, "data", volume));
      await assert.rejects(host.start(), /STORAGE_OPEN_FAILED/);
      hasEnded(world, host.name);
      await host.kill();
      mount();
      await start(world, host.name);
      await signsAgain(world, host.name);
    },
  },
} as const satisfies Record<string, Operation>;
