// Tier: ci
import assert from "node:assert/strict";
import { cp, readdir, rename, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { limits } from "../../../src/core/base/index.ts";
import { flipByte, noEvidence } from "../../support/consensus/signed-blocks.ts";
import { appendVia, readOrder } from "../../support/hosts/load.ts";
import { type HostProcess, type Net, smalti, until } from "../../support/hosts/net.ts";
import { publishFiles, startTuned } from "../../support/hosts/repute.ts";
import { tier } from "../../support/scope.ts";

const dataOf = ({ host }: HostProcess, name: string): string => join(host.home, "data", name);
const textAt = async ({ http }: HostProcess, path: string): Promise<string> =>
  (await fetch(`${http}${path}`)).text();
const signs = (host: HostProcess): Promise<void> =>
  until(async () => (await host.status()).isSigning === true, 30_000, "it signs again");

/** Starts a stopped host, which must refuse. */
async function refuses({ host }: HostProcess, why: RegExp): Promise<void> {
  const { code, stderr } = await smalti(["start", "--home", host.home], { killAfterMs: 30_000 });
  assert.equal(code, 8, stderr);
  assert.match(stderr, why);
}

/** A network, and everything that it acknowledged. */
class Story {
  readonly net: Net;
  readonly texts: string[] = [];
  #epoch = 0;

  constructor(net: Net) {
    this.net = net;
  }

  /** Publishes a height and appends a message. */
  async work(): Promise<void> {
    const text = `text ${this.texts.length}`;
    await publishFiles(this.net, "demo", { "a.txt": text });
    await appendVia(this.net.host("w0"), text);
    this.texts.push(text);
  }

  async endEpoch(rule: readonly string[] = []): Promise<void> {
    const { net } = this;
    const by = ["--sign-with", net.testnet.administratorKey];
    if (rule.length > 0) await net.must("epoch", "rule", ...rule, ...by);
    await net.must("epoch", "end", ...by);
    this.#epoch++;
    const hasSnapshot = async (host: HostProcess): Promise<boolean> =>
      (await host.status()).epoch === this.#epoch &&
      host.log.includes(`"epoch":${this.#epoch},"msg":"made a snapshot`) &&
      (await fetch(`${host.http}/.smalti/state`)).ok;
    for (const host of net.writers) await until(() => hasSnapshot(host), 30_000, "the next epoch");
  }

  async lose(hosts: readonly HostProcess[], names = ["state"]): Promise<void> {
    await Promise.all(hosts.map((host) => host.end("SIGKILL")));
    for (const host of hosts)
      for (const name of names) await rm(dataOf(host, name), { recursive: true });
    await Promise.all(hosts.map((host) => host.start()));
  }

  /** Every height and every message of all epochs is readable at this host. */
  async isAllAt(host: HostProcess): Promise<void> {
    const { texts } = this;
    const isThere = async () => (await textAt(host, "/demo/a.txt")) === texts.at(-1);
    await until(isThere, 30_000, "it serves the newest height");
    for (const [i, text] of texts.entries())
      assert.equal(await textAt(host, `/@${i + 1}/demo/a.txt`), text);
    assert.deepEqual(await readOrder(host, texts.length), texts);
  }
}

describe("a sole writer loses its state after the first epoch", () => {
  let story: Story;
  let writer: HostProcess;
  let reader: HostProcess;

  async function goesOnAfterLosing(...names: string[]): Promise<void> {
    await story.lose([writer], names);
    await signs(writer);
    await story.isAllAt(writer);
    await story.work();
  }

  before(async () => {
    const net = await startTuned({ writers: 1, readers: 1, logLevel: "info" }, ({ host }) =>
      host.role === "reader" ? "\n[sync]\nreplay_max = 0\n" : "",
    );
    story = new Story(net);
    [writer, reader] = [net.host("w0"), net.host("r0")];
    await reader.end();
    await story.work();
    await story.endEpoch();
    await story.work();
    await story.endEpoch();
    await story.work();
  });
  after(() => story.net.stop());

  test("it signs again, and has all that it acknowledged", () => goesOnAfterLosing("state"));

  test("without its snapshots, it executes all epochs again", () =>
    goesOnAfterLosing("state", "snapshots"));

  test("so it does if a snapshot is damaged", async () => {
    await until(async () => (await fetch(`${writer.http}/.smalti/state`)).ok, 30_000, "a snapshot");
    const directory = dataOf(writer, "snapshots");
    for (const name of await readdir(directory)) await flipByte(join(directory, name), 20, 1);
    await goesOnAfterLosing("state");
  });

  test("one start prepares data of a release that kept no trail", async () => {
    await story.lose([writer], ["epochs"]);
    await signs(writer);
    await goesOnAfterLosing("state");
  });

  test("with a damaged trail it refuses, and the old state still serves", async () => {
    await writer.end();
    const [state, trail] = [dataOf(writer, "state"), dataOf(writer, "epochs/00000000.log")];
    await rename(state, `${state}.old`);
    assert.match((await smalti(["fsck", "--home", writer.host.home])).stderr, /has no state/);
    await flipByte(trail, (await stat(trail)).size - 3, 1);
    await refuses(writer, /epochs is damaged.*too few other writers/s);
    await rm(dataOf(writer, "epochs"), { recursive: true });
    await refuses(writer, /epochs is damaged, missing or old.*too few other writers/s);
    assert.match((await smalti(["fsck", "--home", writer.host.home])).stderr, /has no state/);
    await rm(state, { recursive: true });
    await rename(`${state}.old`, state);
    await goesOnAfterLosing();
    await goesOnAfterLosing("state");
  });

  test("damage in an earlier epoch's records does not cut off the log", async () => {
    const log = dataOf(writer, "log/00000000.log");
    await writer.end();
    const { size } = await stat(log);
    await flipByte(log, 30, 1);
    await story.lose([writer]);
    await signs(writer);
    assert.ok((await stat(log)).size >= size);
    await writer.end();
    await flipByte(log, 30, 1);
    await goesOnAfterLosing("state");
  });

  test("a state of an earlier epoch is refused, and the advice works", async () => {
    const state = dataOf(writer, "state");
    await writer.end();
    await cp(state, `${state}.old`, { recursive: true });
    await writer.start();
    await story.work();
    await story.endEpoch();
    await story.work();
    await writer.end();
    await rm(state, { recursive: true });
    await rename(`${state}.old`, state);
    await refuses(
      writer,
      /older than the log, which has entered epoch 3 since; move the directory away/,
    );
    await goesOnAfterLosing("state");
  });

  test("it ends the next epoch, and a new reader gets the whole past from it", async () => {
    await story.endEpoch();
    await story.work();
    await reader.start();
    await until(() => /kept of the past is here/.test(reader.log), 30_000, "it has the past");
    await story.isAllAt(reader);
  });

  test("that reader, which began with a snapshot, rebuilds its state alone", async () => {
    assert.match(reader.log, /beginning with a snapshot/);
    await Promise.all([writer.end(), reader.end("SIGKILL")]);
    const logged = reader.log.length;
    await story.lose([reader]);
    await until(async () => (await reader.status()).messages > 0, 30_000, "it executes");
    assert.deepEqual(await readOrder(reader, story.texts.length), story.texts);
    // A fetched snapshot has only the newest directories, and its only source is down.
    await until(
      () => /more of the past|past is here/.test(reader.log.slice(logged)),
      30_000,
      () => `its first attempt ends (${reader.log})`,
    );
    await writer.start();
    const hasPast = async () => (await textAt(reader, "/@1/demo/a.txt")) === story.texts[0];
    await until(hasPast, 60_000, "it requests them again");
    await story.isAllAt(reader);
  });

  test("without its snapshot too, it says so and fetches the state", async () => {
    await story.lose([reader], ["state", "snapshots", "history"]);
    await until(() => /cannot rebuild the state from this disk/.test(reader.log), 30_000, "why");
    await story.work();
    const isThere = async () => (await textAt(reader, "/demo/a.txt")) === story.texts.at(-1);
    await until(isThere, 30_000, "it serves the newest height");
  });
});

for (const epochs of [0, 1])
  test(
    `after a rebuilding in epoch ${epochs}, more batches verify than one answer bridges`,
    tier("long"),
    async () => {
      const net = await startTuned({ writers: 1, readers: 1, logLevel: "info" }, () => "");
      try {
        const [story, writer, reader] = [new Story(net), net.host("w0"), net.host("r0")];
        if (epochs > 0) await story.endEpoch();
        await reader.end();
        const far = (await writer.status()).commit + limits.syncCommitsMax + 100;
        while ((await writer.status()).commit < far) await appendVia(writer, "more");
        const { messages } = await writer.status();
        await writer.end();
        await story.lose([writer]);
        await reader.start();
        await until(
          async () => (await reader.status()).messages === messages,
          30_000,
          "it follows",
        );
      } finally {
        await net.stop();
      }
    },
  );

for (const consensus of ["dag", "pbft"] as const)
  describe(
    `four writers lose their states in an epoch of pbft after one of ${consensus}`,
    tier(consensus === "dag" ? "ci" : "long"),
    () => {
      let story: Story;

      before(async () => {
        story = new Story(
          await startTuned({ writers: 4, readers: 0, logLevel: "info", consensus }, () => ""),
        );
        await story.work();
        await story.endEpoch(["--writers", "4", "--faults", "1", "--consensus", "pbft"]);
        await story.work();
      });
      after(() => story.net.stop());

      test("all at once: they go on, and nobody contradicts itself", async () => {
        const { net } = story;
        await story.lose(net.writers);
        await story.work();
        for (const writer of net.writers) await story.isAllAt(writer);
        await noEvidence(net);
      });

      test("one without its trail recovers from the others", async () => {
        const victim = story.net.host("w1");
        const state = dataOf(victim, "state");
        await victim.end();
        await rename(state, `${state}.old`);
        // As release 72dbc73 leaves it: the mark beside the keys is empty.
        const keys = join(victim.host.home, "config", "keys");
        for (const name of await readdir(keys))
          if (name.endsWith("-entered")) await writeFile(join(keys, name), "");
        await story.lose([victim], ["epochs"]);
        await until(() => /epochs is damaged, missing/.test(victim.log), 30_000, "it says why");
        await story.work();
        await story.isAllAt(victim);
        await signs(victim);
        // The old state no longer fits the log.
        await victim.end();
        await rm(state, { recursive: true });
        await rename(`${state}.old`, state);
        await refuses(victim, /is older than the log/);
        await story.lose([victim]);
        await story.isAllAt(victim);
        await signs(victim);
      });

      test("one that lost its guard too does not sign on its own word", async () => {
        const [victim, absent] = [story.net.host("w3"), story.net.host("w2")];
        const guards = (await readdir(dataOf(victim, ""))).filter((name) =>
          name.startsWith("guard-"),
        );
        await absent.end();
        await story.lose([victim], ["state", ...guards]);
        const { epoch, isSigning } = await victim.status();
        assert.deepEqual({ epoch, isSigning }, { epoch: 1, isSigning: false });
        await absent.start();
        await story.work();
        await story.isAllAt(victim);
      });
    },
  );

test(
  "hosts execute a log of more batches than a restart keeps in memory, without a peer",
  tier("long"),
  async () => {
    const net = await startTuned({ writers: 1, readers: 1, logLevel: "info" }, () => "");
    try {
      const [writer, reader] = [net.host("w0"), net.host("r0")];
      const story = new Story(net);
      for (let i = 0; i < 600; i++) await appendVia(writer, `message ${i}`);
      await publishFiles(net, "demo", { "a.txt": "last" });
      const { commit } = await writer.status();
      assert.ok(commit > 600);
      const isDone = (host: HostProcess) => async () => (await host.status()).commit >= commit;
      await until(isDone(reader), 30_000, "the reader has all batches");
      await writer.end();
      await reader.end();
      await story.lose([reader]);
      await until(isDone(reader), 30_000, "the reader executes its log");
      await story.lose([writer]);
      await signs(writer);
      await until(isDone(writer), 30_000, "the writer executes its log");
      await publishFiles(net, "demo", { "b.txt": "next" });
      assert.equal(await textAt(writer, "/demo/a.txt"), "last");
    } finally {
      await net.stop();
    }
  },
);
