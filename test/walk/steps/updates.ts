import assert from "node:assert/strict";
import type { Prng } from "../../../src/core/base/index.ts";
import { until } from "../../support/until.ts";
import type { Operation } from "../operation.ts";
import { addFiles, recordFiles, replaceTree, replacing } from "../publishing.ts";
import { sameText, statusOf, type World } from "../world.ts";
import { relayWrongBytes } from "./relays.ts";

/** Time within which an update must be published, and then at every honest host, whatever a liar does, milliseconds. */
const soonMs = 14_000;

async function reachesAllSoon({ honestHosts }: World): Promise<void> {
  const heights = async (): Promise<readonly number[]> =>
    (await Promise.all(honestHosts.map(({ url }) => statusOf(url)))).map((one) => one?.height ?? 0);
  const newest = Math.max(...(await heights()));
  await until(
    async () => Math.min(...(await heights())) >= newest,
    soonMs,
    "every host has the update",
  );
}

/** Changes a few files of a tree, and deletes some. */
async function publish(world: World, random: Prng): Promise<void> {
  const { model, pool } = world;
  const tree = pool.tree("publish");
  // Directories have files that the writers generate.
  const files = new Map([...(model.files.get(tree) ?? [])].filter(([path]) => !path.includes("/")));
  for (let i = random.below(3); i >= 0; i--) files.set(`f${random.below(5)}`, pool.text(tree));
  while (files.size > 3) files.delete([...files.keys()][random.below(3)] ?? "");
  await replaceTree(world, { tree, files });
}

async function writeSameFile(world: World): Promise<void> {
  const { pool } = world;
  const tree = pool.tree("publish");
  const first = pool.text(tree, "small");
  const texts = [first, pool.text(tree, "small", first)];
  const directories = await Promise.all(texts.map((text) => world.tree(new Map([["f", text]]))));
  const ran = await Promise.allSettled(
    directories.map((directory) => world.type("publish", directory, tree, ...pool.key(tree))),
  );
  for (const one of ran)
    if (one.status === "rejected") assert.match(String(one.reason), /CONFLICT/);
  const done = texts.filter((_, i) => ran[i]?.status === "fulfilled");
  assert.ok(done.length > 0, "one of them is done");
  const text = await world.type("cat", `${tree}/f`);
  assert.ok(done.includes(text), "the file is one of the two, whole");
  recordFiles(world, tree, new Map([["f", text]]));
}

async function repeatUpload(world: World, random: Prng): Promise<void> {
  const { pool } = world;
  const tree = pool.tree("publish");
  const files = new Map([["large", pool.newText(tree, "large")]]);
  const key = pool.key(tree);
  const command = ["publish", await world.tree(files), tree, ...replacing, ...key];
  await world.breakOff(random.below(200), ...command);
  await replaceTree(world, { tree, files }, ...key);
}

async function growFile(world: World, random: Prng): Promise<void> {
  const tree = world.pool.tree("delta");
  let text = world.model.files.get(tree)?.get("growing") ?? "".padEnd(270_000, "first ");
  for (let version = 0; version < 2; version++) {
    text += `${random.next()}`;
    await addFiles(world, { tree, files: new Map([["growing", text]]) });
  }
}

async function fetchDuringUpload(world: World, random: Prng): Promise<void> {
  const tree = world.pool.tree("publish");
  const drawn = (bytes: number): ReadonlyMap<string, string> =>
    new Map([..."abc"].map((name) => [name, `${random.next()}`.padEnd(bytes, name)]));
  const files = drawn(4 * 2 ** 20);
  await relayWrongBytes(world, tree, files.get("a") ?? "");
  await replaceTree(world, { tree, files });
  sameText(await world.type("cat", `${tree}/a`), files.get("a") ?? "", `${tree}/a`);
  // Else every later step would read them again.
  await replaceTree(world, { tree, files: drawn(1) });
}

async function publishSoon(world: World, random: Prng): Promise<void> {
  const tree = world.pool.tree("publish");
  // Large enough to be fetched in parts. The second round replaces it, or every later step would read it again.
  for (const bytes of [5 * 2 ** 20, 1]) {
    const files = new Map(
      [..."abcde"].map((name, i) => [
        name,
        `${random.next()}`.padEnd(i === 0 ? bytes : 1000, name),
      ]),
    );
    const startedMs = performance.now();
    await addFiles(world, { tree, files });
    assert.ok(performance.now() < startedMs + soonMs, "no writer holds up a publisher");
    await reachesAllSoon(world);
  }
}

/** Ordinary updates. */
export const updates = {
  publish: { weight: 6, run: publish },
  "two publishers write the same file": { weight: 3, run: writeSameFile },
  "an upload breaks off, and is repeated": { weight: 3, run: repeatUpload },
  "a large file grows a little": { weight: 3, run: growFile },
  "other writers fetch while an upload goes on": { weight: 1, run: fetchDuringUpload },
  "every host has an update soon": {
    weight: 2,
    isSteady: true,
    when: ({ stopped, wrongClocks }) => stopped.size + wrongClocks.size === 0,
    run: publishSoon,
  },
} as const satisfies Record<string, Operation>;
