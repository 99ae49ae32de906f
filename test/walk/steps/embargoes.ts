import assert from "node:assert/strict";
import type { MirrorClient } from "../../../src/app/client/trees/index.ts";
import { defined, type Prng } from "../../../src/core/base/index.ts";
import { until } from "../../support/until.ts";
import type { Operation } from "../operation.ts";
import { assertSigned } from "../signify.ts";
import { isCalmButForShares, type Model, type Release, type World } from "../world.ts";

/** Longer than a walk takes. */
const laterMs = 6 * 3_600_000;
/** Time until a release is readable after it was lifted, milliseconds. */
const openMs = 30_000;

/** What waits for its time is nowhere to be read. */
export async function compareEmbargoes({ model }: World, client: MirrorClient): Promise<void> {
  if (model.embargoes.size === 0) return;
  const head = await client.newestHead();
  for (const { tree, files } of model.embargoes.values()) {
    const leaves = await client.leaves(head, tree);
    for (const path of files.keys()) assert.ok(!leaves.has(path), `${tree}/${path} is sealed`);
  }
}

async function publishLater(world: World, random: Prng, rule?: Release["rule"]): Promise<void> {
  const tree = `later${random.next()}`;
  // Signify embeds the text, which must end with a newline.
  const files = new Map([
    ["small", `${random.next()}${rule === "signable" ? "\n" : ""}`],
    ["large", `${random.next()}`.repeat(1 + random.below(24_000))],
  ]);
  if (rule !== undefined)
    await world.type(
      "key",
      "sign",
      "joint",
      `${tree}/small`,
      "--as",
      "signify",
      ...world.signing(),
    );
  const at = new Date(Date.now() + laterMs).toISOString();
  const how = ["--embargo", at, "-o", "json", "--key", world.net.publisherKey];
  const said = await world.type("publish", await world.tree(files), tree, ...how);
  world.model.embargoes.set((JSON.parse(said) as { id: string }).id, { tree, files, rule });
}

/** Waits for a release whose time has come, and for its signature. */
export async function appears(world: World, id: string): Promise<void> {
  const { model } = world;
  const { tree, files, rule } = defined(model.embargoes.get(id), "a release");
  model.embargoes.delete(id);
  model.stuck.delete(id);
  const isThere = (): Promise<boolean> =>
    world.type("cat", `${tree}/small`).then(
      (text) => text === files.get("small"),
      () => false,
    );
  await until(isThere, openMs, `${tree} appears`);
  model.files.set(tree, files);
  if (rule === undefined) return;
  const signature = await world.type("cat", `${tree}/small.sig`);
  await assertSigned(world, files.get("small") ?? "", signature);
  files.set("small.sig", signature);
}

/** The oldest closed embargo whose outcome the model can predict: signing needs a quorum of the shares. */
function nextToLift(model: Model): string | undefined {
  const closed = [...model.embargoes].filter(([id]) => !model.stuck.has(id));
  return closed.find(([, { rule }]) => rule === undefined || isCalmButForShares(model))?.[0];
}

async function lift(world: World): Promise<void> {
  const { model, net } = world;
  const id = defined(nextToLift(model), "a closed embargo");
  const rule = model.embargoes.get(id)?.rule;
  model.lifted.add(id);
  await world.type("embargo", "lift", id, "--key", net.publisherKey);
  if (rule === undefined || (rule === "signable" && model.holdsKey)) return appears(world, id);
  model.stuck.add(id);
  const isStuck = async (): Promise<boolean> =>
    /stuck/.test(await world.type("why", model.embargoes.get(id)?.tree ?? ""));
  await until(isStuck, openMs, "smalti why says that the release is stuck");
}

const hasCapacity = ({ embargoes: waiting }: Model): boolean => waiting.size < 3;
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
  "a release is withdrawn": {
    weight: 2,
    when: ({ embargoes: waiting }) => waiting.size > 0,
    run: async (world) => {
      const { model, net } = world;
      const [id = ""] = model.embargoes.keys();
      await world.type("embargo", "withdraw", id, "--key", net.publisherKey);
      model.embargoes.delete(id);
      model.stuck.delete(id);
    },
  },
} as const satisfies Record<string, Operation>;
