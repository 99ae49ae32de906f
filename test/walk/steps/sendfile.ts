import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Prng } from "../../../src/core/base/index.ts";
import { until } from "../../support/until.ts";
import { anyWriter, isCalm } from "../model.ts";
import { filesOf, noticeFor } from "../notices.ts";
import type { Operation } from "../operation.ts";
import { addFiles } from "../publishing.ts";
import { sameText, type WalkHost, type World } from "../world.ts";
import { start, stop } from "./accidents.ts";

/** Does the work of a proxy for all files of the model. */
async function compareSent(
  { model }: World,
  { url, home }: WalkHost,
  newest: string,
): Promise<void> {
  for (const file of filesOf(model)) {
    const name = `${file.tree}/${file.path}`;
    const response = await fetch(`${url}/${name}`, {
      headers: { "x-sendfile-type": "X-Accel-Redirect" },
    });
    await response.arrayBuffer();
    const path = response.headers.get("x-accel-redirect")?.replace("/.smalti/sendfile", "");
    if (noticeFor(model, file.tree, file.text) !== undefined)
      assert.deepEqual([name, response.status, path], [name, 451, undefined]);
    else if (path !== undefined)
      sameText(await readFile(join(home, "data/blobs/large", path), "utf8"), file.text, name);
    else assert.notEqual(file.text, newest, `${name} is redirected, not ${response.status}`);
  }
}

async function sendThroughProxy(world: World, random: Prng): Promise<void> {
  const host = world.host(anyWriter(world.model, random));
  if (world.model.inBucket.has(host.name)) return;
  const file = join(host.home, "config", "config.toml");
  const before = await readFile(file, "utf8");
  const restartWith = async (config: string): Promise<void> => {
    await stop(world, host.name);
    await writeFile(file, config);
    await start(world, host.name);
  };
  world.typed.push(`# ${host.name} has sendfile = true during this step`);
  await restartWith(before.replace("[http]", "[http]\nsendfile = true"));
  const tree = world.pool.tree("publish");
  const text = world.pool.newText(tree, "large");
  await addFiles(world, { tree, files: new Map([["sent", text]]) });
  const isServed = async (): Promise<boolean> =>
    (await (await fetch(`${host.url}/${tree}/sent`)).text()) === text;
  await until(isServed, 120_000, `${host.name} serves the file`);
  await compareSent(world, host, text);
  await restartWith(before);
}

/** Reverse proxies that read a host's files. */
export const sendfile = {
  "a proxy sends large files": { weight: 2, when: isCalm, run: sendThroughProxy },
} as const satisfies Record<string, Operation>;
