// Stories about what a new committee inherits.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { appendFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../support/until.ts";
import { compareFiles } from "../../walk/files.ts";
import { endEpoch, entered, joined } from "../../walk/steps/members.ts";
import { signFile } from "../../walk/steps/threshold-keys.ts";
import type { World } from "../../walk/world.ts";
import { createKey, cure, problems, publish, run } from "./commands.ts";

export async function refounding(world: World): Promise<void> {
  await createKey(world);
  await publish(world, ["t", "1\n"]);
  await publish(world, ["later", "1"], 3_600_000);
  await sleep(2000);
  for (const name of ["w1", "w2", "w3"]) {
    await world.host(name).kill();
    await rm(world.host(name).home, { recursive: true, force: true });
  }
  const requests: string[] = [];
  for (const name of ["e", "f", "g"]) {
    requests.push(await world.joiner(name));
    await world.host(name).start();
  }
  const how = [...world.signing(), "--keep", "w0", "--out", join(world.directory, "refounding")];
  const { stderr } = await run(world, "epoch", "refound", ...requests, ...how);
  assert.match(stderr, /key k is lost with this refounding.*smalti publisher revoke/);
  assert.match(stderr, /embargo \w+ of later cannot be decrypted after this refounding/);
  Object.assign(world.model, { epoch: 1, writers: ["w0", "e", "f", "g"] });
  await sleep(3000);
  await endEpoch(world);
  assert.match(await world.type("key", "ls"), /\bk .* lost .*smalti publisher revoke/s);
  assert.match(await world.type("why", "t"), /key k is lost/);
  assert.match(await world.type("why", "later"), /stuck: embargo \w+ of later cannot be decrypted/);
  const waiting = publish(world, ["t", "2\n"]);
  await sleep(12_000);
  assert.match(await world.type("why", "t"), /stuck: key k is lost/);
  const lost = [
    /key k is lost/,
    /later cannot be decrypted/,
    /update \w+ of t is stuck: key k is lost/,
  ];
  const report = await problems(world, ...lost);
  await cure(world, report, "revoke");
  const published = await waiting;
  assert.equal(published.code, 0);
  assert.match(published.stderr, /waiting: it is stuck: key k is lost.*smalti publisher revoke/);
  await cure(world, report, "withdraw");
  await createKey(world);
  assert.equal((await publish(world, ["t", "3\n"])).code, 0);
  await problems(world);
}

/** A sole writer creates a key, and crashes each time that it has to reshare it to one more writer. */
export async function growth(world: World): Promise<void> {
  const [{ model }, founder] = [world, world.host("w0")];
  await world.type("key", "create", "joint", ...world.signing());
  model.holdsKey = true;
  const show = (): Promise<string> => world.type("key", "show", "joint", "--as", "signify");
  const key = await show();
  const sign = async (): Promise<void> => {
    await signFile(world);
    await compareFiles(world, world.reader(world.writers));
  };
  for (const name of ["b", "c", "d"]) {
    await sign();
    await joined(world, name, (request) => ["add", request]);
    await endEpoch(world);
    model.writers = [...model.writers, name];
    await founder.kill();
    await founder.start();
    await sleep(10_000);
  }
  await founder.kill();
  await sign();
  assert.equal(await show(), key);
}

/** All writers are replaced by slow ones, and the host that those joined through crashes. */
export async function slowSuccessors(world: World): Promise<void> {
  const successors = ["a", "b", "c", "d"];
  for (const [i, name] of successors.entries()) {
    const request = await world.joiner(name);
    const config = join(world.host(name).home, "config", "config.toml");
    await appendFile(config, '\n[replication]\nbwlimit_in = "50K"\n');
    await world.host(name).start();
    await world.type("member", "replace", `w${i}`, request, ...world.signing());
  }
  await sleep(5000);
  const text = randomBytes(750_000).toString("hex");
  await publish(world, ["t", text]);
  await world.type("epoch", "end", ...world.signing());
  world.model.writers = successors;
  await entered(world);
  await world.host("w0").kill();
  await sleep(5000);
  assert.match(await world.type("epoch", "show"), /still open: 0 of the 3 .* have all its data/);
  const isClosed = async (): Promise<boolean> => {
    await sleep(5000);
    return /is closed/.test(await world.type("epoch", "show"));
  };
  await until(isClosed, 300_000, "the new writers have the content");
  for (const name of ["w1", "w2", "w3"]) await world.host(name).kill();
  assert.equal((await run(world, "cat", "t/f")).stdout, text);
}
