import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parse, stringify } from "smol-toml";
import type { CollectionReport, FsckReport } from "../../../src/app/shared/api/index.ts";
import { defined, type Prng } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { decodeHeightRecord, stateKeys } from "../../../src/core/mirror/index.ts";
import { largePath } from "../../support/storage/large-files.ts";
import type { Operation } from "../operation.ts";
import { eventually } from "../settled.ts";
import { anyWriter, isCalm, mayLackPast, statusOf, type WalkHost, type World } from "../world.ts";
import { signsAgain, start, stop } from "./accidents.ts";
import { endEpoch } from "./members.ts";

const digestOf = (text: string): string => sha256(Buffer.from(text));

/** Publishes a file, and waits until every honest host serves it. */
export async function publishFile(
  world: World,
  {
    tree,
    path = "f",
    text,
  }: { readonly tree: string; readonly path?: string; readonly text: string },
  ...options: readonly string[]
): Promise<{ readonly height: number; readonly uploadedBytes: number }> {
  const files = new Map([[path, text]]);
  const flags = ["--delete", "--key", world.net.publisherKey, "-o", "json", ...options];
  const published = JSON.parse(
    await world.type("publish", await world.tree(files), tree, ...flags),
  );
  world.model.files.set(tree, files);
  for (const { name, url } of world.honestHosts)
    await eventually(async () => {
      const height = (await statusOf(url))?.height ?? 0;
      assert.ok(
        height >= published.height,
        `${name} serves height ${published.height}, not ${height}`,
      );
    });
  return published;
}

/** Runs `smalti gc`. A host may refuse while it catches up, but not for long. */
export async function collect(world: World, { home }: WalkHost): Promise<CollectionReport> {
  world.model.mayCollect = true;
  let outcome = Promise.resolve("");
  await eventually(async () => {
    outcome = world.run(["gc", "--home", home, "-o", "json"]);
    await outcome.catch((error: unknown) => assert.doesNotMatch(String(error), /try again later/));
  });
  return JSON.parse(await outcome);
}

async function fsck(
  world: World,
  { home }: WalkHost,
  ...options: readonly string[]
): Promise<FsckReport> {
  return JSON.parse(await world.run(["fsck", "--home", home, "-o", "json", ...options]));
}

async function assertIntact(world: World, host: WalkHost): Promise<void> {
  if (!mayLackPast(world.model, host.name)) await fsck(world, host);
}

/** Restarts hosts in turn with a short retention. It never grows, since no host may have the content for that. */
async function limitRetention(world: World, random: Prng): Promise<void> {
  const { model } = world;
  const spared = random.below(3) === 0 ? anyWriter(model, random) : undefined;
  const history = random.below(2) === 0 ? "epoch" : "all";
  model.mayCollect = true;
  model.dropsHistory ||= history === "epoch";
  if (model.dropsHistory) model.log.clear();
  for (const { name } of world.honestHosts)
    if (mayLackPast(model, name)) model.limitedLate.add(name);
  for (const { name, home } of world.honestHosts) {
    if (name === spared || model.retention.has(name)) continue;
    const heights = 1 + random.below(3);
    const retain = { heights: `${heights}`, history, every_s: random.below(2) === 0 ? 5 : 3600 };
    const file = join(home, "config", "config.toml");
    world.typed.push(`kill ${name} # and set [retain] to ${JSON.stringify(retain)}`);
    await stop(world, name);
    await writeFile(file, stringify({ ...parse(await readFile(file, "utf8")), retain }));
    model.retention.set(name, heights);
    await start(world, name);
    if (model.writers.includes(name)) await signsAgain(world, name);
  }
}

/** Returns `Last-Modified` of the files outside `kept`, which comes from the path history. */
async function datesAt({ model }: World, { url }: WalkHost): Promise<ReadonlyMap<string, unknown>> {
  const dates = new Map<string, unknown>();
  for (const [tree, files] of [...model.files].filter(([name]) => name !== "kept"))
    for (const path of files.keys()) {
      const { headers } = await fetch(`${url}/${tree}/${path}`, { method: "HEAD" });
      assert.ok(headers.has("last-modified"), `${url}/${tree}/${path} has a date`);
      dates.set(`${tree}/${path}`, headers.get("last-modified"));
    }
  return dates;
}

/** After a collection, a host has exactly the versions of `kept/f` that it must retain. */
async function assertCollects(
  world: World,
  host: WalkHost,
  versions: ReadonlyMap<number, string>,
): Promise<void> {
  const { retention, named, protocol } = world.model;
  const { newest } = (await collect(world, host)).heights;
  const from = newest + 1 - (retention.get(host.name) ?? newest);
  for (const [height, text] of [...named, ...versions]) {
    const what = `height ${height} of ${newest} at ${host.name}`;
    const isKept = height >= from || named.has(height);
    const response = await fetch(`${host.url}/@${height}/kept/f`);
    const body = await response.text();
    assert.equal(response.status, isKept ? 200 : 410, what);
    if (isKept) assert.equal(body, text, what);
    const blob = await fetch(`${host.url}/.smalti/blob/sha256/${digestOf(text)}`, {
      method: "HEAD",
    });
    const isNewest = text === world.model.files.get("kept")?.get("f");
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
    when: ({ stopped, wrongClocks }) => stopped.size + wrongClocks.size === 0,
    run: limitRetention,
  },
  "a height gets a name": {
    weight: 2,
    isSteady: true,
    run: async (world, random) => {
      const text = `${random.next()} named`;
      const { height } = await publishFile(world, { tree: "kept", text });
      const options = ["--height", `${height}`, "--key", world.net.publisherKey];
      await world.type("snapshot", "create", `name-${height}`, ...options);
      world.model.named.set(height, text);
    },
  },
  "all hosts collect garbage": {
    weight: 6,
    isSteady: true,
    // A host that restored a snapshot waits for all writers.
    when: ({ stopped, wrongClocks }) => stopped.size + wrongClocks.size === 0,
    run: async (world, random) => {
      // A host sends its own time while that of a change is ahead.
      await sleep(10_000);
      const dates = await datesAt(world, defined(world.honestHosts[0], "a host"));
      const versions = new Map<number, string>();
      for (const bytes of [200_000, 20, 20]) {
        const text = `${random.next()}`.padEnd(bytes, "v");
        versions.set((await publishFile(world, { tree: "kept", text })).height, text);
      }
      for (const host of world.honestHosts) {
        await assertCollects(world, host, versions);
        assert.deepEqual(await datesAt(world, host), dates);
        await assertIntact(world, host);
      }
    },
  },
  "running hosts are checked while the state changes": {
    weight: 3,
    isSteady: true,
    run: async (world, random) => {
      let isChanging = true;
      const change = async (): Promise<void> => {
        await publishFile(world, { tree: "kept", text: `${random.next()}` });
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
      const text = "".padEnd(200_000, `${random.next()} `);
      await publishFile(world, { tree: "damaged", text });
      world.typed.push(`# a byte of damaged/f changes on the disk of ${host.name}`);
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
