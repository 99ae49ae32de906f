import assert from "node:assert/strict";
import type { Prng } from "../../../src/core/base/index.ts";
import { isCalm } from "../model.ts";
import type { Operation } from "../operation.ts";
import { addFiles, recordFiles } from "../publishing.ts";
import { sameText, type World } from "../world.ts";

/** A new file waits although a stranger tries to expedite it, and appears once the operator does. */
async function expedite(world: World, random: Prng): Promise<void> {
  const key = ["--key", world.net.publisherKey];
  const [tree, name] = [world.pool.tree("waiting period"), `fix-${random.next()}`];
  const text = world.pool.text(tree);
  await addFiles(world, { tree, files: new Map([[name, text]]) });
  const stranger = await world.newKey("publisher");
  await assert.rejects(world.type("expedite", tree, "--key", stranger.file), /NOT_PERMITTED/);
  const target = `@-7d/${tree}/${name}`;
  await assert.rejects(world.type("cat", target), /NOT_FOUND/);
  const { height } = JSON.parse(await world.type("expedite", tree, ...key, "-o", "json"));
  recordFiles(world, "expedited", new Map([[`${tree}/${height}`, ""]]));
  sameText(await world.type("cat", target), text, target);
}

/** What operators do who offer a waiting period. */
export const waitingPeriod = {
  "expedite a fix": {
    weight: 2,
    // The view needs heights that limited retention would drop.
    when: (model) => isCalm(model) && model.retention.size === 0,
    run: expedite,
  },
} as const satisfies Record<string, Operation>;
