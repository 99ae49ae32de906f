import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { link, mkdir, readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { refuseSecret } from "../../src/app/client/index.ts";
import { redactSecrets } from "../../src/cli/redact.ts";
import { loadKeyFile, readForeignSecret } from "../../src/io/files/index.ts";
import { type Net, startNet } from "../support/net.ts";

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
      Buffer.from('{"accessKeyId": "a", "secretAccessKey": "b"}'),
    ])
      assert.throws(() => refuseSecret(secret, "it"), { code: "KEY_UNSAFE" });
    refuseSecret(Buffer.from(key.replace(seed, "ab".repeat(32))), "it");
  });

  test("no error repeats a secret that was given instead of a file", async () => {
    for (const args of [
      ["log", "append", "x", "--key", key],
      ["log", "append", "x", `--kye=${key}`],
      ["ls", "--genesis", key],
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
