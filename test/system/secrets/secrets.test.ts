// Tier: ci
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { link, mkdir, readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { refuseSecret } from "../../../src/app/client/publish/index.ts";
import { saveShare } from "../../../src/app/host/committee/saved-shares.ts";
import { loadGenesis } from "../../../src/app/host/config/index.ts";
import { redactSecrets } from "../../../src/cli/lib/redact.ts";
import { scalars } from "../../../src/core/crypto/index.ts";
import { createKeyFile, loadKeyFile, readForeignSecret } from "../../../src/io/files/index.ts";
import { type Net, startNet } from "../../support/hosts/net.ts";

describe("private keys stay private", () => {
  let net: Net;
  let keyFile: string;
  let key: string;
  let seed: string;
  before(async () => {
    net = await startNet({ writers: 1, readers: 0 });
    keyFile = net.testnet.publisherKey;
    key = await readFile(keyFile, "utf8");
    seed = (JSON.parse(key) as { seed: string }).seed;
  });
  after(() => net.stop());

  async function site(name: string): Promise<string> {
    const directory = join(net.directory, name);
    await mkdir(directory);
    await writeFile(join(directory, "index.html"), "hello");
    return directory;
  }

  test("no command publishes a key file, whatever its name", async () => {
    const directory = await site("with-key");
    await link(keyFile, join(directory, "logo.png"));
    const tomorrow = new Date(Date.now() + 86_400_000).toISOString();
    for (const args of [
      ["publish", directory, "site"],
      ["publish", directory, "site", "--dry-run"],
      ["publish", directory, "site", "--embargo", tomorrow],
      ["ref", "set", "name", key],
      ["log", "append", key],
    ]) {
      const { code, stderr } = await net.run(...args);
      assert.notEqual(code, 0, args.slice(0, 2).join(" "));
      assert.match(stderr, /contains a private key.*KEY_UNSAFE/);
    }
    assert.equal((await net.host("w0").status()).height, 0);
  });

  test("a symbolic link to a key publishes only the path", async () => {
    const directory = await site("with-link");
    await symlink(keyFile, join(directory, "key.json"));
    await net.must("publish", directory, "site");
    const response = await fetch(`${net.host("w0").http}/site/key.json`);
    assert.ok(!(await response.text()).includes(seed));
  });

  test("secrets are recognised in other encodings, and examples are no secrets", async () => {
    await net.must("keys", "split", keyFile, "--needs", "2", "--of", "2");
    for (const secret of [
      Buffer.from(`\ufeff${key}`, "utf16le"),
      Buffer.from(`KEY=${JSON.stringify(key)}\n`),
      await readFile(`${keyFile}.share-1`),
      Buffer.from(key, "utf16le"),
      Buffer.from(key, "utf16le").swap16(),
    ])
      assert.throws(() => refuseSecret(secret, "it"), { code: "KEY_UNSAFE" });
    refuseSecret(Buffer.from(key.replace(seed, "ab".repeat(32))), "it");
  });

  test("a writer's saved share is a secret", async () => {
    const { group } = await loadGenesis(join(net.directory, "genesis.json"));
    await saveShare(net.directory, group, {
      group,
      epoch: 0,
      index: 1,
      share: scalars.from(randomBytes(32)),
    });
    const share = await readFile(join(net.directory, `${group}.share`), "utf8");
    for (const bytes of [Buffer.from(share), Buffer.from(share, "utf16le")])
      assert.throws(() => refuseSecret(bytes, "it"), /a share of a private key/);
  });

  test("credentials of a bucket are refused in s3.json and as a value, but not in other files", async () => {
    const directory = await site("with-credentials");
    const example = { accessKeyId: "YOUR_ACCESS_KEY_ID", secretAccessKey: "YOUR_SECRET" };
    await writeFile(join(directory, "config.example.json"), JSON.stringify(example));
    await net.must("publish", directory, "docs", "--dry-run");
    await mkdir(join(directory, "keys"));
    await writeFile(join(directory, "keys/s3.json"), JSON.stringify({ ...example, region: "r" }));
    const { stderr } = await net.run("publish", directory, "docs", "--dry-run");
    assert.match(stderr, /s3.json" contains the credentials.*--allow-private-keys.*KEY_UNSAFE/);
    for (const path of ["", "s3.json.bak"])
      assert.throws(
        () => refuseSecret(Buffer.from(JSON.stringify(example)), "it", { path }),
        /credentials/,
      );
  });

  test("the key that signs is found after many others", () => {
    const others = Array.from({ length: 70 }, () => `"seed": "${randomBytes(32).toString("hex")}"`);
    const policy = { allowPrivateKeys: true, signer: JSON.parse(key) };
    assert.throws(
      () => refuseSecret(Buffer.from(`${others.join()}${key}`), "it", policy),
      /signs the update/,
    );
  });

  test("--allow-private-keys sends every key but the one that signs", async () => {
    const directory = await site("with-fixture");
    const fixture = join(directory, "fixture.json");
    await createKeyFile(fixture, "publisher");
    const commands = (text: string): readonly string[][] => [
      ["publish", directory, "fixtures"],
      ["import", "dir", directory, "imported"],
      ["ref", "set", "fixture", text],
      ["log", "append", text],
    ];
    const flags = ["--allow-private-keys", "--key", keyFile];
    for (const args of commands(await readFile(fixture, "utf8"))) await net.must(...args, ...flags);
    await writeFile(fixture, key);
    for (const args of commands(key))
      assert.match((await net.run(...args, ...flags)).stderr, /signs the update.*KEY_UNSAFE/);
  });

  test("no error repeats a secret that was given instead of a file", async () => {
    for (const args of [
      ["log", "append", "x", "--key", key],
      ["log", "append", "x", `--kye=${key}`],
      ["ls", "--genesis", key],
      ["ls", "--genesis", seed],
      ["ls", "--genesis", seed.repeat(5)],
      ["init", "--join", net.host("w0").http, "--genesis", seed],
      ["key", "import", "name", seed],
      ["keys", "join", seed, "--out", join(net.directory, "joined")],
    ]) {
      const { code, stdout, stderr } = await net.run(...args);
      assert.notEqual(code, 0);
      assert.ok(!`${stdout}${stderr}`.includes(seed), stderr);
    }
    const base64 = randomBytes(64).toString("base64");
    const armoured = `-----BEGIN OPENSSH PRIVATE KEY-----\n${base64}\n-----END OPENSSH PRIVATE KEY-----`;
    const isHidden = (text: string): boolean => !text.includes(seed) && !text.includes(base64);
    for (const value of [key, seed, `"${seed}"`, btoa(key), base64, `cache-1:${base64}`, armoured])
      for (const read of [loadKeyFile, readForeignSecret])
        await assert.rejects(read(value), /not shown/);
    for (const value of [JSON.stringify(key), `cache-1:${base64}`, armoured])
      assert.ok(isHidden(redactSecrets(`cannot open '${value}'`)));
    const missing = join(net.directory, "no-such-directory", "publisher.json");
    await assert.rejects(loadKeyFile(missing), ({ message }: Error) => message.includes(missing));
  });

  test("SIGHUP does not end a host, and SIGUSR1 opens no debugger", async () => {
    const host = net.host("w0");
    await host.end();
    await host.start(["env", "NODE_OPTIONS=--inspect-port=127.0.0.1:0"]);
    process.kill(host.pid, "SIGUSR1");
    process.kill(host.pid, "SIGHUP");
    await host.status();
    await net.must("log", "append", "still here");
    assert.equal(await host.end(), 0);
    assert.doesNotMatch(host.log, /Debugger/);
  });
});
