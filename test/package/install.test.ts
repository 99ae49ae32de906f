// Tier: ci
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { hash } from "node:crypto";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { tier } from "../support/scope.ts";

const root = fileURLToPath(new URL("../../..", import.meta.url));

/** Each way to install smalti, with nothing but the package or the repository. */
describe("smalti installs, and runs the demonstration from an empty directory", () => {
  let work: string;
  let file: string;

  before(() => {
    work = mkdtempSync(join(tmpdir(), "smalti-install-"));
    assert.ok(existsSync(join(root, "dist/types")), "first run: node scripts/prepare.mjs package");
    // The scripts would rebuild what other tests run meanwhile. `npm run package` and the git URL test them.
    const pack = ["pack", "--silent", "--ignore-scripts", "--pack-destination", work];
    execFileSync("npm", pack, { cwd: root });
    file = join(work, readdirSync(work).find((name) => name.endsWith(".tgz")) ?? "");
  });
  after(() => rmSync(work, { recursive: true, force: true }));

  /** Runs npm or smalti as a new user would: with a home of its own, and no settings of this run. */
  function run(name: string, command: string, ...args: readonly string[]): string {
    const cwd = join(work, name);
    mkdirSync(join(cwd, "home"), { recursive: true });
    const given = Object.entries(process.env).filter(
      ([key]) => !/^(npm_(?!config_)|SMALTI_|NODE_(TEST|V8|OPTIONS))/.test(key),
    );
    const env = { ...Object.fromEntries(given), HOME: join(cwd, "home") };
    const options = { cwd, env, encoding: "utf8", maxBuffer: 1 << 26, timeout: 900_000 } as const;
    const { status, stdout, stderr } = spawnSync(command, args, options);
    assert.equal(status, 0, `${command} ${args.join(" ")}: ${stdout}${stderr}`);
    assert.doesNotMatch(stderr, /warn/i, `${command} ${args.join(" ")} warns: ${stderr}`);
    return stdout;
  }
  const works = /Every step worked/;

  test("npm install --global FILE", () => {
    const prefix = join(work, "global", "prefix");
    run("global", "npm", "install", "--global", "--prefix", prefix, file);
    assert.match(run("global", join(prefix, "bin", "smalti"), "demo"), works);
  });

  test("npm install FILE, then npx smalti", () => {
    run("npx", "npm", "install", file);
    assert.match(run("npx", "npx", "smalti", "demo"), works);
    assert.ok(readdirSync(join(work, "npx", "node_modules")).length < 25, "few packages");
    const sbom = readFileSync(
      join(work, "npx/node_modules/smalti/dist/smalti/sbom.cdx.json"),
      "utf8",
    );
    for (const purl of ["npm/fastify", "npm/%40noble/curves", "generic/libsodium"])
      assert.ok(sbom.includes(`"pkg:${purl}@`), purl);
  });

  test("npm install git+URL, which builds a fresh clone", tier("long"), () => {
    run("git", "npm", "install", `git+file://${root.replace(/\/$/, "")}`);
    assert.match(run("git", "npx", "smalti", "demo"), works);
  });

  test("npm pack git+URL, then npm install --global FILE", tier("long"), () => {
    const packed = run("pack", "npm", "pack", `git+file://${root.replace(/\/$/, "")}`).trim();
    const prefix = join(work, "pack", "prefix");
    run("pack", "npm", "install", "--global", "--prefix", prefix, `./${packed}`);
    assert.match(run("pack", join(prefix, "bin", "smalti"), "testnet", "-o", "net"), /w0/);
  });

  test("the two builds of that commit give the same package, byte for byte", tier("long"), () => {
    const name = run("git", "npm", "pack", "--ignore-scripts", "./node_modules/smalti").trim();
    const digestIn = (directory: string) =>
      hash("sha256", readFileSync(join(work, directory, name)));
    assert.equal(digestIn("git"), digestIn("pack"));
  });

  test("the README's commands install a fresh clone, and run the demo", () => {
    const blocks = [...readFileSync(join(root, "README.md"), "utf8").matchAll(/^```sh\n(.*)/gm)];
    const [install, demo] = blocks.flatMap(([, line]) => (line?.startsWith("npm ") ? [line] : []));
    const prefix = join(work, "link", "prefix");
    run("link", "git", "clone", "--quiet", root, "clone");
    const type = (line = "false"): string =>
      run("link", "sh", "-c", `cd clone && export npm_config_prefix="$0" && ${line}`, prefix);
    type(install);
    assert.match(run("link", join(prefix, "bin", "smalti"), "testnet", "-o", "net"), /w0/);
    assert.match(type(demo), works);
  });

  test("programs compile against its types, without skipLibCheck", () => {
    const { version } = JSON.parse(
      readFileSync(join(root, "node_modules/@types/node/package.json"), "utf8"),
    );
    run("types", "npm", "install", file, `@types/node@${version}`);
    writeFileSync(
      join(work, "types", "program.mts"),
      `import { Ed25519Verifier, loadGenesis, MirrorClient, startNode, type Config } from "smalti";
import { fetchVerified, genesisOf } from "smalti/client";
import { conformance } from "smalti/conformance";
const trust = { network: await loadGenesis("genesis.json"), verifier: new Ed25519Verifier() };
const client = new MirrorClient({ trust, servers: ["http://mirror.example"] });
const leaves = await client.leaves(await client.newestHead(), "tree");
const role: Config["role"] = "writer";
export const used = [leaves.size, role, startNode, fetchVerified, genesisOf, conformance];
// @ts-expect-error: the types are there, and refuse this
new MirrorClient({ servers: 1 });
`,
    );
    for (const [compiler, module, resolution] of [
      ["typescript", "node16", "node16"],
      ["typescript-7", "node16", "node16"],
      ["typescript-7", "nodenext", "nodenext"],
      ["typescript-7", "esnext", "bundler"],
    ] as const) {
      const tsc = join(root, "node_modules", compiler, "bin/tsc");
      const modules = ["--module", module, "--moduleResolution", resolution];
      const strict = ["--strict", "--noEmit", "--target", "es2022", "--types", "node"];
      run("types", process.execPath, tsc, ...strict, ...modules, "program.mts");
    }
  });
});
