import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fetchHeadAt } from "../../../src/app/client/changes/index.ts";
import { RepositoryFiles } from "../../../src/app/client/repository/index.ts";
import type { Prng } from "../../../src/core/base/index.ts";
import { listedPackages } from "../../support/clients/listed-packages.ts";
import { debOf, npmOf, wheelOf } from "../../support/clients/package-files.ts";
import type { Operation } from "../operation.ts";
import { reachesAllHosts, recordFiles } from "../publishing.ts";
import type { World } from "../world.ts";

/** A repository beside the other files of a tree. The model has only texts, so the step removes it at its end. */
async function maintain(world: World, random: Prng): Promise<void> {
  const { pool, model } = world;
  const tree = pool.tree("packages");
  const [repo, local] = [`${tree}/repo`, await world.tree(new Map([["notes", ""]]))];
  const stamp = String(world.typed.length);
  const deb = async (name: string, marker = stamp, version = "1"): Promise<string> => {
    const file = join(local, `${name}${marker}.deb`);
    await writeFile(file, debOf(name, version, { marker }));
    return file;
  };
  const edit = async (...args: readonly string[]): Promise<number> =>
    JSON.parse(await world.type(...args, ...pool.key(tree), "-o", "json")).height;
  const client = world.reader(world.honest);
  const listed = async (height: number): Promise<string> => {
    await reachesAllHosts(world, height);
    const newest = await client.newestHead();
    const head = model.mayCollect ? newest : await fetchHeadAt(client, newest, String(height));
    const names = await listedPackages(
      new RepositoryFiles({ client, head, tree, directory: "repo" }),
    );
    return names.map((name) => name.slice(0, 2)).join(" ");
  };
  const [aa, bb, cc, rival] = [
    await deb("aa"),
    await deb("bb"),
    await deb("cc"),
    await deb("cc", `${stamp}x`),
  ];
  const [npm, wheel] = [join(local, "dd.tgz"), join(local, "ee-1-py3-none-any.whl")];
  await writeFile(npm, npmOf("dd", "1.0.0"));
  await writeFile(wheel, wheelOf("ee", "1"));
  const first = await edit("add", repo, aa, npm, wheel);
  await world.breakOff(random.below(100), "add", repo, bb, ...pool.key(tree));
  const jobs = await Promise.allSettled([bb, cc, rival].map((file) => edit("add", repo, file)));
  const refusals = jobs.flatMap((job) => (job.status === "rejected" ? String(job.reason) : []));
  assert.deepEqual(
    refusals.map((text) => /VERSION_EXISTS/.test(text) || text),
    [true],
  );
  const full = Math.max(...jobs.map((job) => (job.status === "fulfilled" ? job.value : 0)));
  assert.equal(await listed(full), "aa bb cc dd ee");
  const raced = await Promise.all([
    edit("rm", `${repo}/pool/aa`, `${repo}/dd`, `${repo}/files/ee`),
    edit("add", repo, aa, "--suite", "new"),
  ]);
  assert.equal(await listed(Math.max(...raced)), raced[0] > raced[1] ? "bb cc" : "aa bb cc");
  const isTakenDown = model.protocol >= 4 && random.below(2) === 0;
  if (isTakenDown) await edit("takedown", `${repo}/pool/bb`, "--reason", "malware");
  if (!model.mayCollect) {
    const last = await edit("rollback", repo, String(full));
    assert.equal(await listed(last), isTakenDown ? "aa cc dd ee" : "aa bb cc dd ee");
    for (let height = first; height < last; height++) await listed(height);
  }
  await Promise.all([
    edit("repo", "promote", repo, "stable", "next", "cc"),
    edit("add", repo, await deb("cc", `${stamp}y`, "2")),
    edit("repo", "yank", repo, "ee==1").catch((error) => assert.match(String(error), /NOT_FOUND/)),
  ]);
  const pruned = await listed(await edit("repo", "prune", repo, "cc", "--keep", "1"));
  assert.match(pruned, /cc cc(?! cc)/);
  await edit("rm", repo, "--max-delete", "100%");
  recordFiles(world, tree, new Map());
}

/** `add`, and the commands that keep its indices right. */
export const packages = {
  "jobs add and remove packages": { weight: 3, run: maintain },
} as const satisfies Record<string, Operation>;
