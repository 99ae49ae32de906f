// Tier: long
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { networkOf } from "../../../src/core/committee/index.ts";
import { dag } from "../../../src/core/dag/index.ts";
import { loadGenesis } from "../../../src/index.ts";
import { appendVia } from "../../support/hosts/load.ts";
import { type Net, startNet, until } from "../../support/hosts/net.ts";
import { publishFiles } from "../../support/hosts/repute.ts";
import { HostileServer, on } from "../../support/http/hostile-server.ts";
import { needTools, runTool } from "../../support/tools.ts";

const source = fileURLToPath(
  new URL("../../../../test/support/verify-log/main.go", import.meta.url),
);

describe("an independent verifier, with the library of the Go checksum database", () => {
  let net: Net;
  let work: string;
  let verifier: string;
  let cosigners: readonly string[];
  const base = (): string => `${net.host("r0").http}/.smalti`;

  before(async () => {
    needTools("go");
    work = await mkdtemp(join(tmpdir(), "smalti-go-"));
    verifier = join(work, "verify-log");
    const env = {
      ...process.env,
      GO111MODULE: "off",
      GOPATH: "/usr/share/gocode",
      GOCACHE: join(work, "cache"),
    };
    const built = await runTool("go", ["build", "-o", verifier, source], {
      env,
      timeoutMs: 300_000,
    });
    assert.equal(built.code, 0, built.stderr);
    net = await startNet({ writers: 4, readers: 1, jointKeys: true });
    const network = await loadGenesis(join(net.host("r0").host.home, "config", "genesis.json"));
    assert.ok(networkOf(network.genesis, [dag]).ok);
    cosigners = network.cosigners.map(({ name, key }) => `${name}=${key}`);
  });
  after(async () => {
    await net.stop();
    await rm(work, { recursive: true, force: true });
  });

  const verify = (url: string, ...args: string[]) =>
    runTool(verifier, ["-url", url, "-quorum", "3", ...args, ...cosigners]);

  test("it verifies checkpoint, tiles and entries, and that the log is append-only", async () => {
    const append = async (times: number): Promise<void> => {
      for (let i = 0; i < times; i++)
        await Promise.all(net.writers.map((writer) => appendVia(writer, `message ${i}`)));
    };
    const sizeOf = async (): Promise<number> => (await net.host("r0").status()).logSize;
    await publishFiles(net, "demo", { "a.txt": "a" });
    await until(async () => (await sizeOf()) > 0, 30_000, "there is a checkpoint");
    const older = join(work, "older");
    await writeFile(older, await (await fetch(`${base()}/checkpoint`)).text());
    for (let height = 2; (await sizeOf()) <= 300 && height < 30; height++) {
      await append(25);
      await publishFiles(net, "demo", { "a.txt": `${height}` });
      await net.agree(height);
    }
    assert.ok((await sizeOf()) > 256, "a full tile and a partial one");
    const ran = await verify(base(), "-since", older);
    assert.equal(ran.code, 0, ran.stderr);
    assert.match(ran.stdout, /leaves are the beginning of \d+ entries, all in place/);
  });

  test("it verifies the signature of the log's own key, which the writers hold together", async () => {
    const by = ["--sign-with", net.testnet.administratorKey];
    await net.must("key", "create", "log", ...by);
    await net.must("key", "create", "other", ...by);
    assert.notEqual(
      (await net.run("key", "show", "log", "--as", "log")).code,
      0,
      "it signs nothing",
    );
    await net.must("key", "sign", "log", "--log", ...by);
    const key = (await net.must("key", "show", "log", "--as", "log")).trim();
    await publishFiles(net, "demo", { "a.txt": "signed" });
    const url = `${net.host("r0").http}/.smalti/log`;
    const isSigned = async (): Promise<boolean> => (await fetch(`${url}/checkpoint`)).ok;
    await until(isSigned, 30_000, "the writers have signed a checkpoint");
    const ran = await verify(url, "-log-key", key);
    assert.equal(ran.code, 0, ran.stderr);
    const [name = ""] = key.split("+");
    const other = await net.must("key", "show", "other", "--as", "note");
    const [, ...rest] = other.trim().split("+");
    const wrong = await verify(url, "-log-key", [name, ...rest].join("+"));
    assert.match(wrong.stderr, /of the log/);
  });

  test("it refuses a forged tile, entry or checkpoint, and too few cosignatures", async () => {
    const lies = [
      ["tile/0/", /downloaded inconsistent tile|entry \d+/],
      ["tile/entries/", /entry \d+/],
      ["checkpoint", /checkpoint/],
    ] as const;
    for (const [path, told] of lies) {
      const evil = await HostileServer.open(net.host("r0").http);
      evil.trick = on(new RegExp(path), async (request, response) => {
        const { bytes, status, headers } = await evil.pass(request);
        const at = path === "checkpoint" ? bytes.indexOf("\n") + 1 : bytes.length - 1;
        bytes[at] = (bytes[at] ?? 0) ^ 1;
        response.writeHead(status, headers).end(bytes);
      });
      const ran = await verify(`${evil.url}/.smalti`);
      await evil.close();
      assert.notEqual(ran.code, 0, path);
      assert.match(ran.stderr, told);
    }
    const few = ["-url", base(), "-quorum", "3", ...cosigners.slice(2)];
    assert.match((await runTool(verifier, few)).stderr, /[12] valid cosignatures, 3 are needed/);
  });
});
