import assert from "node:assert/strict";
import type { Prng } from "../../../src/core/base/index.ts";
import { expectSignature } from "../minisign.ts";
import { isCalm, isCalmButForShares, trees } from "../model.ts";
import { filesOf, noticeFor, wasTakenDown } from "../notices.ts";
import type { Operation } from "../operation.ts";
import { addFiles, type Files, recordFiles, replacing } from "../publishing.ts";
import type { World } from "../world.ts";
import { collectEverywhere } from "./retention.ts";
import { signFile } from "./threshold-keys.ts";

/** Runs a command that changes a tree, and returns the resulting height. */
async function edit(world: World, tree: string, ...args: readonly string[]): Promise<number> {
  return JSON.parse(await world.type(...args, ...world.pool.key(tree), "-o", "json")).height;
}

const otherTree = ({ pool }: World, tree: string): string =>
  pool.tree(
    "edit",
    trees.filter((other) => other !== tree),
  );

/** Replaces a tree with two new files. A third one is excluded. */
async function publish(world: World, tree: string): Promise<number> {
  const files = new Map([..."ab"].map((name) => [name, world.pool.newText(tree, "small")]));
  const directory = await world.tree(new Map(files).set("c.tmp", ""));
  world.model.files.set(tree, files);
  return edit(world, tree, "publish", directory, tree, ...replacing, "--exclude", "*.tmp");
}

/** Rolls a tree back. Where hosts collect garbage, that may fail, and must then change nothing. */
async function restore(
  world: World,
  tree: string,
  { height, files }: { readonly height: number; readonly files: Files | undefined },
): Promise<void> {
  try {
    await edit(world, tree, "rollback", tree, String(height));
    world.model.files.set(tree, new Map(files));
  } catch (error) {
    if (!world.model.mayCollect) throw error;
    assert.match(String(error), /CONTENT_GONE|no server could provide/);
  }
}

/** A copy is killed and repeated, a stranger tries every edit, and two removals race. */
async function promote(world: World, random: Prng): Promise<void> {
  const { pool } = world;
  const source = pool.tree("edit");
  const tree = otherTree(world, source);
  await publish(world, source);
  const files = world.model.files.get(source);
  for (const text of files?.values() ?? []) pool.offer(tree, text);
  const copy = ["cp", source, tree, ...replacing];
  await world.breakOff(random.below(100), ...copy, ...pool.key(tree));
  const height = await edit(world, tree, ...copy);
  const { file } = await world.newKey("publisher");
  for (const args of [
    ["rm", `${tree}/a`],
    ["cp", `${source}/a`, `${tree}/c`],
  ])
    await assert.rejects(world.type(...args, "--key", file), /NOT_PERMITTED/);
  const removals = await Promise.allSettled([0, 1].map(() => edit(world, tree, "rm", `${tree}/a`)));
  for (const removal of removals)
    if (removal.status === "rejected") assert.match(String(removal.reason), /CONFLICT|NOT_FOUND/);
  await assert.rejects(world.type("cat", `${tree}/a`), /NOT_FOUND/);
  world.model.files.set(tree, new Map([["b", files?.get("b") ?? ""]]));
  await restore(world, tree, { height, files });
}

async function restoreCollected(world: World): Promise<void> {
  const tree = world.pool.tree("edit");
  const height = await publish(world, tree);
  const files = world.model.files.get(tree);
  for (let i = 0; i < 4; i++) await publish(world, tree);
  await collectEverywhere(world);
  await restore(world, tree, { height, files });
  await world.type("log", tree);
}

/** The source has a forged signature, which must not replace that of the writers. */
async function copySigned(world: World): Promise<void> {
  const { model, pool } = world;
  const tree = pool.use("edit", await signFile(world));
  const source = otherTree(world, tree);
  const text = pool.offer(source, pool.newText(tree));
  const forged = new Map([
    ["draft/f.rel", text],
    ["draft/f.rel.minisig", "forged"],
  ]);
  await addFiles(world, { tree: source, files: forged });
  model.files.get(source)?.delete("draft/f.rel.minisig");
  await assert.rejects(edit(world, tree, "rm", `${tree}/f.rel.minisig`), /USAGE/);
  const height = await edit(world, tree, "cp", `${source}/draft`, tree);
  recordFiles(world, tree, new Map([["f.rel", text]]));
  await expectSignature(world, { tree, path: "f.rel", text });
  if (model.mayCollect) return;
  await edit(world, tree, "rm", `${tree}/f.rel`);
  await assert.rejects(world.type("cat", `${tree}/f.rel.minisig`), /NOT_FOUND/);
  const { file, signer } = pool.publisher(tree);
  await world.type("rollback", tree, String(height), "--key", file);
  const { heights } = JSON.parse(await world.type("log", tree, "-n", "1", "-o", "json"));
  assert.equal(heights[0].publisher, signer.publicKey);
}

/** Copies any file to any tree. Only a takedown can be a reason to refuse that. */
async function copyAny(world: World, random: Prng): Promise<void> {
  const { model, pool } = world;
  const sources = filesOf(model).filter(({ text }) => pool.treesOf(text).length > 0);
  if (sources.length === 0) return;
  const source = pool.pick(sources);
  const [tree, path] = [otherTree(world, pool.use("edit", source.tree)), `f${random.below(5)}`];
  const text = pool.offer(tree, source.text);
  if (model.files.get(tree)?.get(path) === text) return;
  try {
    await edit(world, tree, "cp", `${source.tree}/${source.path}`, `${tree}/${path}`);
  } catch (error) {
    if (![source.tree, tree].some((one) => wasTakenDown(model, one, text))) throw error;
    return assert.match(String(error), /TAKEN_DOWN|CONTENT_GONE/);
  }
  assert.equal(noticeFor(model, tree, text), undefined, "taken-down content is refused");
  recordFiles(world, tree, new Map([[path, text]]));
}

async function removeAny(world: World): Promise<void> {
  const { model, pool } = world;
  const files = filesOf(model).filter(
    ({ tree, path }) => trees.includes(tree) && !path.includes("/"),
  );
  if (files.length === 0) return;
  const { tree, path } = pool.pick(files);
  await edit(world, pool.use("edit", tree), "rm", `${tree}/${path}`);
  model.files.get(tree)?.delete(path);
}

/** `rm`, `cp` and `rollback`. */
export const edits = {
  "a file is copied": { weight: 5, run: copyAny },
  "a file is removed": { weight: 2, run: removeAny },
  "a tree is promoted, edited and rolled back": { weight: 2, run: promote },
  "a tree is rolled back after a collection": {
    weight: 1,
    isSteady: true,
    when: isCalm,
    run: restoreCollected,
  },
  "a signed file is copied, removed and restored": {
    weight: 2,
    when: (model) => isCalmButForShares(model) && model.holdsKey && model.threshold === 1,
    run: copySigned,
  },
} as const satisfies Record<string, Operation>;
