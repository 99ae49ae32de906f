// Tier: ci
import assert from "node:assert/strict";
import { cp, mkdtemp, readFile, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import { BroadcastReader } from "../../../src/app/client/broadcast/index.ts";
import { loadGenesis } from "../../../src/app/host/config/index.ts";
import { createTestnet, type TestnetOptions } from "../../../src/app/host/setup/index.ts";
import { protocolVersions } from "../../../src/core/base/index.ts";
import { Ed25519Verifier } from "../../../src/core/crypto/index.ts";
import { main } from "../../support/cli.ts";
import { publishFile, untilProtocol } from "../../support/consensus/protocol.ts";
import { noEvidence } from "../../support/consensus/signed-blocks.ts";
import { type HostProcess, Net, type Ran, smalti, until } from "../../support/hosts/net.ts";
import { startTuned } from "../../support/hosts/repute.ts";
import { founded, must, proposed, splitsOf, wish } from "../../support/hosts/split.ts";
import { tier } from "../../support/scope.ts";

const laterRelease = fileURLToPath(new URL("./later-release.js", import.meta.url));
const laterVersion = protocolVersions.newest + 1;

/** Creates a network whose hosts are not started. */
async function createNet(options: Omit<TestnetOptions, "directory">): Promise<Net> {
  const directory = await mkdtemp(join(tmpdir(), "smalti-protocol-"));
  return new Net(await createTestnet({ ...options, directory }), directory);
}

interface GenesisJson {
  readonly writers: readonly object[];
  readonly publishers: readonly object[];
}

/** Edits the genesis in some homes by hand. */
async function editGenesis(
  files: readonly string[],
  edit: (genesis: GenesisJson) => object,
): Promise<void> {
  for (const file of files) {
    const genesis = JSON.parse(await readFile(file, "utf8"));
    await writeFile(file, JSON.stringify({ ...genesis, ...edit(genesis) }));
  }
}

const genesisOf = ({ host }: HostProcess): string => join(host.home, "config", "genesis.json");
const startAll = (net: Net): Promise<unknown> =>
  Promise.all([...net.hosts.values()].map((host) => host.start()));

async function restart(host: HostProcess, program = host.program): Promise<void> {
  await host.end();
  host.program = program;
  await host.start();
}

/** Waits until a host says that it is too old, and checks that it says so everywhere. */
async function assertTooOld(host: HostProcess, advice: RegExp): Promise<void> {
  const note = async (): Promise<string> => (await host.status()).note ?? "";
  await until(async () => /UPGRADE_REQUIRED/.test(await note()), 60_000, `${host.host.name} stops`);
  assert.match(await note(), advice);
  assert.equal((await host.status()).isSigning, undefined);
  assert.equal((await fetch(`${host.host.admin}/readyz`)).status, 503);
  assert.equal(await host.metric("smalti_upgrade_required"), 1);
}

describe("a network that upgrades beyond the release of a writer and a reader", () => {
  let net: Net;
  const later = (...args: readonly string[]): Promise<Ran> =>
    smalti(args, { home: net.directory, program: laterRelease });
  const tooOld = (): readonly HostProcess[] => [net.host("w3"), net.host("r0")];

  before(async () => {
    net = await createNet({ writers: 4, readers: 2, consensus: "pbft" });
    for (const name of ["w0", "w1", "w2"]) net.host(name).program = laterRelease;
    await Promise.all([...net.writers, net.host("r0")].map((host) => host.start()));
    await net.must("log", "append", "before");
    await publishFile(net, "before");
    await net.agree(1);
  });
  after(() => net?.stop());

  test("names the writer that is not ready, and upgrades only with --force", async () => {
    const refused = await later("epoch", "upgrade");
    assert.equal(refused.code, 1);
    assert.match(
      refused.stderr,
      /3 of 4 writers are ready.*not ready: w3 \(release .*--force.*NOT_READY/,
    );
    const forced = await later("epoch", "upgrade", "--force", "-o", "json");
    assert.equal(JSON.parse(forced.stdout).state, "decided", forced.stderr);
    assert.match(forced.stderr, /w3 .*only serves what it has.*next epoch.*smalti epoch end/s);
    for (const shown of [await net.must("epoch", "show"), (await net.run("status")).stdout])
      assert.match(
        shown,
        /protocol version \d+ takes effect with the next epoch.*\nnot ready for version \d+: w3 /,
      );
  });

  test("they stop at the next epoch, and keep serving, also after a restart", async () => {
    await net.must("epoch", "end");
    await publishFile(net, "after");
    for (const host of tooOld()) {
      await assertTooOld(host, /upgrade to at least smalti 9\.0\.0/);
      await restart(host);
      await assertTooOld(host, /upgrade to at least smalti 9\.0\.0/);
      assert.equal(await net.must("cat", "files/text", "--from", host.http), "before");
    }
    assert.equal(await net.must("cat", "files/text", "--from", net.host("w0").http), "after");
  });

  test("they continue once they are upgraded, also after a downgrade", async () => {
    for (const host of tooOld()) await restart(host, laterRelease);
    await net.agree(2, 60_000);
    await publishFile(net, "third");
    // The state is written behind the log, so a killed host may have batches that it has not executed.
    for (const host of tooOld()) {
      await host.end("SIGKILL");
      await restart(host, main);
      await assertTooOld(host, /at least smalti 9\.0\.0/);
      await restart(host, laterRelease);
    }
    // Without w0, the quorum needs w3.
    await until(async () => (await net.host("w3").status()).isSigning === true, 60_000, "w3 signs");
    await net.host("w0").end();
    await publishFile(net, "fourth");
    await net.host("w0").start();
    await net.agree(4, 60_000);
    await noEvidence(net);
  });

  test("a new reader stops at a snapshot of the later version", async () => {
    await net.must("epoch", "end");
    const reader = net.host("r1");
    const config = join(reader.host.home, "config", "config.toml");
    await writeFile(config, `${await readFile(config, "utf8")}\n[sync]\nreplay_max = 1\n`);
    const hasSnapshot = ({ log }: HostProcess): boolean =>
      /"epoch":2,"msg":"a quorum has the snapshot/.test(log);
    await until(() => net.writers.every(hasSnapshot), 60_000, "a quorum has the snapshot");
    await reader.start();
    await assertTooOld(reader, /runs protocol version \d+/);
    await restart(reader, laterRelease);
    await net.agree(4, 60_000);
  });

  test("a BroadcastReader yields what it can verify, and then throws the same code", async () => {
    const trust = {
      network: await loadGenesis(net.testnet.genesisFile),
      verifier: new Ed25519Verifier(),
    };
    const servers = net.writers.map(({ http }) => http);
    await net.must("log", "append", "after");
    for (const [from, expected] of [
      [0, ["before"]],
      ["now", []],
    ] as const) {
      const read: string[] = [];
      const reader = new BroadcastReader({ trust, servers, from });
      const readAll = async (): Promise<void> => {
        for await (const { bytes } of reader.messages(AbortSignal.timeout(30_000)))
          read.push(Buffer.from(bytes).toString());
      };
      await assert.rejects(readAll, { code: "UPGRADE_REQUIRED" });
      await assert.rejects(readAll, { code: "UPGRADE_REQUIRED" });
      assert.deepEqual(read, expected);
    }
  });
});

async function createFor(t: TestContext, options: Omit<TestnetOptions, "directory">): Promise<Net> {
  const net = await createNet(options);
  t.after(() => net.stop());
  return net;
}

test(
  "a founder whose genesis has a later version waits for its upgrade",
  tier("long"),
  async (t) => {
    const net = await createFor(t, { writers: 1, readers: 0, protocol: laterVersion });
    await startAll(net);
    await assertTooOld(net.host("w0"), /upgrade to a release that supports it/);
    await restart(net.host("w0"), laterRelease);
    await publishFile(net, "text");
    assert.equal(await net.must("cat", "files/text"), "text");
  },
);

test(
  "writers without administrators upgrade together, once their addresses agree",
  tier("long"),
  async (t) => {
    const net = await createFor(t, { writers: 4, readers: 0, protocol: 1 });
    await editGenesis([net.testnet.genesisFile, ...net.writers.map(genesisOf)], () => ({
      administrators: [],
    }));
    const odd = net.host("w3");
    await editGenesis([genesisOf(odd)], ({ writers: [first, ...others] }) => ({
      writers: [{ ...first, http: `${net.host("w0").http}/` }, ...others],
    }));
    await startAll(net);
    const on = (name: string, ...args: readonly string[]): Promise<Ran> =>
      smalti(args, { home: net.host(name).host.home, cwd: odd.host.home });
    const refused = await on("w0", "epoch", "upgrade");
    assert.match(
      refused.stderr,
      /not ready: w3 \(its genesis has different addresses for w0\); give all hosts the same/,
    );
    await cp(net.testnet.genesisFile, genesisOf(odd));
    await restart(odd);
    const { file, missing } = JSON.parse((await on("w0", "epoch", "upgrade", "-o", "json")).stdout);
    assert.equal(missing, 2);
    const sign = (name: string, proposal = file) =>
      on(name, "epoch", "upgrade", "--proposal", proposal);
    assert.match((await sign("w1", net.testnet.genesisFile)).stderr, /is not a proposed upgrade/);
    assert.match((await sign("w0")).stdout, /waits for 2 more signatures/);
    assert.match((await sign("w1")).stdout, /waits for 1 more signature:/);
    assert.match((await sign("w2")).stdout, /decided/);
    await untilProtocol(net, protocolVersions.newest);
    assert.match(await net.must("epoch", "upgrade"), /already runs protocol version \d+/);
    assert.match((await net.run("epoch", "upgrade", "--to", "1")).stderr, /never lowered/);
  },
);

test("a withdrawn upgrade does not take effect", tier("long"), async (t) => {
  const net = await createFor(t, { writers: 1, readers: 0, protocol: 1 });
  await startAll(net);
  const { id } = JSON.parse(await net.must("epoch", "upgrade", "-o", "json"));
  assert.equal(JSON.parse(await net.must("epoch", "upgrade", "-o", "json")).state, "planned");
  await net.must("member", "withdraw", id);
  await net.must("epoch", "end");
  assert.match(await net.must("status"), /protocol version 1\nversion \d+ is available/);
});

test("a group that split off upgrades by itself", tier("long"), async (t) => {
  const impatient = "\n[opinion]\ndead_after_ms = 2000\nsplit_after_s = 3\n";
  const net = await startTuned({ writers: 4, readers: 0, protocol: 1 }, () => impatient);
  t.after(() => net.stop());
  const [w0, w1] = [net.host("w0"), net.host("w1")];
  await publishFile(net, "before");
  const [before] = await net.agree(1, 60_000);
  for (const name of ["w2", "w3"]) await net.host(name).end("SIGKILL");
  wish(w0);
  const plan = await proposed(w0, 60_000);
  await until(async () => (await splitsOf(w1)).plans.length > 0, 60_000, "w1 knows the plan");
  await must(w1, "split", "join", plan);
  await founded([w0, w1], before?.group ?? "", 60_000);
  const sign = ["--sign-with", net.testnet.administratorKey];
  await must(w0, "epoch", "upgrade", ...sign);
  await must(w0, "epoch", "end", ...sign);
  await untilProtocol(net, protocolVersions.newest);
  assert.equal(await must(w1, "cat", "files/text"), "before");
});
