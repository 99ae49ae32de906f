// Tier: ci
import assert from "node:assert/strict";
import { mkdtemp, readFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { MirrorClient } from "../../../src/app/client/verify/index.ts";
import { call, submitChangeEndpoint } from "../../../src/app/shared/api/index.ts";
import { parseGenesis } from "../../../src/app/shared/genesis/index.ts";
import { Ed25519Verifier } from "../../../src/core/crypto/index.ts";
import { signChange } from "../../../src/core/mirror/index.ts";
import { loadKeyFile } from "../../../src/io/files/index.ts";
import { aptBelow } from "../../support/clients/apt.ts";
import { put } from "../../support/clients/ecosystem.ts";
import { debOf } from "../../support/clients/package-files.ts";
import { type Net, startNet, until } from "../../support/hosts/net.ts";
import { publishText } from "../../support/hosts/publishing.ts";
import { HostileServer, on } from "../../support/http/hostile-server.ts";
import { tier } from "../../support/scope.ts";
import { needTools, runTool } from "../../support/tools.ts";

const dayMs = 86_400_000;

/** Starts the writers again, with clocks that are ahead by the milliseconds in the file that it returns. */
async function restartWriters(net: Net, aheadMs: number): Promise<string> {
  const [file, script] = [join(net.directory, "ahead"), join(net.directory, "clock.cjs")];
  await Promise.all(net.writers.map((writer) => writer.end()));
  await put(file, String(aheadMs));
  await put(
    script,
    `const { now } = Date; Date.now = () => now() + Number(require("fs").readFileSync("${file}"));`,
  );
  await Promise.all(
    net.writers.map((one) => one.start(["env", `NODE_OPTIONS=--require=${script}`])),
  );
  return file;
}

async function newClient(net: Net, server = net.host("w0").http): Promise<MirrorClient> {
  const network = parseGenesis(await readFile(net.testnet.genesisFile, "utf8"), "genesis");
  const trust = { network, verifier: new Ed25519Verifier() };
  return new MirrorClient({ trust, servers: [server], maxAgeS: Infinity });
}

const publish = (net: Net, text: string) => publishText(net, { tree: "t", name: "f", text });

const isRecent = ({ tsMs }: { tsMs: number }): boolean => Math.abs(Date.now() - tsMs) < 240_000;

describe("a sole writer whose clock is a year ahead", () => {
  let net: Net;
  let clock: string;
  before(async () => {
    needTools("gpgv");
    net = await startNet({ writers: 1, readers: 1 });
    await net.must("key", "create", "archive");
    await net.must("key", "sign", "archive", "repo/dists/*/Release");
    await put(at("key.asc"), await net.must("key", "show", "archive"));
    await add("1");
  });
  after(() => net?.stop());

  const at = (name: string): string => join(net.directory, name);
  async function add(version: string): Promise<void> {
    await put(at("demo.deb"), debOf("demo", version));
    await net.must("add", "repo", at("demo.deb"));
  }
  async function aptAccepts(): Promise<boolean> {
    const source = `deb [signed-by=${at("key.asc")}] ${net.host("w0").http}/repo stable main`;
    const flags = await aptBelow(await mkdtemp(at("apt-")), source, {
      "Acquire::Check-Date": "true",
    });
    return (await runTool("apt-get", [...flags, "--error-on=any", "update"])).code === 0;
  }

  test("ignores the jump while it runs", async () => {
    clock = await restartWriters(net, 0);
    await put(clock, String(365 * dayMs));
    await assert.rejects(add("2"), /clock of this writer has jumped/);
    await net.must("epoch", "end");
    assert.match((await net.run("check")).stdout, /clock-jumped/);
    await put(clock, "0");
    await add("2");
    assert.ok(isRecent(await (await newClient(net)).newestHead()));
    assert.ok(await aptAccepts());
  });

  test("after a start with that clock, one command makes apt accept the repository again", async () => {
    await restartWriters(net, 365 * dayMs);
    // The publisher is on the same machine.
    const { NODE_OPTIONS = "" } = process.env;
    process.env["NODE_OPTIONS"] = `--require=${at("clock.cjs")}`;
    await add("3")
      .then(() => add("4"))
      .finally(() => Object.assign(process.env, { NODE_OPTIONS }));
    assert.match(
      (await net.run("epoch", "reset-time", new Date().toISOString())).stderr,
      /CLOCK_WRONG/,
    );
    const embargo = ["--embargo", new Date(Date.now() + dayMs).toISOString()];
    assert.match(
      (await net.run("publish", at("key.asc"), "secret/key", ...embargo)).stderr,
      /could end early/,
    );
    await put(clock, "0");
    assert.equal(await aptAccepts(), false);
    assert.match(
      (await net.run("publish", at("key.asc"), "secret/key", ...embargo)).stderr,
      /could end early/,
    );
    assert.match((await net.run("epoch", "reset-time", "2020-01-01T00:00Z")).stderr, /CLOCK_WRONG/);
    const checked = await net.run("check");
    assert.notEqual(checked.code, 0);
    assert.match(checked.stdout, /smalti epoch reset-time/);
    await net.must("epoch", "reset-time", new Date().toISOString());
    await until(aptAccepts, 30_000, "apt accepts the repository");
    await add("6");
    assert.ok(await aptAccepts());
    const release = await fetch(`${net.host("w0").http}/repo/dists/stable/Release`);
    assert.ok(isRecent({ tsMs: Date.parse(/^Date: (.*)/m.exec(await release.text())?.[1] ?? "") }));
    await net.must("cat", "repo/dists/stable/InRelease");
    await net.agree((await net.host("w0").status()).height);
    await net.must("check");
  });
});

for (const consensus of ["pbft", "dag"])
  test(
    `with ${consensus}, a reset to an early time makes nothing older, and needs only a quorum`,
    tier(consensus === "pbft" ? "ci" : "long"),
    async (t) => {
      const net = await startNet({ writers: 4, readers: 0, consensus });
      t.after(() => net.stop());
      await publish(net, "before");
      await restartWriters(net, 365 * dayMs);
      for (const text of ["a", "b", "c", "d", "e", "f"]) await publish(net, text);
      await restartWriters(net, 0);
      await net.host("w3").end();
      const client = await newClient(net);
      const ahead = await client.newestHead();
      const { group } = parseGenesis(await readFile(net.testnet.genesisFile, "utf8"), "genesis");
      const change = { kind: "reset-time", timeMs: Date.now() - 30 * dayMs } as const;
      const record = { group, nonce: "0".repeat(32), untilMs: ahead.tsMs + dayMs, change };
      const { signer } = await loadKeyFile(net.testnet.administratorKey, "administrator");
      const body = Buffer.from(signChange(record, [signer]).wire);
      await call(net.host("w0").http, submitChangeEndpoint, {}, { body });
      await until(async () => (await client.newestHead()).height > ahead.height, 60_000, "a reset");

      const reset = await client.head(ahead.height + 1);
      assert.ok(isRecent(reset), "the time is that of the writers");
      const earlierMs = reset.tsMs - 1;
      assert.ok((await client.heightAt(earlierMs)) <= ahead.height - 6);
      await publish(net, "after");
      assert.equal(await client.heightAt(reset.tsMs), reset.height);

      // A server that names the last height before the jump holds no client back.
      const liar = await HostileServer.open(net.host("w0").http);
      t.after(() => liar.close());
      liar.trick = on(/height-at/, (_, response) => {
        response.end(JSON.stringify({ height: ahead.height - 6 }));
      });
      assert.equal(await (await newClient(net, liar.url)).heightAt(reset.tsMs), reset.height);
    },
  );
