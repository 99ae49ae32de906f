// Tier: ci
import assert from "node:assert/strict";
import { mkdtemp, readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { readLink } from "../../../src/app/client/links/index.ts";
import { epochSpans } from "../../../src/app/host/store/epochs/epoch-end.ts";
import { readInheritedSnapshot } from "../../../src/app/host/store/epochs/stored-snapshots.ts";
import { openHostStore } from "../../../src/app/host/store/open-store.ts";
import { identifySnapshots } from "../../../src/app/host/store/recovery/identify-snapshots.ts";
import { planReplay, replayEpochs } from "../../../src/app/host/store/recovery/replay.ts";
import { readMirrorState } from "../../../src/app/host/store/stored-state.ts";
import { loadGenesis } from "../../../src/app/shared/trust-files/index.ts";
import { lineageOf } from "../../../src/core/committee/index.ts";
import { rootOf } from "../../../src/core/crypto/index.ts";
import { stateKeys } from "../../../src/core/mirror/index.ts";
import { SodiumVerifier } from "../../../src/io/signatures/index.ts";
import { joinerOf } from "../../support/hosts/joiner.ts";
import { appendVia } from "../../support/hosts/load.ts";
import { type HostProcess, type Net, smalti, until } from "../../support/hosts/net.ts";
import { startTuned } from "../../support/hosts/repute.ts";
import {
  founded,
  freshReader,
  must,
  operate,
  pause,
  proposed,
  splitsOf,
  wake,
  wish,
} from "../../support/hosts/split.ts";

const opinion = "\n[opinion]\ndead_after_ms = 2000\nsplit_after_s = 3\n";

describe("a network that splits", () => {
  let net: Net;
  let a: readonly HostProcess[];
  let b: readonly HostProcess[];
  let reader: HostProcess;
  let fresh: HostProcess | undefined;
  let root: string;
  let groupA = "";
  let groupB = "";
  let receipt: string;

  before(async () => {
    net = await startTuned({ writers: 4, readers: 2 }, ({ host }) =>
      host.role === "writer" ? opinion : "",
    );
    a = [net.host("w0"), net.host("w1")];
    b = [net.host("w2"), net.host("w3")];
    reader = net.host("r0");
    receipt = join(net.directory, "receipt.json");
    root = (await reader.status()).group;
    await publish(net.host("w0"), { a: "hello\n" }, "--receipt", receipt);
    await net.must("epoch", "end", "--sign-with", net.testnet.administratorKey);
    await net.agree(1);
  });
  after(async () => {
    for (const host of b) if (host.isRunning) wake([host]);
    await fresh?.end("SIGKILL");
    await net.stop();
  });

  async function publish(
    via: HostProcess,
    files: Readonly<Record<string, string>>,
    ...args: string[]
  ): Promise<void> {
    const directory = await mkdtemp(join(net.directory, "source-"));
    for (const [name, text] of Object.entries(files)) await writeFile(join(directory, name), text);
    await must(via, "publish", directory, "debian", "--key", net.testnet.publisherKey, ...args);
  }

  const groupsAt = async (hosts: readonly HostProcess[]): Promise<string[]> =>
    Promise.all(hosts.map(async (host) => (await host.status()).group));

  test("no split can be proposed while messages are ordered", async () => {
    for (const host of a) {
      const ran = await operate(host, "split", "propose");
      assert.equal(ran.code, 1, ran.stdout);
      assert.match(ran.stderr, /NOT_STALLED/);
    }
    const ran = await operate(reader, "split", "propose");
    assert.match(ran.stderr, /NOT_A_WRITER/);
    assert.match(await net.must("split", "show"), /no split is proposed/);
    assert.notEqual((await operate(net.host("w0"), "split", "join", "00")).code, 0);
    assert.equal((await operate(net.host("w0"), "split", "join")).code, 2);
  });

  test("the consent of one member does not split the network", async () => {
    pause(b);
    const [w0, w1] = a;
    assert.ok(w0 && w1);
    wish(w0);
    const plan = await proposed(w0);
    await until(
      async () => (await splitsOf(w1)).plans.some(({ id }) => id === plan),
      5000,
      "w1 knows the plan",
    );
    const row = (await splitsOf(w1)).plans.find(({ id }) => id === plan);
    assert.deepEqual(row?.sides, [
      ["w0", "w1"],
      ["w2", "w3"],
    ]);
    assert.deepEqual([row?.height, row?.joining, row?.signed], [1, ["w0"], []]);
    await sleep(1500);
    assert.deepEqual(await groupsAt(a), [root, root]);
    assert.match(await must(w0, "split", "show"), /w0 w1 +w2 w3 +w0 /);
    for (const host of a) assert.equal((await host.status()).isSigning, true);
  });

  test("after kill -9, a member and its peer agree on whether it consents", async () => {
    const [w0, w1] = a;
    assert.ok(w0 && w1);
    await w0.end("SIGKILL");
    await w0.start();
    const knows = async (): Promise<boolean> => (await splitsOf(w0)).plans.length === 1;
    await until(knows, 10_000, "w0 knows the plan again");
    const isSame = async (): Promise<boolean> => {
      const [mine, theirs] = [(await splitsOf(w0)).plans[0], (await splitsOf(w1)).plans[0]];
      return mine?.joining.join() === theirs?.joining.join();
    };
    await until(isSame, 4000, "both say the same of w0's consent");
  });

  test("the consent of a member that was killed still counts", async () => {
    const [w0, w1] = a;
    assert.ok(w0 && w1);
    const plan = (await splitsOf(w1)).plans[0]?.id ?? "";
    await must(w1, "split", "join", plan.slice(0, 12));
    groupA = await founded(a, root);
    assert.equal((await readGenesis(w0)).includes("splits"), true);
  });

  const readGenesis = (host: HostProcess): Promise<string> =>
    readFile(join(host.host.home, "config", "genesis.json"), "utf8");

  test("the first group publishes by itself, even after kill -9 of all its hosts", async () => {
    const [w0, w1] = a;
    assert.ok(w0 && w1);
    await publish(w0, { a: "hello from A\n" });
    await Promise.all(a.map((host) => host.end("SIGKILL")));
    await Promise.all(a.map((host) => host.start()));
    assert.deepEqual(await groupsAt(a), [groupA, groupA]);
    await publish(w1, { a: "hello from A\n", more: "A\n" });
    assert.equal(await must(w1, "cat", "debian/more"), "A\n");
    const states = await Promise.all(a.map((host) => host.status()));
    assert.ok(states.every(({ height }) => height === 3));
  });

  test("in a group's first epoch, a host can rewind to a checkpoint, as a refounding needs", async () => {
    const [w0 = assert.fail(), w1 = assert.fail()] = a;
    await w1.end("SIGTERM");
    const network = await loadGenesis(join(w1.host.home, "config", "genesis.json"));
    const verifier = new SodiumVerifier();
    const { store } = await openHostStore(join(w1.host.home, "data"));
    try {
      const { log, commit } =
        readMirrorState(store.state, stateKeys.certifiedState) ?? assert.fail();
      const at = { size: log.size, root: rootOf(log), note: "", commit };
      store.batches.setEpochSpans(epochSpans(network));
      const snapshots = [readInheritedSnapshot(store.state) ?? assert.fail()];
      assert.deepEqual(await identifySnapshots(store.snapshots, network), snapshots);
      const plan = planReplay(store, { lineage: lineageOf(network), at, snapshots });
      assert.deepEqual([plan?.epochs.length, plan?.snapshot?.epoch], [2, 1]);
      const replayed = await replayEpochs(store, { ...(plan ?? assert.fail()), at, verifier });
      assert.equal(replayed.height, 3);
    } finally {
      await store.close();
    }
    await w1.start();
    await appendVia(w0, "after the rewind");
    assert.equal(await must(w1, "cat", "debian/more"), "A\n");
  });

  test("the absent writers form the other group, at the same checkpoint", async () => {
    wake(b);
    const [w2, w3] = b;
    assert.ok(w2 && w3);
    assert.deepEqual(await groupsAt(b), [root, root]);
    wish(w2);
    const plan = await proposed(w2);
    await until(
      async () => (await splitsOf(w3)).plans.some(({ id }) => id === plan),
      5000,
      "w3 knows the plan",
    );
    await must(w3, "split", "join", plan);
    groupB = await founded(b, root);
    assert.notEqual(groupB, groupA);
    await publish(w2, { b: "from B\n" });
  });

  test("both groups share the past, and only their own later heights", async () => {
    for (const [group, own] of [
      [a, "a"],
      [b, "b"],
    ] as const)
      for (const host of group) {
        assert.equal(await must(host, "cat", "debian/a", "--height", "1"), "hello\n");
        const { plans, groups, lineage } = await splitsOf(host);
        assert.ok(plans.every(({ height }) => height === 1));
        const mine = groups.find((row) => row.group === (own === "a" ? groupA : groupB));
        assert.deepEqual([mine?.height, mine?.parent], [1, root], host.host.name);
        assert.deepEqual(lineage, [root, mine?.group]);
        assert.match(await must(host, "ls", "debian"), new RegExp(`\\b${own}\\b`));
      }
    assert.notEqual((await operate(net.host("w2"), "cat", "debian/more")).code, 0);
    assert.notEqual((await operate(net.host("w0"), "cat", "debian/b")).code, 0);
  });

  test("a reader reports both groups, serves the common past, and follows neither", async () => {
    const seesBoth = async (): Promise<boolean> => {
      const { note = "" } = await reader.status();
      return [groupA, groupB].every((group) => note.includes(group.slice(0, 16)));
    };
    await until(seesBoth, 90_000, "the reader knows of both groups");
    const { group, height, note } = await reader.status();
    assert.deepEqual([group, height], [root, 1]);
    assert.match(note ?? "", /has split \(.*\); choose with: smalti split follow GROUP/);
    assert.equal(await (await fetch(`${reader.http}/debian/a`)).text(), "hello\n");
    const told = JSON.parse(await net.must("split", "show", "-o", "json")) as {
      network: string;
      groups: { group: string; height: number }[];
    };
    assert.equal(told.network, root);
    assert.deepEqual(new Set(told.groups.map((row) => row.group)), new Set([groupA, groupB]));
  });

  test("a receipt from before the split is valid in both groups", async () => {
    for (const host of [net.host("r1"), net.host("w0"), net.host("w2")]) {
      const ran = await operate(host, "verify", "--receipt", receipt);
      assert.equal(ran.code, 0, `${host.host.name}: ${ran.stderr}`);
    }
  });

  test("a link names one group, and a mirror cannot choose one for a link from before", async () => {
    const link = (identity: string): string => `${net.host("w2").http}/debian/b#smalti=${identity}`;
    assert.equal(String(await readLink(link(groupB))), "from B\n");
    await assert.rejects(readLink(link(groupA)), { code: "IDENTITY_MISMATCH" });
    await assert.rejects(readLink(link(root)), {
      code: "NETWORK_SPLIT",
      message: new RegExp(link(groupB)),
    });
  });

  test("a reader follows the chosen group from its next start", async () => {
    await must(reader, "split", "follow", groupB.slice(0, 16));
    assert.equal((await reader.status()).group, root);
    await reader.end();
    await reader.start();
    await until(
      async () => (await reader.status()).height === 2,
      20_000,
      "the reader has B's height",
    );
    assert.equal((await reader.status()).group, groupB);
    assert.equal(await (await fetch(`${reader.http}/debian/b`)).text(), "from B\n");
    assert.equal(await (await fetch(`${reader.http}/@1/debian/a`)).text(), "hello\n");
    const back = await operate(reader, "split", "follow", groupA);
    assert.notEqual(back.code, 0, "A did not split from B");
    const names = await readdir(join(reader.host.home, "config"));
    assert.ok(names.some((name) => name.startsWith("genesis.json.before-")));
  });

  test("a new reader follows the history through the split by itself", async () => {
    fresh = await freshReader(net, "fresh", net.host("w1"));
    await fresh.start();
    const it = fresh;
    // It restarts itself at the split, and does not answer for a moment.
    await until(
      async () => (await it.tryStatus())?.height === 3,
      15_000,
      "the new reader has A's height by itself",
    );
  });

  test("the new reader is still in its group after a restart", async () => {
    assert.ok(fresh);
    const it = fresh;
    await it.end();
    await it.start();
    await until(
      async () => (await it.status()).height === 3,
      30_000,
      "the new reader has A's height",
    );
    const [w0] = a;
    const [mine, theirs] = [await it.status(), await w0?.status()];
    assert.deepEqual([mine.group, mine.stateDigest], [groupA, theirs?.stateDigest]);
    assert.equal(await (await fetch(`${it.http}/@1/debian/a`)).text(), "hello\n");
  });

  test("split rejoin publishes the other group's updates here, but only once", async () => {
    const [w0] = a;
    assert.ok(w0);
    const rejoin = ["split", "rejoin", "--other", net.host("w2").http, "-o", "json"];
    const rows = JSON.parse(await must(w0, ...rejoin)) as { tree: string; outcome: string }[];
    assert.deepEqual(
      rows.map(({ tree, outcome }) => [tree, outcome]),
      [["debian", rows[0]?.outcome]],
    );
    const { height } = await w0.status();
    const listed = await must(w0, "ls", "debian");
    const again = JSON.parse(await must(w0, ...rejoin)) as { outcome: string }[];
    assert.equal(again.length, 1);
    assert.equal((await w0.status()).height, height, "the second time changes nothing");
    assert.equal(await must(w0, "ls", "debian"), listed);
    assert.equal(rows[0]?.outcome, "published");
    assert.equal(await must(w0, "cat", "debian/b"), "from B\n");
  });

  test("split rejoin reports the other group's takedowns, and passes over their content", async () => {
    const [here, there] = [net.host("w0"), net.host("w2")];
    const key = join(net.directory, "keys", "publisher.json");
    await must(there, "takedown", "debian/b", "--reason", "leak", "--key", key);
    await until(async () => (await fetch(`${there.http}/_takedowns/`)).ok, 30_000, "it is served");
    const output = await must(here, "split", "rejoin", "--other", there.http);
    assert.match(output, /has a file that was taken down.*not copied: a takedown/s);
  });

  test("split rejoin continues after a new key and a refused update, and then fails", async () => {
    const [here, there] = [net.host("w0"), net.host("w2")];
    const { administratorKey, publisherKey } = net.testnet;
    await must(there, "key", "create", "k", "--sign-with", administratorKey);
    const end = new Date(Date.now() + 3_600_000).toISOString();
    await must(there, "publish", receipt, "later", "--embargo", end, "--key", publisherKey);
    await publish(there, { c: "last" });
    const { code, stdout } = await operate(here, "split", "rejoin", "--other", there.http);
    assert.equal(code, 7);
    assert.doesNotMatch(stdout, /did not produce/);
    assert.equal(await must(here, "cat", "debian/c"), "last");
  });

  test("split rejoin needs another group of a split, and split follow a known group", async () => {
    const mine = await operate(net.host("w0"), "split", "rejoin", "--other", net.host("w1").http);
    assert.notEqual(mine.code, 0, "its own group");
    const client = await net.run("split", "rejoin", "--other", net.host("w0").http);
    assert.match(client.stderr, /did not come from a split/);
    for (const host of [...a, ...b]) await appendVia(host, "both go on");
    const unknown = await smalti(["split", "follow", "0".repeat(16)], { home: net.directory });
    assert.notEqual(unknown.code, 0);
  });

  test("a host that asks to join a group follows it through the split", async (t) => {
    const { http, host: member } = net.host("w0");
    const genesis = join(member.home, "config", "genesis.json");
    const { host } = await joinerOf(net, "n0", { from: http, genesis });
    t.after(() => host.end("SIGKILL"));
    await host.start();
    await until(async () => (await host.tryStatus())?.group === groupA, 30_000, "it is in group A");
  });
});
