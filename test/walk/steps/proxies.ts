import assert from "node:assert/strict";
import { join } from "node:path";
import type { Prng } from "../../../src/core/base/index.ts";
import { until } from "../../support/until.ts";
import { filesOf, mayBeErased, noticeFor } from "../notices.ts";
import type { Operation } from "../operation.ts";
import { addFiles } from "../publishing.ts";
import { sameText, type World } from "../world.ts";

/** How long a proxy runs, milliseconds. */
const lifeMs = 20_000;

async function compareThrough(world: World, url: string, tree: string): Promise<void> {
  const { model } = world;
  for (const file of filesOf(model).filter((one) => one.tree === tree)) {
    const isTakenDown = noticeFor(model, tree, file.text) !== undefined;
    if (!isTakenDown && mayBeErased(model, file)) continue;
    const name = `${tree}/${file.path}`;
    const response = await fetch(`${url}/${name}`);
    const body = await response.text();
    assert.equal(response.status, isTakenDown ? 451 : 200, `the proxy's status of ${name}`);
    if (!isTakenDown) sameText(body, file.text, name);
  }
}

/** Reads a tree through `smalti light`, whose cache has what earlier runs have read. */
async function readThroughProxy(world: World, random: Prng): Promise<void> {
  const { pool } = world;
  const tree = pool.tree("light");
  await addFiles(world, { tree, files: new Map([[`f${random.below(5)}`, pool.text(tree)]]) });
  const [port] = await world.ground.ports(1);
  const cache = ["--cache", "1MB", "--cache-dir", join(world.directory, "light")];
  const options = ["--listen", `127.0.0.1:${port}`, ...(random.below(4) === 0 ? [] : cache)];
  const ended = world.breakOff(lifeMs, "light", ...options);
  let failure: unknown;
  const isCurrent = (): Promise<boolean> =>
    compareThrough(world, `http://127.0.0.1:${port}`, tree).then(
      () => true,
      (error: unknown) => {
        failure = error;
        return false;
      },
    );
  await until(isCurrent, lifeMs - 2000, () => `light serves ${tree} (${String(failure)})`);
  await ended;
}

/** Verifying proxies for unmodified clients. */
export const proxies = {
  "a tree is read through a local proxy": { weight: 3, run: readThroughProxy },
} as const satisfies Record<string, Operation>;
