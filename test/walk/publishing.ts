import assert from "node:assert/strict";
import { eventually } from "./settled.ts";
import { statusOf, type World } from "./world.ts";

/** Updates that must succeed, by any publisher of the pool who may make them. */

export type Files = ReadonlyMap<string, string>;

interface Published {
  readonly height: number;
  readonly uploadedBytes: number;
}

/** Options with which an update deletes whatever else its tree has. */
export const replacing: readonly string[] = ["--delete", "--max-delete", "100%"];

async function publish(
  world: World,
  { tree, files }: { readonly tree: string; readonly files: Files },
  flags: readonly string[],
): Promise<Published> {
  const key = flags.includes("--key") ? [] : world.pool.key(tree);
  const directory = await world.tree(files);
  return JSON.parse(await world.type("publish", directory, tree, ...key, ...flags, "-o", "json"));
}

/** Records acknowledged files beside those that a tree has. */
export function recordFiles({ model }: World, tree: string, files: Files): void {
  model.files.set(tree, new Map([...(model.files.get(tree) ?? []), ...files]));
}

export async function addFiles(
  world: World,
  content: { readonly tree: string; readonly files: Files },
  ...flags: readonly string[]
): Promise<Published> {
  const published = await publish(world, content, flags);
  recordFiles(world, content.tree, content.files);
  return published;
}

export async function replaceTree(
  world: World,
  content: { readonly tree: string; readonly files: Files },
  ...flags: readonly string[]
): Promise<Published> {
  const published = await publish(world, content, [...replacing, ...flags]);
  world.model.files.set(content.tree, new Map(content.files));
  return published;
}

/** Waits until every honest host serves a height. */
export async function reachesAllHosts(world: World, height: number): Promise<void> {
  for (const { name, url } of world.honestHosts)
    await eventually(async () => {
      const served = (await statusOf(url))?.height ?? 0;
      assert.ok(served >= height, `${name} serves height ${height}, not ${served}`);
    });
}

/** Replaces a tree by one file, and waits until every honest host serves it. */
export async function publishFile(
  world: World,
  {
    tree,
    path = "f",
    text,
  }: { readonly tree: string; readonly path?: string; readonly text: string },
  ...flags: readonly string[]
): Promise<Published> {
  const published = await replaceTree(world, { tree, files: new Map([[path, text]]) }, ...flags);
  await reachesAllHosts(world, published.height);
  return published;
}
