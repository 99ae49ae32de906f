// Lets a host return after the writers have dropped the history that it missed. The argument names the story.
import { editConfig } from "../support/hosts/edit-config.ts";
import "./install.ts";
import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { mock } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { ContentFetcher } from "../../src/app/host/content/index.ts";
import { Archive } from "../../src/app/host/store/index.ts";
import { logKeys } from "../../src/app/host/store/keys.ts";
import { CatchUp, HopGate } from "../../src/app/host/sync/index.ts";
import { allCommands } from "../../src/cli/command-table.ts";
import { defined, ok } from "../../src/core/base/index.ts";
import { decodeLeaf, updateOf } from "../../src/core/mirror/index.ts";
import { reconfigure, signsAgain, start, stop } from "../walk/steps/accidents.ts";
import { endEpoch, joined } from "../walk/steps/members.ts";
import { found, operate } from "../walk/steps/split.ts";
import { statusOf, World } from "../walk/world.ts";
import { life } from "./events.ts";
import { simulated } from "./ground.ts";
import { storeIn } from "./hosts.ts";

// Loading a module takes real time, in which the simulated one would go on.
await Promise.all(allCommands.map(({ load }) => load()));

async function publishFile(world: World, text: string): Promise<void> {
  const directory = await world.tree(new Map([["file", text]]));
  await world.type("publish", directory, "tree", "--key", world.net.publisherKey);
}

async function passEpoch(world: World): Promise<void> {
  await publishFile(world, `${world.model.epoch}`);
  await endEpoch(world);
  await sleep(10_000);
}

function firstChangeList(archive: Archive): string | undefined {
  for (let i = 0; ; i++) {
    const leaf = decodeLeaf(defined(archive.leaf(i), "a leaf of an update"));
    if (leaf.ok && leaf.value.kind === "update")
      return updateOf(defined(archive.outcome(leaf.value.id), "an outcome").wire)?.changes.digest;
  }
}

/** Each disables one way in which a host is told of a later epoch. */
const mutes: Readonly<Record<string, () => void>> = {
  hints() {
    mock.method(CatchUp.prototype, "hint", () => undefined);
  },
  pushes() {
    const { take } = HopGate.prototype;
    // Only a response to the host's own request comes with the epoch in which it begins.
    HopGate.prototype.take = function (this: HopGate, body, from) {
      return from === undefined ? Promise.resolve(ok(false)) : take.call(this, body, from);
    };
  },
};

/** What happens until r0 returns. */
const stories: Readonly<Record<string, (world: World) => Promise<void>>> = {
  async staleHop(world) {
    await stop(world, "r0");
    await passEpoch(world);
    await start(world, "r0");
    await sleep(1500);
    await stop(world, "r0");
    await passEpoch(world);
  },
  async changeList(world) {
    const { changes } = ContentFetcher.prototype;
    mock.method(
      ContentFetcher.prototype,
      "changes",
      function (this: ContentFetcher, ...args: Parameters<typeof changes>) {
        return life()?.name === "r0" ? new Promise(() => undefined) : changes.apply(this, args);
      },
    );
    mock.method(ContentFetcher.prototype, "prefetch", async () => undefined);
    await passEpoch(world);
    await stop(world, "r0");
    mock.restoreAll();
    for (let i = 0; i < 3; i++) await passEpoch(world);
  },
  async split(world) {
    await stop(world, "r0");
    await passEpoch(world);
    for (const name of ["w2", "w3"]) await stop(world, name);
    await found(world, ["w0", "w1"]);
    await start(world, "r0");
    await sleep(10_000);
    const { url } = world.host("w0");
    const { group } = defined(await statusOf(url), "a status");
    await operate(world, "r0", "split", "follow", group, "--from", url);
    await stop(world, "r0");
    await operate(world, "w0", "epoch", "end", ...world.signing());
  },
  /** Further arguments name the `mutes` that apply. */
  async replacedSources(world) {
    await stop(world, "r0");
    await stop(world, "w3");
    await editConfig(world.host("w3").home, { sync: { from: [world.host("w0").url] } });
    await passEpoch(world);
    await start(world, "w3");
    await sleep(3500);
    await stop(world, "w3");
    for (const old of ["w1", "w2"])
      await joined(world, `${old}b`, (request) => ["replace", old, request]);
    await passEpoch(world);
    await sleep(20_000);
    for (const name of ["w0", "w1", "w2"]) await stop(world, name);
    for (const name of process.argv.slice(3)) defined(mutes[name], "a mute")();
    await start(world, "w3");
    await sleep(60_000);
    await signsAgain(world, "w3");
  },
  /** Only w3 keeps the past, and returns late. Both restart as soon as r0 has the old batches. */
  async lateHistory(world) {
    const keepAll = (home: string) =>
      editConfig(home, { retain: { history: "all", heights: "all" } });
    await stop(world, "r0");
    await keepAll(world.host("r0").home);
    await reconfigure(world, "w3", keepAll);
    for (let i = 0; i < 3; i++) await passEpoch(world);
    await sleep(30_000);
    const stateOf = (name: string) =>
      defined(storeIn(`${world.host(name).home}/data/state`), "a state");
    const list = firstChangeList(new Archive(stateOf("w3"), await world.newestNetwork()));
    const hasList = async () =>
      (await fetch(`${world.host("r0").url}/.smalti/blob/sha256/${list}`)).ok;
    await stop(world, "w3");
    await start(world, "r0");
    await sleep(200_000);
    await start(world, "w3");
    assert.equal(await hasList(), false);
    for (let ms = 0; stateOf("r0").get(logKeys.past) !== undefined; ms += 10) {
      assert.ok(ms < 600_000, "the old batches arrive");
      await sleep(10);
    }
    await simulated.terminate?.("r0");
    await stop(world, "r0");
    await stop(world, "w3");
    await start(world, "r0");
    await sleep(100_000);
    await start(world, "w3");
    for (let s = 0; !(await hasList()); s += 10) {
      assert.ok(s < 900, "the old change list arrives");
      await sleep(10_000);
    }
    await stop(world, "r0");
  },
  /** r0 executes the conviction of its only running source. An update precedes the pardon. */
  async pardonedSource(world) {
    const from = [world.host("w1").url, "http://127.0.0.1:1"];
    await reconfigure(world, "r0", (home) => editConfig(home, { sync: { from } }));
    await publishFile(world, "convicts w1");
    await sleep(15_000);
    assert.match(await world.type("opinion", "ls"), /convicted|corrupt/);
    await reconfigure(world, "w1", async (home) => {
      const file = `${home}/config/config.toml`;
      await writeFile(file, (await readFile(file, "utf8")).replace(/^lie = .*$/m, ""));
    });
    await publishFile(world, "before the pardon");
    const administrator = ["--key", world.net.administratorKey];
    await world.type("opinion", "appeal", "w1", "--why", "an accident", ...administrator);
    await sleep(240_000);
    const response = await fetch(`${world.host("r0").url}/tree/file`);
    assert.equal(await response.text(), "before the pardon");
    await stop(world, "r0");
    await passEpoch(world);
  },
  async soleSource(world) {
    await stop(world, "r0");
    await passEpoch(world);
    for (const name of ["w1", "w2", "w3"]) await stop(world, name);
  },
};

await simulated.play(1, async () => {
  const lie = process.argv[2] === "pardonedSource" ? "equivocate" : undefined;
  const world = await World.start({ seed: 1, consensus: "dag", lie }, simulated);
  try {
    for (const name of world.model.writers)
      await reconfigure(world, name, (home) =>
        editConfig(home, { retain: { history: "epoch", heights: "1", every_s: 5 } }),
      );
    await defined(stories[process.argv[2] ?? ""], "a story")(world);
    await start(world, "r0");
    await sleep(60_000);
    const response = await fetch(`${world.host("r0").url}/tree/file`);
    assert.equal(await response.text(), `${world.model.epoch - 1}`);
    assert.deepEqual(simulated.failures, []);
  } finally {
    await world.close();
  }
});
process.exit(0);
