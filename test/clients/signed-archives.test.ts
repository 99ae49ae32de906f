// Tier: ci
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, symlink } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { aptBelow } from "../support/clients/apt.ts";
import { must, put, sha } from "../support/clients/ecosystem.ts";
import { type Gpg, gpgAt } from "../support/clients/gpg.ts";
import { type Net, startNet, until } from "../support/hosts/net.ts";
import { needTools, runTool } from "../support/tools.ts";

describe("archives that the writers sign", () => {
  let net: Net;
  let gpg: Gpg;
  const local = (path: string): string => join(net.directory, "files", path);
  const url = (path: string): string => `${net.host("w0").http}/${path}`;
  const served = async (path: string): Promise<string> => (await fetch(url(path))).text();
  const publishing = (tree: string): string[] => ["publish", local(tree), tree, "--delete"];

  before(async () => {
    needTools("gpg", "gpgv", "sqv");
    net = await startNet({ writers: 4, readers: 0 });
    gpg = await gpgAt(local("gnupg"));
    await gpg.run("--quick-gen-key", "old", "rsa2048", "sign", "never");
    await net.must("key", "create", "new");
    const [old, fresh] = [
      await gpg.run("--armor", "--export"),
      await net.must("key", "show", "new"),
    ];
    for (const [name, text] of Object.entries({ old, new: fresh, both: old + fresh }))
      await put(local(`${name}.asc`), text);
  });
  after(async () => {
    await gpg?.stopAgent();
    await net?.stop();
  });

  /** Publishes a tree, waits until every host serves it, and returns the warnings. */
  async function publish(tree: string): Promise<string> {
    const { code, stdout, stderr } = await net.run(...publishing(tree), "-o", "json");
    assert.equal(code, 0, stderr);
    await net.agree((JSON.parse(stdout) as { height: number }).height);
    return stderr;
  }

  async function assertRefused(args: readonly string[], cause: RegExp): Promise<void> {
    const { code, stderr } = await net.run(...args);
    assert.match(stderr, cause);
    assert.notEqual(code, 0);
  }

  async function writeRelease(version: number): Promise<void> {
    const packages = `Package: demo\nVersion: ${version}\nArchitecture: all\n`;
    const dates = "Date: Mon, 01 Jan 2024 00:00:00 UTC\nValid-Until: Fri, 01 Jan 2100 00:00:00 UTC";
    await put(local("apt/Packages"), packages);
    await put(
      local("apt/Release"),
      `${dates}\nSHA256:\n ${sha("sha256", Buffer.from(packages))} ${packages.length} Packages\n`,
    );
  }

  async function signRelease(...flags: readonly string[]): Promise<void> {
    for (const [file, how] of [
      ["InRelease", "--clearsign"],
      ["Release.gpg", "--detach-sign"],
    ] as const)
      await gpg.run(...flags, "-u", "old", "-o", local(`apt/${file}`), how, local("apt/Release"));
  }

  async function aptAccepts(keyring: string, source: string): Promise<boolean> {
    const line = `deb [signed-by=${local(`${keyring}.asc`)}] ${source} ./`;
    const flags = await aptBelow(await mkdtemp(local("apt-")), line, {
      "APT::Update::Error-Mode": "any",
    });
    return (await runTool("apt-get", [...flags, "update"])).code === 0;
  }

  /** Checks `InRelease`, and then `Release.gpg` in a copy without it. */
  async function assertAccepted(...keyrings: readonly string[]): Promise<void> {
    const copy = await mkdtemp(local("copy-"));
    for (const file of ["Packages", "Release", "Release.gpg"])
      await put(join(copy, file), await served(`apt/${file}`));
    for (const keyring of keyrings) {
      assert.ok(await aptAccepts(keyring, url("apt")), `InRelease with ${keyring}`);
      assert.ok(await aptAccepts(keyring, `file:${copy}`), `Release.gpg with ${keyring}`);
      await must("sqv", ["--keyring", local(`${keyring}.asc`), "Release.gpg", "Release"], {
        cwd: copy,
      });
    }
  }

  test("a published Release gets a second signature, and apt accepts either key", async () => {
    await writeRelease(1);
    await signRelease("--armor");
    await publish("apt");
    assert.ok(!(await aptAccepts("new", url("apt"))));
    await net.must("key", "sign", "new", "apt/Release", "--keep-signatures");
    const own = await readFile(local("apt/InRelease"), "utf8");
    await until(async () => (await served("apt/InRelease")) !== own, 30_000, "the writers sign");
    await assertAccepted("old", "new", "both");
    assert.match(await served("apt/InRelease"), /Valid-Until: Fri, 01 Jan 2100/);
    assert.match(await net.must(...publishing("apt")), /nothing to publish/);
  });

  test("an update that would lock out the old key's users is refused", async () => {
    await writeRelease(2);
    await assertRefused(publishing("apt"), /InRelease .* not a signature of the Release file/);
    await rm(local("apt/InRelease"));
    await assertRefused(publishing("apt"), /there is no new InRelease/);
  });

  test("a new Release, or only a new signature of it, appears with both signatures", async () => {
    for (const flags of [["SHA256"], ["SHA384", "--textmode"]]) {
      await signRelease("--digest-algo", ...flags);
      await publish("apt");
      assert.match(await served("apt/InRelease"), new RegExp(`Hash: ${flags[0]}\n`));
      await assertAccepted("old", "new");
    }
  });

  test("a rule without --keep-signatures ends the transition", async () => {
    await net.must("key", "sign", "new", "apt/Release");
    await writeRelease(3);
    await publish("apt");
    await assertAccepted("new");
    assert.ok(!(await aptAccepts("old", url("apt"))));
  });

  test("a linked Release keeps the publisher's signature, until a rule signs its target", async () => {
    await net.must("key", "sign", "new", "linked/*/suite/Release");
    await put(local("linked/store/Release"), "Suite: a\n");
    await put(local("linked/a/suite/InRelease"), "own");
    await symlink("../../store/Release", local("linked/a/suite/Release"));
    await symlink("a", local("linked/alias"));
    await symlink("a/suite", local("linked/hidden"));
    assert.match(
      await publish("linked"),
      /a\/suite\/Release is a symbolic link.*without signatures: 1\)/,
    );
    assert.equal(await served("linked/a/suite/InRelease"), "own");
    await net.must("key", "sign", "new", "linked/store/Release");
    const isSigned = async (): Promise<boolean> =>
      /Suite: a\n-----BEGIN PGP SIGNATURE/.test(await served("linked/a/suite/InRelease"));
    await until(isSigned, 30_000, "the link has the signature of its target");
    assert.match(await net.must(...publishing("linked")), /nothing to publish/);
  });

  test("a rule that would sign nothing is refused", async () => {
    for (const [pattern, form, cause] of [
      ["linked/store", "ssh", /store is a directory/],
      ["linked/alias/suite/Release", "ssh", /alias is a symbolic link/],
      ["linked/a/suite/Release", "ssh", /which no rule signs/],
    ] as const)
      await assertRefused(["key", "sign", "new", pattern, "--as", form], cause);
    await assertRefused(
      ["key", "sign", "new", "linked/b/suite/Release", "--days", "7"],
      /new already signs linked\/\*/,
    );
  });

  test("key import warns of the expiry, and does not advise destroying the key", async () => {
    await gpg.run("--quick-gen-key", "dated", "ed25519", "sign", "20990304T120000");
    await put(local("dated.key"), await gpg.run("--armor", "--export-secret-keys", "dated"));
    const { code, stderr } = await net.run("key", "import", "dated", local("dated.key"));
    assert.equal(code, 0, stderr);
    assert.match(stderr, /expires on 2099-03-04/);
    assert.doesNotMatch(stderr, /destroy/);
  });

  test("key import refuses a key that is dated in the future", async () => {
    const future = ["--faked-system-time", "20900101T000000"];
    await gpg.run(...future, "--quick-gen-key", "early", "ed25519", "sign", "never");
    const secret = await gpg.run(...future, "--armor", "--export-secret-keys", "early");
    await put(local("early.key"), secret);
    await assertRefused(["key", "import", "early", local("early.key")], /dated in the future/);
  });

  test("a refused change names its cause", async () => {
    const grant = [
      "publisher",
      "grant",
      `01${"00".repeat(31)}`,
      "t",
      "--key",
      net.testnet.administratorKey,
    ];
    await assertRefused(
      [...grant, "--until", "1h"],
      /refused the change \(BAD_GRANT\).*small order/,
    );
    await assertRefused(grant, /refused: malformed .*small order/);
  });
});
