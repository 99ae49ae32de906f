import assert from "node:assert/strict";
import type { Prng } from "../../../src/core/base/index.ts";
import { editConfig } from "../../support/hosts/edit-config.ts";
import type { Model, Notice, Publisher, TreeFile } from "../model.ts";
import { trees } from "../model.ts";
import { filesOf, noticeFor } from "../notices.ts";
import type { Operation } from "../operation.ts";
import { digestOf } from "../pool.ts";
import { publishFile } from "../publishing.ts";
import { eventually } from "../settled.ts";
import type { World } from "../world.ts";
import { reconfigure } from "./accidents.ts";
import { grant, mayGrant } from "./grants.ts";
import { endEpoch } from "./members.ts";
import { collect, collectEverywhere, mayCollectNow } from "./retention.ts";

const byHash = (text: string): string => `/.smalti/blob/sha256/${digestOf(text)}`;

const hasNotices = ({ protocol }: Model): boolean => protocol >= 4;
const isQuiet = (model: Model): boolean => hasNotices(model) && mayCollectNow(model);

async function assertStatus(world: World, status: number, ...paths: string[]): Promise<void> {
  for (const { url } of world.honestHosts)
    for (const path of paths)
      await eventually(async () => {
        assert.equal((await fetch(url + path, { method: "HEAD" })).status, status, url + path);
      });
}

interface Takedown {
  readonly text: string;
  /** Default: the hash of the text. */
  readonly file?: Omit<TreeFile, "text"> | undefined;
  /** Default: the administrators. */
  readonly by?: Publisher | undefined;
}

export async function takeDown(world: World, { text, file, by }: Takedown): Promise<Notice> {
  const { model } = world;
  const target = file === undefined ? digestOf(text) : `${file.tree}/${file.path}`;
  const keys = by === undefined ? world.signing() : ["--key", by.file];
  const said = await world.type("takedown", target, "--reason", "leak", ...keys, "-o", "json");
  const { number } = JSON.parse(said) as Pick<Notice, "number">;
  const scope = by && (file === undefined ? model.rights.get(by)?.trees : [file.tree]);
  const known = model.notices.find((one) => one.number === number);
  const notice = known ?? { number, text, trees: scope, isLifted: false };
  if (known === undefined) model.notices.push(notice);
  for (const one of filesOf(model))
    if (noticeFor(model, one.tree, one.text) !== undefined)
      model.noticed.set(`${one.tree}/${one.path}`, one.text);
  return notice;
}

async function lift(world: World, notice: Notice, by?: Publisher): Promise<void> {
  const keys = by === undefined ? world.signing() : ["--key", by.file];
  await world.type("takedown", "lift", `${notice.number}`, "--reason", "a mistake", ...keys);
  notice.isLifted = true;
}

/** The texts of the pool that are published or wait for it, and have no notice there. */
function targetsIn({ model, pool }: World): readonly (TreeFile & { readonly waits: boolean })[] {
  const releases = [
    ...model.offers.filter(({ isWaiting }) => isWaiting).slice(-3),
    ...model.offers.slice(-1),
    ...model.embargoes.values(),
  ];
  const waiting = releases.flatMap(({ tree, files }) =>
    [...files].map(([path, text]) => ({ tree, path, text, waits: true })),
  );
  return [...filesOf(model).map((file) => ({ ...file, waits: false })), ...waiting].filter(
    ({ tree, text }) => pool.treesOf(text).length > 0 && noticeFor(model, tree, text) === undefined,
  );
}

async function takeDownAny(world: World, random: Prng): Promise<void> {
  const { pool } = world;
  const targets = targetsIn(world);
  if (targets.length === 0) return;
  const waiting = targets.filter(({ waits }) => waits);
  const file = pool.pick(waiting.length > 0 && random.below(2) === 0 ? waiting : targets);
  const tree = pool.use("takedown", file.tree);
  const by = random.below(2) === 0 ? undefined : pool.publisher(tree);
  const isNamed = !file.waits && random.below(2) === 0;
  await takeDown(world, { text: file.text, file: isNamed ? file : undefined, by });
}

/** The file stays in its tree, so every host that joins or loses its disk later must do without it. */
async function takeDownAndErase(world: World, random: Prng): Promise<void> {
  const { pool } = world;
  const tree = pool.tree("takedown");
  const text = pool.newText(tree);
  await publishFile(world, { tree, text });
  const by = random.below(2) === 0 ? undefined : pool.publisher(tree);
  const notice = await takeDown(world, { text, file: { tree, path: "f" }, by });
  await assert.rejects(world.type("cat", `${tree}/f`), /exit 10/);
  await assertStatus(world, 451, `/${tree}/f`, byHash(text));
  await collectEverywhere(world);
  // Now the newest state has a file that no host can supply, and no notice in force.
  if (random.below(2) === 0) await lift(world, notice, by);
}

async function takeDownAndLift(world: World, random: Prng): Promise<void> {
  const { pool } = world;
  const tree = pool.tree("takedown");
  const [text, by] = [pool.newText(tree), pool.publisher(tree)];
  await publishFile(world, { tree, text });
  const notice = await takeDown(world, { text, by });
  await assertStatus(world, 451, byHash(text));
  if (random.below(2) === 0) await endEpoch(world);
  await lift(world, notice, by);
  await assertStatus(world, 200, `/${tree}/f`, byHash(text));
  world.model.noticed.delete(`${tree}/f`);
}

async function takeDownRival(world: World, random: Prng): Promise<void> {
  const { pool } = world;
  const tree = pool.tree("takedown");
  const own = pool.tree(
    "takedown",
    trees.filter((other) => other !== tree),
  );
  const [rival, text] = [pool.pick(pool.publishers), pool.newText(tree)];
  await grant(world, { group: [rival], trees: [own] });
  const notice = takeDown(world, { text, by: rival });
  if (random.below(2) === 0) await notice;
  await Promise.all([notice, publishFile(world, { tree, text })]);
  const file = { tree, path: "f" };
  await assert.rejects(takeDown(world, { text, file, by: rival }), /NOT_PERMITTED/);
  await collectEverywhere(world);
  await assertStatus(world, 200, `/${tree}/f`, byHash(text));
}

/** The host must fetch the file again, and go on with the heights that followed. */
async function eraseLocally(world: World): Promise<void> {
  const { pool } = world;
  const [tree, host] = [pool.tree("takedown"), pool.pick(world.honestHosts)];
  const text = pool.newText(tree);
  const local = (...args: string[]) =>
    world.run(["takedown", ...args, "--local", "--home", host.home]);
  await publishFile(world, { tree, text });
  await assertStatus(world, 200, byHash(text));
  await local(digestOf(text), "--reason", "a mistake");
  await collect(world, host);
  assert.equal((await fetch(host.url + byHash(text), { method: "HEAD" })).status, 451);
  await local("lift", digestOf(text));
  await assertStatus(world, 200, `/${tree}/f`, byHash(text));
}

async function eraseAtOnce(world: World): Promise<void> {
  Object.assign(world.model, { erasesAtOnce: true, mayCollect: true });
  for (const { name } of world.honestHosts)
    await reconfigure(world, name, (home) => editConfig(home, { takedowns: { erase_after_s: 0 } }));
}

/** Takedowns, and publishers who misuse them. */
export const takedowns = {
  "hosts erase without a delay": {
    weight: 1,
    isSteady: true,
    isOpening: true,
    when: (model) => mayCollectNow(model) && !model.erasesAtOnce,
    run: (world, random) => (random.below(2) === 0 ? eraseAtOnce(world) : Promise.resolve()),
  },
  "a text is taken down": {
    weight: 8,
    when: (model) => hasNotices(model) && model.files.size > 0,
    run: takeDownAny,
  },
  "a notice is lifted": {
    weight: 5,
    when: ({ notices }) => notices.some(({ isLifted }) => !isLifted),
    run: (world) =>
      lift(world, world.pool.pick(world.model.notices.filter(({ isLifted }) => !isLifted))),
  },
  "hosts erase what is taken down": {
    weight: 8,
    isSteady: true,
    when: (model) => mayCollectNow(model) && model.notices.some(({ isLifted }) => !isLifted),
    run: collectEverywhere,
  },
  "a file is taken down and erased": {
    weight: 1,
    isSteady: true,
    when: isQuiet,
    run: takeDownAndErase,
  },
  "a takedown is lifted": {
    weight: 1,
    isSteady: true,
    when: (model) => isQuiet(model) && !model.erasesAtOnce,
    run: takeDownAndLift,
  },
  "an operator erases a file, and lifts that": {
    weight: 1,
    isSteady: true,
    when: isQuiet,
    run: eraseLocally,
  },
  "a publisher takes down what another one publishes": {
    weight: 1,
    isSteady: true,
    when: (model) => isQuiet(model) && mayGrant(model),
    run: takeDownRival,
  },
} as const satisfies Record<string, Operation>;
