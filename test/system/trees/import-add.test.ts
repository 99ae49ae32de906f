// Tier: ci
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { scanFile } from "../../../src/app/client/local/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { Ed25519Verifier, loadGenesis, publishChanges } from "../../../src/index.ts";
import { loadKeyFile } from "../../../src/io/files/index.ts";
import { put } from "../../support/clients/ecosystem.ts";
import { npmOf, wheelOf } from "../../support/clients/package-files.ts";
import type { Net } from "../../support/hosts/net.ts";
import { startTuned } from "../../support/hosts/repute.ts";
import { failureOf, outputOf } from "../../support/hosts/shell.ts";
import { Upstream } from "../../support/http/upstream.ts";

describe("a witnessed import with --add", () => {
  let net: Net;
  let work: string;
  let upstream: Upstream;
  before(async () => {
    work = await mkdtemp(join(tmpdir(), "smalti-import-"));
    upstream = await Upstream.open(work);
    net = await startTuned({ writers: 1, readers: 0 }, () =>
      ["npm", "pypi"]
        .map(
          (kind) =>
            `\n[[import]]\ntree = "${kind}"\nkind = "${kind}"\nurl = "${upstream.url}/${kind}"\n`,
        )
        .join(""),
    );
  });
  after(async () => {
    await upstream?.close();
    await net?.stop();
    await rm(work, { recursive: true, force: true });
  });
  const run = (kind: string, ...flags: string[]) =>
    net.run(
      "import",
      kind,
      `${upstream.url}/${kind}`,
      kind,
      "--observers",
      "--cache",
      join(work, "cache"),
      ...flags,
    );

  async function offer(name: string, all: readonly string[], more = {}): Promise<void> {
    const versions: Record<string, object> = {};
    for (const version of all) {
      const [bytes, path] = [npmOf(name, version, more), `npm/${name}-${version}.tgz`];
      await put(join(work, path), bytes);
      const integrity = `sha512-${createHash("sha512").update(bytes).digest("base64")}`;
      versions[version] = {
        name,
        version,
        dist: { tarball: `${upstream.url}/${path}`, integrity },
      };
    }
    await put(
      join(work, "npm", name),
      JSON.stringify({ name, "dist-tags": { latest: all.at(-1) }, versions }),
    );
  }
  const versionsOf = async (name: string) =>
    Object.keys(JSON.parse(await net.must("cat", `npm/${name}/index.json`)).versions);

  test("versions accumulate, and withdrawn ones keep their files and block no other package", async () => {
    await offer("a", ["1.0.0", "2.0.0"]);
    for (const one of ["a@1.0.0", "a@2.0.0"]) await outputOf(run("npm", "--add", "--package", one));
    await offer("a", ["3.0.0"]);
    await outputOf(run("npm", "--add", "--keep", "--package", "a"));
    assert.deepEqual(await versionsOf("a"), ["1.0.0", "2.0.0", "3.0.0"]);
    await rm(join(work, "npm/a"));
    await offer("b", ["1.0.0"]);
    await outputOf(run("npm", "--add", "--package", "a", "b"));
    assert.deepEqual([await versionsOf("a"), await versionsOf("b")], [[], ["1.0.0"]]);
    assert.match(await net.must("ls", "npm/a/-"), /a-1\.0\.0\.tgz/);
  });

  test("what a repository has kept stands in only for the same version and hash", async () => {
    await failureOf(
      run("npm", "--add", "--keep", "--package", "a@9.0.0", "b"),
      1,
      /requested: 9\.0\.0/,
    );
    await offer("a", []);
    await failureOf(
      run("npm", "--add", "--keep", "--package", "a@9.0.0", "b"),
      1,
      /requested: 9\.0\.0/,
    );
    await rm(join(work, "npm/a"));
    for (const [name, code] of [
      ["never", 0],
      ["a", 1],
    ] as const) {
      const other = { version: "9.0.0", resolved: "https://other.invalid/x.tgz" };
      await put(
        join(work, "other.json"),
        JSON.stringify({ packages: { [`node_modules/${name}`]: other } }),
      );
      const flags = ["--add", "--keep", "--package", "b", "--lock", join(work, "other.json")];
      assert.equal((await run("npm", ...flags)).code, code);
    }
    const lock = join(work, "kept.json");
    for (const [main, code] of [
      [{}, 0],
      [{ main: "other" }, 1],
    ] as const) {
      const integrity = `sha512-${createHash("sha512")
        .update(npmOf("a", "1.0.0", main))
        .digest("base64")}`;
      await put(
        lock,
        JSON.stringify({ packages: { "node_modules/a": { version: "1.0.0", integrity } } }),
      );
      assert.equal((await run("npm", "--add", "--keep", "--lock", lock)).code, code);
    }
  });

  test("a version that returns is listed again, and an outage withdraws nothing", async () => {
    await offer("a", ["1.0.0", "3.0.0"]);
    await outputOf(run("npm", "--add", "--package", "a@3.0.0"));
    await rm(join(work, "npm"), { recursive: true });
    await failureOf(run("npm", "--add", "--package", "a", "b"), 1, / 2 of 2 packages/);
    assert.deepEqual(await versionsOf("a"), ["1.0.0", "3.0.0"]);
  });

  test("changed bytes are refused by the importer, and without it by the writers", async () => {
    await offer("b", ["1.0.0"], { main: "other" });
    await failureOf(run("npm", "--add", "--package", "b"), 9, /VERSION_EXISTS/);
    await failureOf(run("npm", "--keep", "--package", "b"), 2, /would damage/);
    const path = "b/-/b-1.0.0.tgz";
    const local = await scanFile(join(work, "npm/b-1.0.0.tgz"));
    const replacing = publishChanges({
      trust: {
        network: await loadGenesis(net.testnet.genesisFile),
        verifier: new Ed25519Verifier(),
      },
      writers: [net.host("w0").http],
      signer: (await loadKeyFile(net.testnet.publisherKey)).signer,
      plan: {
        tree: "npm",
        baseHeight: 0,
        changes: [{ path, leaf: local.leaf, expect: "anything" }],
      },
      local: new Map([[path, local]]),
      source: { kind: "npm", url: `${upstream.url}/npm`, observers: 1 },
      witnessTimeoutMs: 4000,
    });
    await assert.rejects(replacing, { code: "NOT_WITNESSED", message: /never replaced/ });
  });

  test("requirements.txt and pylock.toml choose versions", async () => {
    let page = "";
    for (const version of ["1", "2", "3"]) {
      const [name, bytes] = [`c-${version}-py3-none-any.whl`, wheelOf("c", version)];
      await put(join(work, "pypi", name), bytes);
      page += `<a href="../${name}#sha256=${sha256(bytes)}">${name}</a>`;
    }
    await put(join(work, "pypi/c/index.html"), page);
    const lock = async (name: string, text: string) => {
      await put(join(work, name), text);
      return run("pypi", "--add", "--lock", join(work, name));
    };
    await put(join(work, "all/a.txt"), "--requirement=b.txt\n-r ../requirements.txt\n");
    await put(join(work, "all/b.txt"), "# pinned\r\nC[x]==1 ; python_version > '3'\r\n");
    await outputOf(lock("requirements.txt", "-r all/a.txt # the others\n"));
    await failureOf(lock("requirements.txt", "-r absent.txt\n"), 1, /absent\.txt/);
    await failureOf(run("pypi", "--suite", "stable"), 2, /--suite works with apt, and not/);
    const wheels = `[{ name = "c-2-py3-none-any.whl", hashes = { sha256 = "${sha256(wheelOf("c", "2"))}" } }]`;
    await outputOf(
      lock(
        "pylock.toml",
        `lock-version = "1.0"\n[[packages]]\nname = "c"\nversion = "2"\nwheels = ${wheels}\n`,
      ),
    );
    assert.notEqual(
      (await lock("requirements.txt", `c==3 --hash=sha256:${"0".repeat(64)}\n`)).code,
      0,
    );
    assert.deepEqual((await net.must("cat", "pypi/simple/c/index.html")).match(/>c-\d/g), [
      ">c-1",
      ">c-2",
    ]);
  });
});
