// Tier: long
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { appendVia } from "../../support/hosts/load.ts";
import { type HostProcess, type Net, until } from "../../support/hosts/net.ts";
import { isQuiet, opinionsOf, publishFiles, startTuned } from "../../support/hosts/repute.ts";
import { tier } from "../../support/scope.ts";

/** Median time of an append, milliseconds. */
async function latencyMs(writer: HostProcess, count = 15): Promise<number> {
  const times: number[] = [];
  for (let i = 0; i < count; i++) {
    const startedMs = performance.now();
    await appendVia(writer, `timed ${i}`);
    times.push(performance.now() - startedMs);
  }
  return times.sort((a, b) => a - b)[count >> 1] ?? 0;
}

async function saysOf(at: HostProcess, by: string, about: string): Promise<string> {
  return (await opinionsOf(at)).matrix[by]?.[about] ?? "";
}

describe("opinions of writers about one another", () => {
  let net: Net;
  let hosts: readonly HostProcess[];
  let others: readonly HostProcess[];
  let sleeper: HostProcess;

  before(async () => {
    net = await startTuned({ writers: 4, readers: 1 }, ({ host }) =>
      host.role === "writer" ? "\n[opinion]\ndead_after_ms = 3000\n" : "",
    );
    hosts = [...net.hosts.values()];
    others = ["w0", "w1", "w2"].map((name) => net.host(name));
    sleeper = net.host("w3");
    await publishFiles(net, "demo", { "a.txt": "a\n" });
  });
  after(async () => {
    if (sleeper.isRunning) process.kill(sleeper.pid, "SIGCONT");
    await net.stop();
  });

  /** Appends messages until all `others` have ordered this opinion about the sleeper. */
  async function untilSaid(opinion: string, waitMs: number): Promise<void> {
    const isSaid = async (): Promise<boolean> => {
      await appendVia(net.host("w0"), "go on");
      const said = await Promise.all(others.map((by) => saysOf(by, by.host.name, "w3")));
      return said.every((one) => one === opinion);
    };
    await until(isSaid, waitMs, `all say that w3 is ${opinion}`);
  }

  test("a stopped writer is suspected, and rounds no longer wait for it", async (t) => {
    const [w0] = others;
    assert.ok(w0);
    await latencyMs(w0);
    const beforeMs = await latencyMs(w0);
    process.kill(sleeper.pid, "SIGSTOP");
    const stoppedMs = Date.now();
    const isSuspected = async (at: HostProcess): Promise<boolean> => {
      await appendVia(w0, "meanwhile");
      const row = (await opinionsOf(at)).own.find(({ about }) => about === "w3");
      return /suspected|dead/.test(row?.opinion ?? "") && (row?.sinceMs ?? 0) >= stoppedMs - 200;
    };
    for (const at of others)
      await until(
        () => isSuspected(at),
        20_000,
        `${at.host.name} suspects it since it was stopped`,
      );
    t.diagnostic(`all suspect it after ${Date.now() - stoppedMs} ms`);
    // Each round that waits for a stopped leader takes 250 ms longer.
    const isQuick = async (): Promise<boolean> => {
      const nowMs = await latencyMs(w0);
      t.diagnostic(`median append ${beforeMs.toFixed(1)} ms before, ${nowMs.toFixed(1)} ms now`);
      return nowMs < Math.max(4 * beforeMs, 120);
    };
    await until(isQuick, 30_000, "appends are as fast as before");
  });

  test("a writer that stays silent is dead, and the reason counts rounds and probes", async () => {
    // Its links close after 15 s of silence, which changes the reason, and makes it suspected for a while.
    process.kill(sleeper.pid, "SIGCONT");
    await untilSaid("ok", 20_000);
    process.kill(sleeper.pid, "SIGSTOP");
    await untilSaid("dead", 15_000);
    for (const at of others) {
      const { reasons } = await opinionsOf(at);
      const row = reasons.find(({ by, about }) => by === at.host.name && about === "w3");
      assert.match(row?.explained ?? "", /^dead: .*no block for \d+ rounds/, at.host.name);
      assert.match(row?.explained ?? "", /\d+ probes? unanswered since \d\d:\d\d:\d\d/);
      assert.equal(await at.metric('smalti_opinion{host="w3"}'), 2, at.host.name);
    }
    for (const [args, line] of [
      [["ls"], /current opinions of w0:\n {2}w3 {2}dead: /],
      [["explain", "w3"], /w1: dead: /],
    ] as const) {
      const isPrinted = async (): Promise<boolean> => line.test(await net.must("opinion", ...args));
      await until(isPrinted, 60_000, `opinion ${args[0]} prints ${line}`);
    }
    assert.deepEqual(
      (await opinionsOf(net.host("w0"))).convicted,
      [],
      "silence is no misbehaviour",
    );
  });

  test("once it resumes, the writer and the others are ok to one another", async () => {
    process.kill(sleeper.pid, "SIGCONT");
    await untilSaid("ok", 20_000);
    const isCalm = async (): Promise<boolean> => {
      await appendVia(sleeper, "here");
      const { matrix } = await opinionsOf(sleeper);
      return Object.values(matrix).every((row) => Object.values(row).every((one) => one === "ok"));
    };
    await until(isCalm, 20_000, "all opinions are ok");
  });

  test("an opinion that an operator sets reaches all hosts, and can be withdrawn", async () => {
    const home = net.host("w0").host.home;
    for (const [word, seen] of [
      ["dead", "dead"],
      ["auto", "ok"],
      ["suspected", "suspected"],
      ["ok", "ok"],
    ] as const) {
      await net.must("opinion", "set", "w2", word, "--home", home);
      for (const at of hosts)
        await until(
          async () => (await saysOf(at, "w0", "w2")) === seen,
          10_000,
          `${at.host.name} sees that w0 says ${seen} of w2`,
        );
      if (word === "dead")
        assert.match(
          await net.must("opinion", "explain", "w2"),
          /w0: dead: set by the operator since/,
        );
    }
    await net.must("opinion", "set", "w2", "auto", "--home", home);
  });

  test("invalid opinions of an operator are refused", async () => {
    const { home } = net.host("w0").host;
    const set = (...args: string[]): ReturnType<Net["run"]> => net.run("opinion", "set", ...args);
    assert.notEqual((await set("w0", "dead", "--home", home)).code, 0, "about itself");
    assert.notEqual((await set("w9", "dead", "--home", home)).code, 0, "about an unknown host");
    assert.notEqual((await set("w2", "corrupt", "--home", home)).code, 0, "needs a proof");
    const reader = await set("w2", "dead", "--home", net.host("r0").host.home);
    assert.match(reader.stderr, /NOT_A_WRITER/);
  });

  test("an idle network commits nothing, sends nothing, and suspects no writer", async () => {
    await isQuiet(hosts, 3000);
    const sent = (): Promise<number[]> =>
      Promise.all(net.writers.map((writer) => writer.metric("smalti_link_sent_bytes")));
    const before = { bytes: await sent(), states: await net.agree(0) };
    assert.ok(before.bytes.every((bytes) => bytes > 0));
    await sleep(3000);
    assert.deepEqual(await sent(), before.bytes);
    for (const at of net.writers) {
      const { own, commit } = await opinionsOf(at);
      assert.equal(commit, before.states[0]?.commit);
      assert.deepEqual(
        own.map(({ opinion }) => opinion),
        ["ok", "ok", "ok"],
      );
    }
  });

  test("an idle network notices a stopped writer only once it has messages to order", async () => {
    process.kill(sleeper.pid, "SIGSTOP");
    await sleep(4000);
    const { own } = await opinionsOf(net.host("w0"));
    assert.equal(own.find(({ about }) => about === "w3")?.opinion, "ok");
    await untilSaid("dead", 15_000);
    process.kill(sleeper.pid, "SIGCONT");
    await untilSaid("ok", 20_000);
  });

  test(
    "after an idle time too, it is dead no sooner than dead_after_ms",
    tier("long"),
    async () => {
      await isQuiet(hosts, 4000);
      process.kill(sleeper.pid, "SIGSTOP");
      const stoppedMs = Date.now();
      try {
        await untilSaid("dead", 15_000);
        assert.ok(Date.now() - stoppedMs >= 3000, `dead after ${Date.now() - stoppedMs} ms`);
        const { own } = await opinionsOf(net.host("w0"));
        const { sinceMs = 0 } = own.find(({ about }) => about === "w3") ?? {};
        assert.ok(sinceMs >= stoppedMs - 200, "since it was stopped, not since the last traffic");
      } finally {
        process.kill(sleeper.pid, "SIGCONT");
        await untilSaid("ok", 20_000);
      }
    },
  );

  test("a killed writer is dead, and ok again after its restart", async () => {
    await sleeper.end("SIGKILL");
    await untilSaid("dead", 15_000);
    const { reasons } = await opinionsOf(net.host("w1"));
    const row = reasons.find(({ by, about }) => by === "w1" && about === "w3");
    assert.match(row?.explained ?? "", /^dead: no link/);
    await sleeper.start();
    await untilSaid("ok", 20_000);
  });
});
