import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { scanDirectory } from "../../../src/app/client/local/index.ts";
import { type PlannedChange, publishStream } from "../../../src/app/client/publish/index.ts";
import { limits, type Prng } from "../../../src/core/base/index.ts";
import { assertIntact } from "../intact.ts";
import { anyWriter, isCalm, type Model, type Publisher } from "../model.ts";
import type { Operation } from "../operation.ts";
import { digestOf } from "../pool.ts";
import { addFiles, type Files, recordFiles } from "../publishing.ts";
import { addOffer } from "../rights.ts";
import { eventually } from "../settled.ts";
import type { World } from "../world.ts";
import { accidents, signsAgain, start, stop } from "./accidents.ts";
import { newPath } from "./builders.ts";
import { endEpoch } from "./members.ts";
import { collectEverywhere } from "./retention.ts";

interface StagedUpdate {
  readonly tree: string;
  readonly publisher: Publisher;
  readonly files: Files;
}

/** Publishes files with one change in each part. `between` runs after the second change was taken. */
async function publishInParts(
  world: World,
  { tree, publisher, files }: StagedUpdate,
  between: () => Promise<void>,
): Promise<void> {
  const scanned = await scanDirectory(await world.tree(files));
  async function* changes(): AsyncGenerator<PlannedChange> {
    for (const [i, [path, local]] of [...scanned].entries()) {
      yield { path, leaf: local.leaf, expect: "anything", local };
      if (i === 1) await between();
    }
  }
  world.typed.push(`# ${[...files.keys()].join(", ")} go to the tree ${tree} in parts`);
  world.model.unfinishedStages++;
  await publishStream({
    trust: world.net.trust,
    writers: world.writers,
    signer: publisher.signer,
    tree,
    baseHeight: 0,
    changes: changes(),
    partBytes: 1,
  });
  world.model.unfinishedStages--;
  recordFiles(world, tree, files);
}

function drawUpdate({ pool }: World, tree: string, paths: Iterable<string>): StagedUpdate {
  const files = new Map([...paths].map((path) => [path, pool.text(tree)]));
  return { tree, publisher: pool.publisher(tree), files };
}

const mayStage = ({ unfinishedStages }: Model): boolean =>
  unfinishedStages < limits.stagesPerPublisherMax;

const abandon = (): Promise<void> => Promise.reject(new Error("abandoned"));

/** An update goes in parts, at times after an attempt that was abandoned, while another one changes the same tree. */
async function stageUpdate(
  world: World,
  random: Prng,
  interrupt?: (tree: string) => Promise<void>,
): Promise<void> {
  const tree = world.pool.tree("stage");
  if (random.below(3) === 0)
    await assert.rejects(
      publishInParts(world, drawUpdate(world, tree, "axy"), abandon),
      /abandoned/,
    );
  await publishInParts(world, drawUpdate(world, tree, "abc"), async () => {
    await addFiles(world, drawUpdate(world, tree, "d"));
    await interrupt?.(tree);
    const client = world.reader(world.honest);
    const leaf = (await client.leaves(await client.newestHead(), tree)).get("a");
    const before = world.model.files.get(tree)?.get("a");
    const digest = leaf?.kind === "file" ? leaf.digest : undefined;
    assert.equal(digest, before && digestOf(before), "no part is visible yet");
  });
}

/** Sends the first parts of an update. Any steps may come before the rest, and may be a reason to refuse it. */
async function openStage(world: World): Promise<void> {
  const path = newPath(world);
  const update = drawUpdate(
    world,
    world.pool.tree("stage"),
    [..."abc"].map((prefix) => `${prefix}-${path}`),
  );
  const offer = addOffer(world.model, update.publisher, update);
  offer.isWaiting = true;
  const events = new EventEmitter();
  const published = publishInParts(world, update, async () => {
    events.emit("paused");
    const [isFinished] = await once(events, "resumed");
    if (!isFinished) await abandon();
  });
  await Promise.race([once(events, "paused"), published]);
  world.openStages.push(async (isFinished) => {
    world.typed.push(`# the rest of ${[...update.files.keys()].join(", ")} follows`);
    offer.isWaiting = false;
    events.emit("resumed", isFinished);
    await published.catch((error: unknown) => world.typed.push(`# refused: ${String(error)}`));
  });
}

async function restartWriters(world: World, random: Prng): Promise<void> {
  const names = random.below(2) === 0 ? world.model.writers : [anyWriter(world.model, random)];
  world.typed.push(`kill ${names.join(" ")}`);
  for (const name of names) await stop(world, name);
  for (const name of names) await start(world, name);
  for (const name of names) await signsAgain(world, name);
}

/** Publishes the same change list again after its content was collected. A reader misses the upload. */
async function rollBack(world: World, random: Prng): Promise<void> {
  const tree = world.pool.tree("stage");
  const publisher = world.pool.publisher(tree);
  const publish = async (text: string): Promise<void> => {
    const files = new Map([["r", text]]);
    await publishInParts(world, { tree, publisher, files }, () => Promise.resolve());
    await sleep(3000);
  };
  const first = `${random.next()}`.padEnd(200_000, "r");
  for (const text of [first, "1", "2", "3"]) await publish(text);
  await collectEverywhere(world);
  const connect = world.ground.cutOff?.(["r0"]);
  await publish(first);
  connect?.();
  await sleep(20_000);
  // A request for the file would make the reader fetch it.
  await assertIntact(world, world.host("r0"));
}

const betweenParts = (...events: readonly Operation["run"][]): Operation => ({
  weight: 1,
  isSteady: true,
  when: (model) => isCalm(model) && mayStage(model),
  run: (world, random) =>
    stageUpdate(world, random, async (tree) => {
      for (const event of events) await event(world, random);
      // A host that rebuilt its state serves nothing until it has a checkpoint.
      await eventually(async () => void (await world.type("cat", `${tree}/d`)));
    }),
});

/** What an open stage must survive (decision 65). Its base is no longer the newest version of the tree by then. */
export const interruptedStages = {
  "writers restart between two parts": betweenParts(restartWriters),
  "hosts collect garbage between two parts": betweenParts(collectEverywhere),
  "the epoch ends between two parts": betweenParts(endEpoch),
  "states are rebuilt from a snapshot between two parts": betweenParts(
    collectEverywhere,
    endEpoch,
    accidents["lose the state of writers"].run,
  ),
  "a disk is lost between two parts": betweenParts(
    endEpoch,
    collectEverywhere,
    accidents["lose a disk"].run,
  ),
} as const satisfies Record<string, Operation>;

/** Updates in parts. */
export const stages = {
  "an update is staged in parts": { weight: 2, when: mayStage, run: stageUpdate },
  "an update in parts begins": {
    weight: 6,
    when: (model) => model.protocol >= 5 && mayStage(model),
    run: (world) => (world.openStages.length < 2 ? openStage(world) : Promise.resolve()),
  },
  "an update in parts ends": { weight: 4, run: async (world) => world.openStages.shift()?.(true) },
  "an update is repeated after its content was collected": {
    weight: 1,
    isSteady: true,
    when: isCalm,
    run: rollBack,
  },
} as const satisfies Record<string, Operation>;
