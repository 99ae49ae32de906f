import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type { MirrorClient } from "../../../src/app/client/verify/index.ts";
import { defined, type Prng } from "../../../src/core/base/index.ts";
import { until } from "../../support/until.ts";
import { expectSignature } from "../minisign.ts";
import { isCalm, isCalmButForShares, type Model, type Release, trees } from "../model.ts";
import type { Operation } from "../operation.ts";
import { digestOf } from "../pool.ts";
import { recordFiles } from "../publishing.ts";
import { addOffer, mayPublishAlone, mustWait } from "../rights.ts";
import type { World } from "../world.ts";
import { grant, mayGrant, revoke } from "./grants.ts";

/** Longer than a walk takes. */
const laterMs = 6 * 3_600_000;
/** Time until a release is readable after it was lifted, milliseconds. */
const openMs = 30_000;

/** What waits for its time is nowhere to be read. */
export async function compareEmbargoes({ model }: World, client: MirrorClient): Promise<void> {
  if (model.embargoes.size === 0) return;
  const head = await client.newestHead();
  for (const [id, { tree, files }] of model.embargoes) {
    if (model.delayed.has(id)) continue;
    const leaves = await client.leaves(head, tree);
    for (const path of files.keys()) assert.ok(!leaves.has(path), `${tree}/${path} is sealed`);
  }
}

const freeTrees = ({ embargoes: waiting }: Model): readonly string[] =>
  trees.filter((tree) => ![...waiting.values()].some((release) => release.tree === tree));

async function publishLater(world: World, random: Prng, rule?: Release["rule"]): Promise<void> {
  const { model, pool } = world;
  const [tree, name] = [pool.tree("embargo", freeTrees(model)), `later-${random.next()}`];
  // No text of the pool is valid for Nix.
  const [path, format] = rule === "unsignable" ? [`${name}.narinfo`, "nix"] : [name, "minisign"];
  const files = new Map([
    [path, pool.text(tree, "small")],
    [`${name}-more`, pool.text(tree)],
  ]);
  if (rule !== undefined) {
    const pattern = `${pool.use("signing", tree)}/${path}`;
    await world.type("key", "sign", "joint", pattern, "--as", format, ...world.signing());
  }
  const publisher = pool.publisher(tree);
  const at = new Date(Date.now() + laterMs).toISOString();
  const how = ["--embargo", at, "-o", "json", "--key", publisher.file];
  const said = await world.type("publish", await world.tree(files), tree, ...how);
  model.embargoes.set((JSON.parse(said) as { id: string }).id, { tree, publisher, files, rule });
}

function forget({ embargoes: waiting, stuck, delayed }: Model, id: string): void {
  for (const ids of [waiting, stuck, delayed]) ids.delete(id);
}

/** Waits for a release whose time has come, or for the report that it cannot be signed. */
export async function settleRelease(world: World, id: string): Promise<void> {
  const { model } = world;
  const release = defined(model.embargoes.get(id), "a release");
  const { tree, files, rule } = release;
  model.stuck.delete(id);
  if (mustWait(model, release)) return void model.delayed.add(id);
  if (rule === "unsignable" || (rule === "signable" && !model.holdsKey)) {
    model.stuck.add(id);
    const isStuck = async (): Promise<boolean> => /stuck/.test(await world.type("why", tree));
    return until(isStuck, openMs, "smalti why says that the release is stuck");
  }
  forget(model, id);
  const [path, text] = defined([...files][0], "a file");
  const isThere = async (): Promise<boolean> =>
    (await world.type("cat", `${tree}/${path}`).catch(() => undefined)) === text;
  await until(isThere, openMs, `${tree}/${path} appears`);
  recordFiles(world, tree, files);
  if (rule !== undefined) await expectSignature(world, { tree, path, text });
}

/** The oldest closed embargo whose outcome the model can predict: signing needs a quorum of the shares. */
function nextToLift(model: Model): string | undefined {
  const closed = [...model.embargoes].filter(([id]) => !model.lifted.has(id));
  return closed.find(([, { rule }]) => rule === undefined || isCalmButForShares(model))?.[0];
}

async function lift(world: World): Promise<void> {
  const { model, net } = world;
  const id = defined(nextToLift(model), "a closed embargo");
  const release = defined(model.embargoes.get(id), "a release");
  const lifting = world.type("embargo", "lift", id, "--key", net.publisherKey);
  const isRefused = await lifting.then(
    () => false,
    (error: unknown) => {
      if (mayPublishAlone(model, release.publisher, release.tree)) throw error;
      assert.match(String(error), /it stays encrypted.*NOT_PERMITTED/s);
      return true;
    },
  );
  if (isRefused) return;
  model.lifted.add(id);
  addOffer(model, release.publisher, release);
  await settleRelease(world, id);
}

async function withdraw(world: World): Promise<void> {
  const { model, net } = world;
  const [id = ""] = model.embargoes.keys();
  await world.type("embargo", "withdraw", id, "--key", net.publisherKey).catch((error: unknown) => {
    // It has appeared meanwhile.
    if (!model.delayed.has(id) || !/NOT_FOUND|NOT_PENDING/.test(String(error))) throw error;
  });
  forget(model, id);
}

/** A release that cannot appear must not be readable by its hash either. */
async function fallDueWithoutGrant(world: World, random: Prng): Promise<void> {
  const { model, pool, net } = world;
  const [tree, publisher] = [pool.tree("embargo", freeTrees(model)), pool.pick(pool.publishers)];
  const text = pool.newText(tree);
  await grant(world, { group: [publisher], trees: [tree] });
  const how = [
    "--embargo",
    new Date(Date.now() + 3 * openMs).toISOString(),
    "--key",
    publisher.file,
  ];
  const directory = await world.tree(new Map([["blocked", text]]));
  const { id } = JSON.parse(await world.type("publish", directory, tree, ...how, "-o", "json"));
  model.lifted.add(id);
  if (model.protocol < 5 || random.below(4) === 0) await revoke(world, publisher);
  else await grant(world, { group: pool.publishers, trees: [tree], needs: 2 });
  await sleep(6 * openMs);
  for (const { name, url } of world.honestHosts) {
    const { ok } = await fetch(`${url}/.smalti/blob/sha256/${digestOf(text)}`, { method: "HEAD" });
    assert.ok(!ok, `${name} serves a release that cannot appear`);
  }
  await world.type("embargo", "withdraw", id, "--key", net.publisherKey);
}

const hasCapacity = (model: Model): boolean => freeTrees(model).length > 0;
const maySign = (model: Model): boolean =>
  hasCapacity(model) && model.hasKey && model.threshold === 1;

export const embargoes = {
  "publish a release that appears later": { weight: 4, when: hasCapacity, run: publishLater },
  "publish a signed release that appears later": {
    weight: 3,
    when: maySign,
    run: (world, random) => publishLater(world, random, "signable"),
  },
  "publish a later release that its rule cannot sign": {
    weight: 2,
    when: maySign,
    run: (world, random) => publishLater(world, random, "unsignable"),
  },
  "a release appears": { weight: 6, when: (model) => nextToLift(model) !== undefined, run: lift },
  "a release falls due without its grant": {
    weight: 1,
    isSteady: true,
    when: (model) => hasCapacity(model) && mayGrant(model) && isCalm(model),
    run: fallDueWithoutGrant,
  },
  "a release is withdrawn": {
    weight: 2,
    when: ({ embargoes: waiting }) => waiting.size > 0,
    run: withdraw,
  },
} as const satisfies Record<string, Operation>;
