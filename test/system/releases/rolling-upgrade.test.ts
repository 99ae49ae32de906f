// Tier: ci
import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { cp, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { version } from "../../../src/app/host/config/index.ts";
import { createTestnet, type TestnetOptions } from "../../../src/app/host/setup/index.ts";
import { freePorts } from "../../../src/app/host/setup/ports.ts";
import type { ThresholdKeyRow } from "../../../src/app/shared/api/index.ts";
import { defined, protocolVersions } from "../../../src/core/base/index.ts";
import { createKeyFile, loadKeyFile } from "../../../src/io/files/index.ts";
import { main } from "../../support/cli.ts";
import { debOf, npmOf, wheelOf } from "../../support/clients/package-files.ts";
import { assertShown, Page, typed } from "../../support/clients/page.ts";
import { publishFile, untilProtocol } from "../../support/consensus/protocol.ts";
import { noEvidence } from "../../support/consensus/signed-blocks.ts";
import { checkHistory, Load } from "../../support/hosts/load.ts";
import { HostProcess, Net, smalti, until } from "../../support/hosts/net.ts";
import { buildRelease, type Release } from "../../support/hosts/released.ts";
import { assertSignify } from "../../support/hosts/signify.ts";
import { tier } from "../../support/scope.ts";
import { needPythonPackage, runTool } from "../../support/tools.ts";

// Every test that runs a released program is in this file, so that each release is built once.
const commits = ["72dbc73", "e2358df", "b51a3d6b", "c91f04a4"] as const;
type Commit = (typeof commits)[number];
const releases = new Map<Commit, Release>();
const release = (commit: Commit): Release => defined(releases.get(commit), "the release is built");

before(async () => {
  for (const commit of commits) releases.set(commit, await buildRelease(commit));
});
after(async () => {
  for (const built of releases.values()) await built.remove();
});

/** Starts a network, by default of protocol version 1. `programOf` chooses each host's release. */
async function startMixed(
  options: Pick<TestnetOptions, "writers" | "readers" | "embargoes" | "jointKeys" | "protocol">,
  programOf: (name: string) => string,
): Promise<Net> {
  const directory = await mkdtemp(join(tmpdir(), "smalti-net-"));
  const net = new Net(await createTestnet({ protocol: 1, ...options, directory }), directory);
  for (const [name, host] of net.hosts) host.program = programOf(name);
  await Promise.all([...net.hosts.values()].map((host) => host.start())).catch(
    async (error: unknown) => {
      await net.stop();
      throw error;
    },
  );
  return net;
}

/** Returns the output of `status` once every host responds in time. One that is catching up may not. */
async function statusOfAll(net: Net): Promise<string> {
  let output = "";
  const isComplete = async (): Promise<boolean> => {
    const { code, stdout } = await net.run("status");
    output = stdout;
    return code === 0;
  };
  await until(isComplete, 60_000, () => `all hosts respond:\n${output}`);
  return output;
}

/** Checks that the released clients get a file, knowing only the genesis. */
async function assertDownloads(
  { genesis, server }: Record<"genesis" | "server", string>,
  text: string,
  clients: readonly Commit[] = commits,
): Promise<void> {
  const args = ["files/text", "--genesis", genesis, "--from", server];
  for (const commit of clients) {
    const { stdout, stderr } = await smalti(["cat", ...args], { program: release(commit).main });
    assert.equal(stdout, text, `${commit}: ${stderr}`);
  }
  needPythonPackage("cryptography");
  const script = join(release("e2358df").directory, "docs/spec/client.py");
  const { stdout, stderr } = await runTool("python3", [script, ...args]);
  assert.equal(stdout, text, `client.py: ${stderr}`);
}

/** Checks that each released client publishes to the network whose keys are in `home`, and that all get the last update. */
async function assertPublishes(
  home: string,
  source: Record<"genesis" | "server", string>,
): Promise<void> {
  for (const commit of commits) {
    const tree = await mkdtemp(join(home, "tree-"));
    await writeFile(join(tree, "text"), commit);
    const { code, stderr } = await smalti(["publish", tree, "files"], {
      home,
      program: release(commit).main,
    });
    assert.equal(code, 0, `${commit}: ${stderr}`);
  }
  await assertDownloads(source, commits.at(-1) ?? "");
}

/** Runs a command that must succeed. Returns its output. */
type Commands = (...args: readonly string[]) => Promise<string>;

/** Returns the commands of a release, for a network. */
function commandsOf(net: Net, commit: Commit): Commands {
  return async (...args) => {
    const options = { home: net.directory, program: release(commit).main };
    const { code, stdout, stderr } = await smalti(args, options);
    assert.equal(code, 0, stderr);
    return stdout;
  };
}

/** Creates a threshold key that signs `signed/text`. Returns its public key. */
async function createKey(run: Commands): Promise<string> {
  await run("key", "create", "joint");
  await run("key", "sign", "joint", "signed/text", "--as", "signify");
  return run("key", "show", "joint", "--as", "signify");
}

/** Checks that the writers sign a new text with that key. */
async function assertSigns(net: Net, key: string, text: string): Promise<void> {
  await publishFile(net, text, "signed");
  assertSignify(key, text, await net.must("cat", "signed/text.sig"));
}

/** An update under embargo, which adds the file `text` to a tree. */
type Embargo = Readonly<Record<"id" | "tree", string>>;

async function publishEmbargo(net: Net, run: Commands, tree: string): Promise<Embargo> {
  const source = await mkdtemp(join(net.directory, "tree-"));
  await writeFile(join(source, "text"), "not yet");
  const at = new Date(Date.now() + 86_400_000).toISOString();
  const { id } = JSON.parse(await run("publish", source, tree, "--embargo", at, "-o", "json"));
  return { id, tree };
}

/** Checks that the writers can decrypt an embargoed update. */
async function assertOpens(net: Net, { id, tree }: Embargo): Promise<void> {
  await net.must("embargo", "lift", id);
  const isOut = async (): Promise<boolean> =>
    (await net.run("cat", `${tree}/text`)).stdout === "not yet";
  await until(isOut, 60_000, `the embargoed update of ${tree} appears`);
}

/** Waits until every writer of an epoch has confirmed its share of the key, and the embargoes are reshared too. */
async function untilReshared(net: Net, epoch: number): Promise<void> {
  type Row = Pick<ThresholdKeyRow, "epoch" | "unconfirmed">;
  const list = async (route: string, member: string): Promise<readonly Row[]> => {
    const response = await fetch(`${net.host("w0").http}/.smalti/v1/${route}`);
    return defined(((await response.json()) as Record<string, Row[]>)[member], member);
  };
  let rows: readonly Row[] = [];
  const isDone = async (): Promise<boolean> => {
    rows = [...(await list("joint-keys", "keys")), ...(await list("embargoes", "embargoes"))];
    return (
      rows.length > 1 && rows.every((row) => row.epoch === epoch && row.unconfirmed === undefined)
    );
  };
  await until(isDone, 60_000, () => `epoch ${epoch} has all shares: ${JSON.stringify(rows)}`);
}

/** Which hosts change to which program, and what else happens meanwhile. `name` names the load. */
interface Restarts {
  readonly program: string;
  readonly order: readonly string[];
  readonly name: string;
  whileStopped?(host: HostProcess): Promise<void>;
  afterFirst?(): Promise<void>;
}

/** Restarts hosts one by one while clients append and publish. Adds that load to `loads`, and checks all of them. */
async function restartUnderLoad(net: Net, loads: Load[], restarts: Restarts): Promise<void> {
  const { program, order, name } = restarts;
  const load = new Load(net, { seed: loads.length, name });
  loads.push(load);
  load.start({ clients: 3, publishEveryMs: 500 });
  try {
    for (const one of order) {
      const host = net.host(one);
      const [acked, published] = [load.acked.length, load.published.length];
      await host.end();
      await restarts.whileStopped?.(host);
      host.program = program;
      await host.start();
      const isServed = (): boolean =>
        load.acked.length > acked + 5 && load.published.length > published;
      await until(isServed, 30_000, `the network takes updates beside ${one}`);
      if (one === order[0]) await restarts.afterFirst?.();
    }
  } finally {
    await load.stop();
  }
  await checkHistory(net, loads);
  await noEvidence(net);
  for (const host of net.hosts.values())
    assert.doesNotMatch(host.log, /MALFORMED/, `${host.host.name}`);
}

for (const { commit, named, hasShares } of [
  { commit: "72dbc73", named: "0.1.0", hasShares: false },
  { commit: "e2358df", named: "0.2.0", hasShares: true },
] as const)
  describe(`a living network of release ${commit}`, tier("long"), () => {
    let net: Net;
    const loads: Load[] = [];

    before(async () => {
      const features = { embargoes: hasShares, jointKeys: hasShares };
      net = await startMixed({ writers: 4, readers: 2, ...features }, () => release(commit).main);
    });
    after(() => net?.stop());

    /** Restarts the hosts one by one with another program, while clients append and publish. */
    async function move(program: string, order: readonly string[], name: string): Promise<void> {
      await restartUnderLoad(net, loads, {
        program,
        order,
        name,
        async whileStopped({ host }) {
          if (program !== main) await net.must("downgrade", "--home", host.home);
        },
        async afterFirst() {
          const status = await statusOfAll(net);
          for (const shown of [named, version])
            assert.ok(status.includes(`release ${shown}`), status);
        },
      });
    }

    test("goes over to this one host by host, readers first, and back", tier("long"), async () => {
      await move(main, ["r0", "w1", "r1", "w3", "w0", "w2"], "first");
      await move(release(commit).main, ["r1", "r0", "w3", "w2", "w1", "w0"], "down");
    });

    test("goes over to this one, readers last, and then to the newest protocol version", async () => {
      const refused = await net.run("epoch", "upgrade", "--force");
      assert.match(refused.stderr, /0 of 4 writers are ready.*even a forced upgrade needs 3/);
      const run = commandsOf(net, commit);
      const shared = hasShares
        ? { key: await createKey(run), embargo: await publishEmbargo(net, run, "later") }
        : undefined;
      if (commit === "e2358df") {
        // Until the protocol is upgraded, hosts can go back to the release before.
        await move(main, ["w2", "r0"], "trial");
        await move(release(commit).main, ["r0", "w2"], "back");
      }
      await move(main, ["w2", "w0", "w3", "w1", "r0", "r1"], "up");
      await net.must("epoch", "upgrade");
      await net.must("epoch", "end");
      await untilProtocol(net, protocolVersions.newest);
      await checkHistory(net, loads);
      await publishFile(net, "upgraded");
      // Clients of 72dbc73 never could read a genesis with these two features.
      const clients = hasShares ? commits.slice(1) : commits;
      await assertDownloads(
        { genesis: net.testnet.genesisFile, server: net.host("w0").http },
        "upgraded",
        clients,
      );
      if (shared === undefined) return;
      await assertSigns(net, shared.key, "to sign\n");
      await assertOpens(net, shared.embargo);
    });
  });

test("a repository of 0.4.0 keeps working, and its jobs cannot damage what is new", async (t) => {
  const net = await startMixed({ writers: 1, readers: 0, protocol: 5 }, () => main);
  t.after(() => net.stop());
  const file = async (name: string, bytes: Buffer): Promise<string> =>
    writeFile(join(net.directory, name), bytes).then(() => join(net.directory, name));
  const major = (version: string): Promise<string[]> =>
    Promise.all([
      file(`${version}.deb`, debOf("aa", version)),
      file(`${version}.tgz`, npmOf("b", `${version}.0.0`)),
      file(`c-${version}-py3-none-any.whl`, wheelOf("c", version)),
    ]);
  const old = commandsOf(net, "c91f04a4");
  await old("add", "repo", ...(await major("1")));
  await net.must("add", "repo", ...(await major("2")));
  const [deb = "", ...others] = await major("3");
  await old("add", "repo", deb);
  for (const one of others) await assert.rejects(old("add", "repo", one), /FOREIGN_INDEX/);
  assert.doesNotMatch(await net.must("cat", "repo/dists/stable/Release"), /^(Origin|Label):/m);
  assert.equal(JSON.parse(await net.must("repo", "ls", "repo", "-o", "json")).packages.length, 7);

  const [wheel = "", tarball = ""] = [others[1], others[0]];
  await net.must("add", "new/sub", wheel, tarball);
  await net.must("repo", "yank", "repo", "c==2");
  const source = await mkdtemp(join(net.directory, "tree-"));
  await writeFile(join(source, "notes"), "text");
  const listed = () => Promise.all(["repo", "new/sub"].map((one) => net.must("repo", "ls", one)));
  const before = await listed();
  const tomorrow = new Date(Date.now() + 86_400_000).toISOString();
  for (const args of [
    ["add", "new/sub", deb],
    ["add", "repo", await file("4.deb", debOf("aa", "4"))],
    ["publish", source, "new", "--delete", "--max-delete", "100%"],
    ["publish", source, "new", "--embargo", tomorrow],
    ["cp", "repo/dists/stable", "repo/dists/other"],
    ["rm", "new/sub", "--max-delete", "100%"],
    ["takedown", hash("sha256", await readFile(wheel)), "--reason", "malware"],
    ["takedown", "repo/pool/aa/aa_1_all.deb", "--reason", "malware"],
  ])
    await assert.rejects(old(...args), /0\.5\.0 or later \[CLIENT_TOO_OLD/, args.join(" "));
  assert.deepEqual(await listed(), before);
  assert.deepEqual(JSON.parse(await net.must("takedown", "ls", "-o", "json")).notices, []);

  // The writer executes further updates while it checks these.
  const jobs = ["a", "b", "c", "d", "e", "f"].map(async (name) => {
    for (const round of [1, 2]) await old("publish", source, `busy-${name}/files/${round}`);
  });
  await Promise.all(jobs);
  await writeFile(join(source, "notes"), "a text without other copies");
  await old("publish", source, "new/sub");
  await old("takedown", "new/sub/notes", "--reason", "a file beside the packages");
});

describe("a living network of release c91f04a4", () => {
  const released = (): string => release("c91f04a4").main;
  const loads: Load[] = [];
  let net: Net;
  let key: string;
  let embargo: Embargo;
  let epoch = 0;
  const guide = new Page("docs/operating/upgrade.md");
  const [asking, switching] = [guide.next(), guide.next()];
  const type = async (commands: readonly string[]): Promise<void> =>
    assertShown(commands, await net.must(...typed(commands.join()).split(" ").slice(1)));

  before(async () => {
    net = await startMixed({ writers: 4, readers: 1, protocol: 5 }, released);
    const run = commandsOf(net, "c91f04a4");
    key = await createKey(run);
    embargo = await publishEmbargo(net, run, "later");
  });
  after(() => net?.stop());

  const move = (program: string, order: readonly string[]): Promise<void> =>
    restartUnderLoad(net, loads, { program, order, name: `load${loads.length}` });

  /** Has `w3` and `r0` miss updates and an epoch change. Only hosts of the other release can then supply them. */
  async function assertCatchesUp(): Promise<void> {
    const [source, writer, reader] = [net.host("w0"), net.host("w3"), net.host("r0")];
    for (const name of ["w0", "w1", "w2"])
      for (const behind of [writer, reader])
        assert.notEqual(net.host(name).program, behind.program);
    await Promise.all([writer.end(), reader.end()]);
    await publishFile(net, `in epoch ${epoch}`);
    await net.must("epoch", "end");
    const text = `in epoch ${++epoch}`;
    await publishFile(net, text);
    const { height } = await source.status();
    const startAndRead = async (host: HostProcess): Promise<void> => {
      await host.start();
      await net.agree(height, 60_000);
      const isServed = async (): Promise<boolean> =>
        (await (await fetch(`${host.http}/files/text`)).text()) === text;
      await until(isServed, 60_000, `${host.host.name} serves what it missed`);
      assert.equal((await host.status()).epoch, epoch);
    };
    await startAndRead(reader);
    await reader.end();
    await rm(join(reader.host.home, "data"), { recursive: true });
    await startAndRead(reader);
    await reader.end();
    await startAndRead(writer);
    await reader.start();
    await untilReshared(net, epoch);
    // Now the quorum needs the writer that has caught up.
    await net.host("w1").end();
    await assertSigns(net, key, `${text}\n`);
    await net.host("w1").start();
    await net.agree(height, 60_000);
  }

  test("takes in hosts of this release, which catch up from the released ones", async () => {
    await move(main, ["r0", "w3"]);
    await type(asking);
    await assertCatchesUp();
  });

  test("goes over to this release, and hosts that go back catch up from it", async () => {
    await move(main, ["w1", "w0", "w2"]);
    await move(released(), ["w3", "r0"]);
    await assertCatchesUp();
  });

  test("switches to pbft and the newest protocol version, with its key and its embargo", async () => {
    await move(main, ["w3", "r0"]);
    await type(switching);
    await untilReshared(net, ++epoch);
    await untilProtocol(net, protocolVersions.newest);
    await assertSigns(net, key, "after the upgrade\n");
    await assertOpens(net, embargo);
    assert.equal(await commandsOf(net, "c91f04a4")("cat", "later/text"), "not yet");
    await noEvidence(net);
  });

  test("then takes an update from each released client, and serves it to all of them", async () => {
    await assertPublishes(net.directory, {
      genesis: net.testnet.genesisFile,
      server: net.host("w0").http,
    });
  });
});

describe(
  "a network of protocol version 4 with hosts of b51a3d6b and of this release",
  tier("long"),
  () => {
    // Every quorum of three has writers of both releases.
    const released = ["w0", "w1", "r0"];
    let net: Net;
    let run: Commands;
    let key: string;
    let pending: Embargo;

    before(async () => {
      net = await startMixed({ writers: 4, readers: 1, protocol: 4 }, (name) =>
        released.includes(name) ? release("b51a3d6b").main : main,
      );
      run = commandsOf(net, "b51a3d6b");
    });
    after(() => net?.stop());

    test("creates a threshold key, signs, reshares, and opens an embargo", async () => {
      key = await createKey(run);
      await assertSigns(net, key, "in the first epoch\n");
      const embargo = await publishEmbargo(net, (...args) => net.must(...args), "later");
      pending = await publishEmbargo(net, run, "pending");
      await run("epoch", "end");
      await untilReshared(net, 1);
      await assertSigns(net, key, "after resharing\n");
      await assertOpens(net, embargo);
      await net.agree(1, 60_000);
    });

    test("upgrades to the newest version, and keeps its key and its other embargo", async () => {
      assert.match((await net.run("epoch", "upgrade")).stderr, /UPGRADE_NOT_READY/);
      for (const host of released.map((name) => net.host(name))) {
        await host.end();
        host.program = main;
        await host.start();
      }
      await statusOfAll(net);
      await net.must("epoch", "upgrade");
      await net.must("epoch", "end");
      await untilProtocol(net, protocolVersions.newest);
      await untilReshared(net, 2);
      await assertSigns(net, key, "after the upgrade\n");
      await assertOpens(net, pending);
    });

    test("then takes an embargo from a released client, which also downloads it", async () => {
      await assertOpens(net, await publishEmbargo(net, run, "newest"));
      assert.equal(await run("cat", "newest/text"), "not yet");
      await net.agree(1, 60_000);
      await noEvidence(net);
    });
  },
);

describe("hosts of earlier releases that a forced upgrade leaves behind", tier("long"), () => {
  let net: Net;
  const behind = (): readonly HostProcess[] => [net.host("w3"), net.host("r0")];

  before(async () => {
    const programs = new Map([
      ["w3", release("e2358df").main],
      ["r0", release("72dbc73").main],
    ]);
    net = await startMixed({ writers: 4, readers: 1 }, (name) => programs.get(name) ?? main);
  });
  after(() => net?.stop());

  test("are named by the command, and serve nothing that follows it", async () => {
    await net.must("epoch", "end");
    await publishFile(net, "before");
    await net.agree(1, 60_000);
    const { code, stderr } = await net.run(
      "epoch",
      "upgrade",
      "--force",
      "--from",
      ...[...net.hosts.values()].map(({ http }) => http),
    );
    assert.equal(code, 0, stderr);
    for (const name of ["w3", "r0"])
      assert.match(stderr, new RegExp(`warning: ${name} .*predates protocol versions`));
    await publishFile(net, "after");
    await net.must("epoch", "end");
    for (const host of behind()) assert.equal((await host.tryStatus())?.height ?? 1, 1);
  });

  test("rebuild their state with this release, and the writer signs again", async () => {
    for (const host of behind()) {
      await host.end();
      host.program = main;
      await host.start();
    }
    await net.agree(2, 60_000);
    await untilProtocol(net, protocolVersions.newest);
    assert.match(net.host("w3").log, /an earlier release ignored an upgrade/);
    await net.host("w0").end();
    await publishFile(net, "with w3");
    await net.host("w0").start();
    await net.agree(3, 60_000);
    await noEvidence(net);
  });

  test("cannot be downgraded any more, and lose nothing by the attempt", async () => {
    const host = net.host("w3");
    await host.end();
    const refused = await net.run("downgrade", "--home", host.host.home);
    assert.match(refused.stderr, /runs protocol version \d+, which release 0.2.0 lacks/);
    const { code } = await smalti(["start", "--home", host.host.home], {
      program: release("e2358df").main,
      killAfterMs: 60_000,
    });
    assert.equal(code, 8);
    await host.start();
    await net.agree(3, 60_000);
  });
});

test(
  "an upgrade that lacks a signature changes nothing for a released reader",
  tier("long"),
  async (t) => {
    const directory = await mkdtemp(join(tmpdir(), "smalti-net-"));
    const net = new Net(
      await createTestnet({ directory, writers: 1, readers: 1, protocol: 1 }),
      directory,
    );
    t.after(() => net.stop());
    const second = join(directory, "second.json");
    const { publicKey } = await createKeyFile(second, "administrator");
    const genesis = JSON.parse(await readFile(net.testnet.genesisFile, "utf8"));
    const text = JSON.stringify({
      ...genesis,
      administrators: [...genesis.administrators, publicKey],
      threshold: 2,
    });
    const homes = net.testnet.hosts.map(({ home }) => join(home, "config"));
    for (const folder of [directory, ...homes]) await writeFile(join(folder, "genesis.json"), text);
    const reader = net.host("r0");
    reader.program = release("e2358df").main;
    await Promise.all([net.host("w0").start(), reader.start()]);
    const proposed = await smalti(["epoch", "upgrade", "-o", "json"], {
      home: directory,
      cwd: directory,
    });
    const file = join(directory, JSON.parse(proposed.stdout).file);
    const body = Buffer.from(JSON.parse(await readFile(file, "utf8")).change, "base64");
    const headers = { "content-type": "application/octet-stream" };
    const sent = await fetch(`${net.host("w0").http}/.smalti/v1/changes`, {
      method: "POST",
      headers,
      body,
    });
    assert.match(await sent.text(), /TOO_FEW_SIGNATURES/);
    await publishFile(net, "proposed");
    await net.agree(1, 60_000);
    await reader.end();
    reader.program = main;
    await reader.start();
    await net.must("epoch", "upgrade", "--proposal", file, "--sign-with", second);
    await publishFile(net, "decided");
    await net.agree(2, 60_000);
    assert.ok(reader.isRunning, reader.log);
  },
);

describe("released clients download from a new network in two epochs, and publish to it", () => {
  let work: string;
  const run = async (...args: readonly string[]): Promise<string> => {
    const { code, stdout, stderr } = await smalti(args, { cwd: work, home: join(work, "net") });
    assert.equal(code, 0, stderr);
    return stdout;
  };

  /** Starts the sole writer of a network whose keys and genesis are in `directory`. */
  async function download(directory: string, home: string, http: string): Promise<void> {
    const host = new HostProcess({ name: "w0", role: "writer", home, http, admin: "" });
    const genesis = join(directory, "genesis.json");
    const on = ["--home", directory];
    await host.start();
    try {
      assert.equal((await host.status()).protocol?.version, protocolVersions.newest);
      const key = await loadKeyFile(join(directory, "keys", "publisher.json"));
      await run("publisher", "grant", key.publicKey, "files", ...on);
      for (const text of ["first", "second"]) {
        const tree = await mkdtemp(join(work, "tree-"));
        await writeFile(join(tree, "text"), text);
        await run("publish", tree, "files", ...on);
        await run("takedown", "0".repeat(64), "--reason", "the state has a notice", ...on);
        await assertDownloads({ genesis, server: http }, text);
        if (text === "first") await run("epoch", "end", ...on);
      }
      await assertPublishes(directory, { genesis, server: http });
    } finally {
      await host.end();
    }
  }

  before(async () => {
    work = await mkdtemp(join(tmpdir(), "smalti-new-"));
  });
  after(() => rm(work, { recursive: true, force: true }));

  test("of smalti testnet", async () => {
    const { directory, hosts } = JSON.parse(
      await run("testnet", "--writers", "1", "--readers", "0", "--json"),
    );
    await download(directory, hosts[0].home, hosts[0].http);
  });

  test("of smalti genesis make", async () => {
    const directory = join(work, "made");
    const home = join(directory, "w0");
    const [listen = "", links = "", admin = ""] = (await freePorts(3)).map(
      (port) => `127.0.0.1:${port}`,
    );
    const addresses = ["--listen", listen, "--net", links, "--admin", admin];
    await writeFile(
      join(work, "w0.json"),
      await run("init", "--home", home, "--role", "writer", ...addresses, "-o", "json"),
    );
    await createKeyFile(join(directory, "keys", "publisher.json"), "publisher");
    const { publicKey } = await createKeyFile(
      join(directory, "keys", "administrator.json"),
      "administrator",
    );
    const genesis = join(directory, "genesis.json");
    const flags = ["--embargoes", "--joint-keys", "--administrator", publicKey, "--out", genesis];
    await run("genesis", "make", "--name", "new", "--writer", "w0.json", ...flags);
    await cp(genesis, join(home, "config", "genesis.json"));
    await download(directory, home, `http://${listen}`);
  });
});
