import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { CollectionReport, FsckReport } from "../../../src/app/shared/api/index.ts";
import { defined, type Prng } from "../../../src/core/base/index.ts";
import { decodeHeightRecord, stateKeys } from "../../../src/core/mirror/index.ts";
import { editConfig } from "../../support/hosts/edit-config.ts";
import { largePath } from "../../support/storage/large-files.ts";
import { assertIntact } from "../intact.ts";
import { assertErased } from "../invariants.ts";
import { anyWriter, isCalm, type Model, mayLackPast, type TreeFile, trees } from "../model.ts";
import { completeTrees, mayHaveErased, readableFiles, wasTakenDown } from "../notices.ts";
import type { Operation } from "../operation.ts";
import { digestOf } from "../pool.ts";
import { publishFile, reachesAllHosts } from "../publishing.ts";
import { eventually } from "../settled.ts";
import type { WalkHost, World } from "../world.ts";
import { reconfigure } from "./accidents.ts";
import { endEpoch } from "./members.ts";

/** A host that restored a snapshot waits for all writers before it collects. */
export const mayCollectNow = ({ stopped, wrongClocks }: Model): boolean =>
  stopped.size + wrongClocks.size === 0;

/** Runs `smalti gc`. A host may refuse while it catches up, but not for long. */
export async function collect(world: World, host: WalkHost): Promise<CollectionReport> {
  world.model.mayCollect = true;
  await reachesAllHosts(world, world.model.notices.at(-1)?.number ?? 0);
  let outcome = Promise.resolve("");
  await eventually(async () => {
    outcome = world.run(["gc", "--home", host.home, "-o", "json"]);
    await outcome.catch((error: unknown) => assert.doesNotMatch(String(error), /try again later/));
  });
  const report = JSON.parse(await outcome);
  await assertErased(world, host);
  return report;
}

export async function collectEverywhere(world: World): Promise<void> {
  for (const host of world.honestHosts) await collect(world, host);
}

async function fsck(
  world: World,
  { home }: WalkHost,
  ...options: readonly string[]
): Promise<FsckReport> {
  return JSON.parse(await world.run(["fsck", "--home", home, "-o", "json", ...options]));
}

/** Restarts hosts in turn with a short retention. It never grows, since no host may have the content for that. */
export async function limitRetention(
  world: World,
  random: Prng,
  { dropsAllHistory = false }: { readonly dropsAllHistory?: boolean } = {},
): Promise<void> {
  const { model } = world;
  const spared = !dropsAllHistory && random.below(3) === 0 ? anyWriter(model, random) : undefined;
  const history = dropsAllHistory || random.below(2) === 0 ? "epoch" : "all";
  model.mayCollect = true;
  model.dropsHistory ||= history === "epoch";
  if (model.dropsHistory) model.log.clear();
  for (const { name } of world.honestHosts)
    if (mayLackPast(model, name)) model.limitedLate.add(name);
  for (const { name } of world.honestHosts) {
    if (name === spared || model.retention.has(name)) continue;
    const heights = 1 + random.below(3);
    const retain = { heights: `${heights}`, history, every_s: random.below(2) === 0 ? 5 : 3600 };
    world.typed.push(`kill ${name} # and set [retain] to ${JSON.stringify(retain)}`);
    model.retention.set(name, heights);
    await reconfigure(world, name, (home) => editConfig(home, { retain }));
  }
}

/** Returns `Last-Modified` of some files, which comes from the path history. */
async function datesAt(
  { url }: WalkHost,
  files: readonly TreeFile[],
): Promise<ReadonlyMap<string, unknown>> {
  const dates = new Map<string, unknown>();
  for (const { tree, path } of files) {
    const { headers } = await fetch(`${url}/${tree}/${path}`, { method: "HEAD" });
    assert.ok(headers.has("last-modified"), `${url}/${tree}/${path} has a date`);
    dates.set(`${tree}/${path}`, headers.get("last-modified"));
  }
  return dates;
}

/** After a collection, a host has the named heights, and exactly those versions of a file that it must retain. */
async function assertCollects(
  world: World,
  host: WalkHost,
  versions: ReadonlyMap<number, TreeFile>,
): Promise<void> {
  const { model } = world;
  const { retention, named, protocol } = model;
  const { newest } = (await collect(world, host)).heights;
  const from = newest + 1 - (retention.get(host.name) ?? newest);
  for (const [height, { tree, path, text }] of [...named, ...versions]) {
    if (wasTakenDown(model, tree, text)) continue;
    const what = `height ${height} of ${newest} at ${host.name}`;
    const isKept = height >= from || named.has(height);
    const response = await fetch(`${host.url}/@${height}/${tree}/${path}`);
    const body = await response.text();
    assert.equal(response.status, isKept ? 200 : 410, what);
    if (isKept) assert.equal(body, text, what);
    const blob = await fetch(`${host.url}/.smalti/blob/sha256/${digestOf(text)}`, {
      method: "HEAD",
    });
    const isNewest = text === model.files.get(tree)?.get(path);
    assert.equal(blob.ok, isKept || isNewest, `the content of ${what}`);
  }
  const replica = world.ground.tap?.replica(host);
  if (replica === undefined || protocol < 3) return;
  for (const height of versions.keys()) {
    const record = decodeHeightRecord(defined(replica.get(stateKeys.height(height)), "a height"));
    assert.ok(record.ok);
    const isStored: boolean =
      replica.get(stateKeys.node(defined(record.value.trees, "trees"))) !== undefined;
    assert.equal(isStored, height >= from, `the directories of height ${height} at ${host.name}`);
  }
}

/** Retention, garbage collection, and checks of running hosts. */
export const retention = {
  "hosts limit their retention": {
    weight: 2,
    isSteady: true,
    isOpening: true,
    when: mayCollectNow,
    run: limitRetention,
  },
  "a height gets a name": {
    weight: 2,
    isSteady: true,
    run: async (world) => {
      const tree = world.pool.tree("retention");
      const file = { tree, path: "f", text: world.pool.newText(tree) };
      const { height } = await publishFile(world, file);
      const options = ["--height", `${height}`, "--key", world.net.publisherKey];
      await world.type("snapshot", "create", `name-${height}`, ...options).then(
        () => world.model.named.set(height, file),
        (error: unknown) => {
          const mayLackFile =
            mayHaveErased(world.model) && completeTrees(world.model).length < trees.length;
          if (!mayLackFile || !String(error).includes("no host has all content")) throw error;
        },
      );
    },
  },
  "all hosts collect garbage": {
    weight: 6,
    isSteady: true,
    when: mayCollectNow,
    run: async (world, random) => {
      // A host sends its own time while that of a change is ahead.
      await sleep(10_000);
      const tree = world.pool.tree("retention");
      const others = readableFiles(world.model).filter((file) => file.tree !== tree);
      const dates = await datesAt(defined(world.honestHosts[0], "a host"), others);
      const versions = new Map<number, TreeFile>();
      for (const bytes of [200_000, 20, 20]) {
        const file = { tree, path: "f", text: `${random.next()}`.padEnd(bytes, "v") };
        versions.set((await publishFile(world, file)).height, file);
      }
      for (const host of world.honestHosts) {
        await assertCollects(world, host, versions);
        assert.deepEqual(await datesAt(host, others), dates);
        await assertIntact(world, host);
      }
    },
  },
  "running hosts are checked while the state changes": {
    weight: 3,
    isSteady: true,
    run: async (world, random) => {
      // A host that has lost its disk may still be fetching earlier heights.
      for (const host of world.honestHosts) await eventually(() => assertIntact(world, host));
      let isChanging = true;
      const change = async (): Promise<void> => {
        const tree = world.pool.tree("retention");
        await publishFile(world, { tree, text: world.pool.text(tree) });
        if (random.below(2) === 0) await endEpoch(world);
      };
      const checks = world.honestHosts.map(async (host) => {
        for (let pauseMs = 50; isChanging; pauseMs *= 1.5) {
          await assertIntact(world, host);
          await sleep(pauseMs);
        }
      });
      await Promise.all([change().finally(() => (isChanging = false)), ...checks]);
    },
  },
  "a running host repairs a damaged file": {
    weight: 2,
    isSteady: true,
    when: isCalm,
    run: async (world, random) => {
      const host = world.host(anyWriter(world.model, random));
      if (world.model.inBucket.has(host.name) || mayLackPast(world.model, host.name)) return;
      if (mayHaveErased(world.model) || world.model.lostOldest.has(host.name)) return;
      const tree = world.pool.tree("retention");
      const text = "".padEnd(200_000, `${random.next()} `);
      await publishFile(world, { tree, text });
      world.typed.push(`# a byte of ${tree}/f changes on the disk of ${host.name}`);
      await writeFile(largePath(join(host.home, "data"), digestOf(text)), "!", { flag: "r+" });
      const { problems } = await fsck(world, host, "--repair");
      assert.deepEqual(
        problems.map(({ what, isRepaired }) => [what, isRepaired]),
        [[digestOf(text), true]],
      );
      await assertIntact(world, host);
    },
  },
} as const satisfies Record<string, Operation>;
