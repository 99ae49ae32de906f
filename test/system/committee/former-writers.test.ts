// Tier: ci
import assert from "node:assert/strict";
import { cpSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { followEpochs, genesisOf, lookUpVerified } from "../../../src/app/client/browser/index.ts";
import { EpochTrust } from "../../../src/app/client/verify/index.ts";
import { openLight } from "../../../src/app/host/light/index.ts";
import { freePorts } from "../../../src/app/host/setup/ports.ts";
import { openClient } from "../../../src/cli/lib/context.ts";
import {
  download,
  Ed25519Verifier,
  loadGenesis,
  MirrorClient,
  readLink,
} from "../../../src/index.ts";
import { joinerOf } from "../../support/hosts/joiner.ts";
import { HostProcess, type Net, startNet, until } from "../../support/hosts/net.ts";
import { publishFiles } from "../../support/hosts/repute.ts";
import { startFileServer } from "../../support/http/static-servers.ts";

describe("a replaced founder that continues from its backup", () => {
  let net: Net;
  let current: HostProcess;
  let former: HostProcess;
  let running: MirrorClient;
  const at = (path: string) => join(net.directory, path);
  const admin = (...args: string[]) =>
    net.must(...args, "--sign-with", net.testnet.administratorKey);
  const newTrust = async () =>
    new EpochTrust({
      network: await loadGenesis(net.testnet.genesisFile),
      verifier: new Ed25519Verifier(),
    });
  const atFormer = () => ["--from", former.http, "--state", at("former-state")];

  before(async () => {
    net = await startNet({ writers: 1, readers: 0 });
    const founder = net.host("w0");
    await publishFiles(net, "t", { f: "first" });
    await founder.end();
    cpSync(founder.host.home, at("backup"), { recursive: true });
    // At its old address, the real network would tell it of the next epoch.
    const address = `127.0.0.1:${await freePorts(1)}`;
    former = new HostProcess({ ...founder.host, home: at("backup"), http: `http://${address}` });
    await founder.start();
    ({ client: running } = await openClient({
      genesis: net.testnet.genesisFile,
      state: at("running"),
      home: at("none"),
    }));
    const { host, request } = await joinerOf(net, "n0", { from: founder.http });
    current = host;
    await current.start();
    await admin("member", "replace", "w0", request);
    await until(async () => /n0 is ready/.test(await net.must("member", "plan")), 30_000, "ready");
    await admin("epoch", "end");
    await until(async () => (await current.status()).isSigning === true, 30_000, "it signs");
    await net.must("cp", "t", "real", "--from", current.http);
    await until(async () => (await running.head()).height > 1, 30_000, "the founder follows");
    await founder.end();
    await former.start(["env", `SMALTI_HTTP_LISTEN=${address}`]);
  });
  after(async () => {
    await Promise.all([current?.end(), former?.end()]);
    await net.stop();
  });

  test("is not needed by a client that has run since before", async () => {
    assert.equal((await running.newestHead()).height, (await current.status()).height);
  });

  test("does not keep a first download from the writer that a stale mirror names", async (t) => {
    await net.must("export", at("www"), "--from", current.http, "--state", at("export"));
    const mirror = await startFileServer("python3", at("www"), net.directory);
    t.after(() => mirror.stop());
    await net.must("cp", "t", "later", "--from", current.http);
    const link = `${mirror.url}/later#smalti=${(await newTrust()).network.group}`;
    await assert.rejects(download(link, { dryRun: true } as never), { code: "USAGE" });
    await assert.rejects(download(link, { maxAgeS: NaN }), { code: "USAGE" });
    const onWarning = t.mock.fn((_: string) => undefined);
    await download(link, {
      to: at("later"),
      stateDirectory: at("later/.state"),
      delete: true,
      onWarning,
    });
    assert.equal(readFileSync(at("later/f"), "utf8"), "first");
    assert.match(`${onWarning.mock.calls[0]?.arguments}`, /allows a rollback/);
  });

  test("has no newest state for a page that knows the next epoch", async () => {
    const genesis = genesisOf(readFileSync(net.testnet.genesisFile, "utf8"));
    await until(async () => (await fetch(`${former.http}/t/f`)).ok, 30_000, "it serves");
    const found = await lookUpVerified(
      await followEpochs(genesis, current.http),
      former.http,
      "t/f",
    );
    assert.equal(found.ok || found.error.code, "STALE");
  });

  test("does not outrank the current committee by a longer log", async () => {
    const { logSize, height } = await current.status();
    for (let i = 0; (await former.status()).logSize <= logSize + 10; i++)
      await net.must("cp", "t", `false${i}`, ...atFormer());
    const servers = [former.http, current.http];
    const client = new MirrorClient({ trust: await newTrust(), servers, isPatient: true });
    assert.equal((await client.newestHead()).height, height);
  });

  test("has no head for a client that learns of the next epoch while it collects heads", async (t) => {
    const trust = await newTrust();
    // The hops arrive after the head, and before the client would wait for them.
    t.mock.method(trust, "settle", () => trust.advance(current.http).then(() => false));
    const client = new MirrorClient({ trust, servers: [former.http] });
    await assert.rejects(client.newestHead(), /belongs to epoch 0, not to epoch 1/);
  });

  test("proves no height of its own to a client that meets the current committee, then or later", async () => {
    const state = at("pinned");
    const client = new MirrorClient({
      trust: await newTrust(),
      servers: [former.http, current.http],
      isPatient: true,
    });
    const height = (await former.status()).height;
    await assert.rejects(download({ client, target: "false0/f" }, { to: at("copy"), height }));
    const { group } = (await newTrust()).network;
    await readLink(`${current.http}/t/f#smalti=${group}`, { stateDirectory: state });
    await assert.rejects(
      readLink(`${former.http}/@${height}/false0/f#smalti=${group}`, { stateDirectory: state }),
    );
  });

  test("is no longer served by a proxy that learns of the next epoch", async (t) => {
    const trust = await newTrust();
    const listen = { host: "127.0.0.1", port: 0 };
    const light = await openLight({
      trust,
      listen,
      servers: [former.http],
      stateDirectory: at("light"),
      maxAgeS: Infinity,
    });
    t.after(() => light.close());
    const get = async () => (await fetch(`http://127.0.0.1:${light.port}/false0/f`)).text();
    assert.equal(await get(), "first");
    await trust.advance(current.http);
    assert.match(await get(), /restart the proxy/);
  });

  test("cannot attach its epochs to the real one", async (t) => {
    for (const _ of [1, 2]) await admin("epoch", "end", ...atFormer());
    const trust = await newTrust();
    process.kill(former.pid, "SIGSTOP");
    t.after(() => process.kill(former.pid, "SIGCONT"));
    const late = trust.advance(former.http, { timeoutMs: 60_000 });
    await trust.advance(current.http);
    process.kill(former.pid, "SIGCONT");
    await late;
    assert.deepEqual([trust.hops.length, trust.network.writers[0]?.name], [1, "n0"]);
  });
});

test("a host without its link port or signing keys does not report that it is ready", async (t) => {
  const net = await startNet({ writers: 1, readers: 0 });
  const { host, request } = await joinerOf(net, "n0", { from: net.host("w0").http });
  t.after(() => host.end().then(() => net.stop()));
  await publishFiles(net, "t", { f: "first" });
  await host.start();
  const config = readFileSync(join(host.host.home, "config/config.toml"), "utf8");
  const other = createServer().listen(
    Number(/\[net\]\nlisten = ".*:(\d+)/.exec(config)?.[1]),
    "127.0.0.1",
  );
  t.after(() => other.close());
  await net.must("member", "add", request, "--sign-with", net.testnet.administratorKey);
  await until(() => host.log.includes("[net] listen is"), 30_000, "it lacks the port");
  rmSync(join(host.host.home, "config/keys/block.json"));
  other.close();
  await until(() => host.log.includes("needs a new home"), 30_000, "it lacks the keys");
  assert.doesNotMatch(await net.must("member", "plan"), /n0 is ready/);
});

test("member describe warns that it replaces a planned description", async (t) => {
  const net = await startNet({ writers: 1, readers: 0 });
  t.after(() => net.stop());
  const warnings = async (label: string) =>
    (
      await net.run(
        "member",
        "describe",
        "w0",
        "--label",
        label,
        "--sign-with",
        net.testnet.administratorKey,
      )
    ).stderr;
  assert.doesNotMatch(await warnings("country=ch"), /replaces the planned/);
  assert.match(await warnings("operator=a"), /replaces the planned/);
});
