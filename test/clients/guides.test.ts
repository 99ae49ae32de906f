// Tier: long
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { chmod, mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { homedir, tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { main } from "../support/cli.ts";
import { contentOf, put } from "../support/clients/ecosystem.ts";
import { ecosystems } from "../support/clients/ecosystems.ts";
import { sumdbKey } from "../support/clients/go-sumdb.ts";
import { assertShown, Page, typed } from "../support/clients/page.ts";
import { dnfBelow, pacmanBelow } from "../support/clients/system-packages.ts";
import { LightProcess } from "../support/hosts/light.ts";
import { type Net, startNet, until } from "../support/hosts/net.ts";
import { needTools, runTool, type Tool } from "../support/tools.ts";

const root = fileURLToPath(new URL("../../..", import.meta.url));

const path = "docs/guides/package-managers.md";
const sections = readFileSync(join(root, path), "utf8").match(/(?<=^## ).*/gm) ?? [];

/** Heading of a section → the archives that it publishes, as directory in the sandbox → ecosystem. */
const guides: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  apt: { debian: "apt" },
  dnf: { rpm: "dnf" },
  pacman: { arch: "pacman" },
  "npm and pnpm": { npm: "npm" },
  pip: { pypi: "pip" },
  "Go modules": { go: "go" },
  Cargo: { cargo: "cargo" },
  git: { ".": "git" },
  "Container images": { v2: "v2" },
  Nix: { nix: "nix" },
  OSTree: { ostree: "ostree" },
  "curl, wget, aria2 and zsync": { files: "zsync" },
};
/** Ecosystem → name under which its content was generated, where that differs. */
const contents: Readonly<Record<string, string>> = { v2: "skopeo" };

const page = new Page(path);
/** Heading of a section → its commands to publish and to use an archive. */
const blocks = new Map(
  sections.map((heading) => [heading, [page.next("publish"), page.next("use")]] as const),
);

/** Whether a file below the directory is or contains `content`. */
async function holds(directory: string, content: Buffer): Promise<boolean> {
  const digest = (bytes: Buffer): string => createHash("sha256").update(bytes).digest("hex");
  for (const entry of await readdir(directory, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    const bytes = await readFile(join(entry.parentPath, entry.name));
    if (bytes.length === content.length && digest(bytes) === digest(content)) return true;
    if (bytes.length > content.length && bytes.includes(content)) return true;
  }
  return false;
}

describe(`the commands of ${path} work as they are written`, () => {
  let net: Net;
  let work: string;
  let light: LightProcess;

  before(async () => {
    const tools = Object.values(guides).flatMap((archives) =>
      Object.values(archives).flatMap((name) => ecosystems.get(name)?.tools ?? []),
    );
    needTools(...new Set<Tool>([...tools, "wget", "curl", "aria2c", "bash"]));
    work = await mkdtemp(join(tmpdir(), "smalti-guides-"));
    net = await startNet({ writers: 1, readers: 1 });
    await put(join(work, "first/file"), "a network that has something");
    await net.must("publish", join(work, "first"), "first");
    await net.agree(1);
    light = await LightProcess.start(net, [net.host("r0").http], { state: join(work, "light") });
    const shim = `#!/bin/sh\nexec "${process.execPath}" "${main}" "$@"\n`;
    await put(join(work, "bin", "smalti"), shim);
    await chmod(join(work, "bin", "smalti"), 0o755);
  });
  after(async () => {
    await light?.end();
    await net?.stop();
    await rm(work, { recursive: true, force: true });
  });

  /** Runs commands of a guide in `cwd`, with the configuration and the state of package managers below it. */
  async function run(
    commands: readonly string[],
    cwd: string,
    more: NodeJS.ProcessEnv,
  ): Promise<void> {
    const lines = commands.map(typed).join("\n");
    const etc = join(cwd, "etc-apt");
    const [dnf, pacman] = [await dnfBelow(cwd), await pacmanBelow(cwd)];
    const wrappers = Object.entries({ dnf, pacman, "pacman-key": pacman }).map(
      ([tool, flags]) => `${tool}() { command ${tool} ${flags.join(" ")} "$@"; }`,
    );
    const sandboxed = lines.replaceAll("/etc/apt", etc).replaceAll(/\/etc(?=\/(yum|pacman))/g, cwd);
    const script = ["set -euo pipefail", "exec 2>&1", ...wrappers, sandboxed].join("\n");
    const env = {
      ...process.env,
      PATH: `${join(work, "bin")}:${join(root, "node_modules/.bin")}:${process.env["PATH"]}`,
      HOME: join(cwd, "home"),
      RUSTUP_HOME: process.env["RUSTUP_HOME"] ?? join(homedir(), ".rustup"),
      SMALTI_HOME: net.directory,
      SMALTI_GENESIS: net.testnet.genesisFile,
      SMALTI_STATE: join(cwd, "state"),
      npm_config_cache: join(cwd, "npm-cache"),
      CI: "true",
      ...more,
    };
    const { code, stdout, stderr } = await runTool("bash", ["-c", script], { cwd, env });
    assert.equal(code, 0, `${lines}\n${stdout}\n${stderr}`);
    if (commands.join("\n") !== lines) assertShown(commands, stdout);
  }

  async function aptSandbox(cwd: string): Promise<NodeJS.ProcessEnv> {
    const etc = join(cwd, "etc-apt");
    for (const directory of [
      "etc-apt/keyrings",
      "etc-apt/sources.list.d",
      "etc-apt/apt.conf.d",
      "etc-apt/preferences.d",
      "apt/lists/partial",
      "apt/archives/partial",
    ])
      await mkdir(join(cwd, directory), { recursive: true });
    await writeFile(join(cwd, "apt/status"), "");
    const settings = {
      "Dir::Etc": etc,
      "Dir::State::lists": join(cwd, "apt/lists"),
      "Dir::State::status": join(cwd, "apt/status"),
      "Dir::Cache::archives": join(cwd, "apt/archives"),
      "Dir::Cache::pkgcache": "",
      "Dir::Cache::srcpkgcache": "",
      "APT::Sandbox::User": "root",
      "Acquire::http::Proxy": "DIRECT",
      "Acquire::Languages": "none",
    };
    const file = join(cwd, "apt.conf");
    await writeFile(
      file,
      Object.entries(settings)
        .map(([name, value]) => `${name} "${value}";\n`)
        .join(""),
    );
    return { APT_CONFIG: file };
  }

  for (const [guide, archives] of Object.entries(guides))
    test(`${guide}: an archive is published, and the client downloads it`, async () => {
      const cwd = join(work, guide.replaceAll(/\W+/g, "-"));
      const publisher = join(cwd, "publisher");
      const user = join(cwd, "user");
      for (const directory of [publisher, join(user, "home")])
        await mkdir(directory, { recursive: true });
      await put(join(publisher, "publisher.json"), await readFile(net.testnet.publisherKey));
      await chmod(join(publisher, "publisher.json"), 0o600);
      const before = Math.max(...(await net.agree(0)).map(({ height }) => height));
      for (const [directory, name] of Object.entries(archives)) {
        await mkdir(join(publisher, directory), { recursive: true });
        for (const generation of [1, 2] as const)
          await ecosystems.get(name)?.make(join(publisher, directory), generation);
      }
      const [publishing = [], using = []] = blocks.get(guide) ?? [];
      await run(publishing, publisher, {});
      const newest = Math.max(...(await net.agree(before + 1)).map(({ height }) => height));
      // Light looks for a newer state only when it gets a request.
      const hasCome = async (): Promise<boolean> => {
        await (await fetch(`${light.url}/`)).text();
        return (await light.status()).height >= newest;
      };
      await until(hasCome, 30_000, "light has the new height");
      const storePath = await readFile(join(publisher, "path"), "utf8").catch(() => "");
      const given = { URL: light.url, STORE_PATH: storePath, SUMDB: sumdbKey };
      const env = { ...given, ...(await aptSandbox(user)) };
      await run(using, user, env);
      const [name = ""] = Object.values(archives);
      assert.ok(
        await holds(user, contentOf(contents[name] ?? name, 2)),
        "the client has the newest content",
      );
    });

  test("every section is tested", () => {
    assert.deepEqual(sections, Object.keys(guides));
    page.assertDone();
  });
});
