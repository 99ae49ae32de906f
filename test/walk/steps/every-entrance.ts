import assert from "node:assert/strict";
import type { Prng } from "../../../src/core/base/index.ts";
import type { Operation } from "../operation.ts";
import { publishFile } from "../publishing.ts";
import { addOffer } from "../rights.ts";
import type { World } from "../world.ts";
import { newPath } from "./builders.ts";
import { entrances, itemOf, listOf, signClaims } from "./lying-publisher.ts";
import { collectEverywhere } from "./retention.ts";
import { takeDown } from "./takedowns.ts";

interface Attempt {
  readonly tree: string;
  readonly nextText: () => string;
  /** Whether the record names the text as its change list. */
  readonly isList: boolean;
}

/** Sends a new update to each entrance of one writer. Returns the entrances that refuse it. */
async function tryEntrances(
  world: World,
  { tree, nextText, isList }: Attempt,
  random: Prng,
): Promise<readonly string[]> {
  const { operator } = world.pool;
  const refusing: string[] = [];
  for (const [name, entrance] of Object.entries(entrances)) {
    const text = nextText();
    const file = itemOf(Buffer.from(text));
    const list = isList ? file : listOf(world, tree, file);
    const claims = signClaims(world, { signer: operator.signer, tree, list, file }, random);
    addOffer(world.model, operator, { tree, files: new Map([[newPath(world), text]]) });
    if (!(await entrance(claims, `${world.honest[0]}/.smalti/v1`, world))) refusing.push(name);
  }
  return refusing;
}

/** If a true claim were refused, the lies would reach nothing. */
async function claimTruth(world: World, random: Prng): Promise<void> {
  const tree = world.pool.tree("lie");
  const nextText = (): string => world.pool.newText(tree, "large");
  assert.deepEqual(await tryEntrances(world, { tree, nextText, isList: false }, random), []);
}

async function claimAroundTakedown(world: World, random: Prng): Promise<void> {
  const tree = world.pool.tree("lie");
  const text = world.pool.newText(tree, "large");
  const claim = (isList: boolean): Promise<unknown> =>
    tryEntrances(world, { tree, nextText: () => text, isList }, random);
  await publishFile(world, { tree, text });
  await claim(true);
  await takeDown(world, { text });
  await collectEverywhere(world);
  await claim(false);
  await claim(true);
}

/** Steps that only stories take. */
export const everyEntrance = {
  "every entrance accepts true claims": { weight: 0, isSteady: true, run: claimTruth },
  "every entrance is tried before and after a takedown": {
    weight: 0,
    isSteady: true,
    run: claimAroundTakedown,
  },
} as const satisfies Record<string, Operation>;
