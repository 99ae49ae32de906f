// Tier: ci
import assert from "node:assert/strict";
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { Page } from "../support/clients/page.ts";
import { tier } from "../support/scope.ts";
import { needTools, runTool } from "../support/tools.ts";
import { buildImage, checkContainer } from "./container.ts";

const project = fileURLToPath(new URL("../../..", import.meta.url));
const script = (name: string): string =>
  readFileSync(join(project, "test/package", `${name}.sh`), "utf8");
const minutes = (count: number): number => count * 60_000;

/** Runs a tool that must succeed. Returns what it prints. */
async function must(
  tool: string,
  args: readonly string[],
  timeoutMs: number,
  cwd = project,
): Promise<string> {
  const { code, stdout, stderr } = await runTool(tool, args, { cwd, timeoutMs });
  assert.equal(code, 0, `${tool} ${args.join(" ")}\n${stdout.slice(-4000)}${stderr.slice(-4000)}`);
  return stdout;
}

/** Returns shell functions with the commands of the manual for a server. */
function commandsOfManual(): string {
  const page = new Page("docs/operating/install.md");
  const functions = {
    install: page.next("debian"),
    init: page.next("debian"),
    enable: page.next("debian"),
    serve: page.next("debian"),
    log: page.inText("journalctl"),
    check: page.inText("curl"),
    restart: page.inText("systemctl restart"),
    remove: page.inText("apt remove"),
    purge: page.inText("apt purge"),
  };
  return Object.entries(functions)
    .map(([name, commands]) => `manual_${name}() {\n${commands.join("\n")}\n}\n`)
    .join("");
}

/** Debian's minimum in a directory of its own. What this machine has installed is not there. */
describe("the Debian package", () => {
  const machine = `smalti-${process.pid}`;
  const work = mkdtempSync(join(tmpdir(), `${machine}-`));
  const root = join(work, "root");
  let deb = "";

  before(async () => {
    if (process.getuid?.() !== 0 || !existsSync("/etc/debian_version"))
      throw new Error("this test installs a package for Debian: run it on Debian, as root");
    needTools("strip", "debootstrap", "lintian", "dpkg-shlibdeps", "systemd-nspawn");
    const [, suite = ""] =
      /^VERSION_CODENAME=(\w+)$/m.exec(readFileSync("/etc/os-release", "utf8")) ?? [];
    const [built] = await Promise.all([
      must(process.execPath, ["scripts/deb.mjs", "--fast", "--out", work], minutes(8)),
      must("debootstrap", ["--variant=minbase", suite, root], minutes(8)),
    ]);
    deb = built.trim();
    cpSync("/etc/apt/apt.conf.d", join(root, "etc/apt/apt.conf.d"), { recursive: true });
    cpSync(deb, join(root, "root/smalti.deb"));
    cpSync(deb, join(root, "root", basename(deb)));
  });
  after(() => {
    for (const path of [work, `/run/systemd/nspawn/propagate/${machine}`])
      rmSync(path, { recursive: true, force: true });
  });

  /** Runs a program in the new system. */
  const inside = (flags: readonly string[], ...command: readonly string[]): Promise<string> => {
    const fixed = ["--quiet", "--register=no", "--keep-unit", `--machine=${machine}`];
    return must(
      "systemd-nspawn",
      [...fixed, `--directory=${root}`, ...flags, ...command],
      minutes(10),
    );
  };
  const shell = (text: string, ...flags: readonly string[]): Promise<string> =>
    inside(["--pipe", ...flags], "bash", "--norc", "-euc", text);

  test("lintian finds no error", tier("long"), async () => {
    // Lintian leaves files in the directory for temporary ones.
    await must("env", [`TMPDIR=${work}`, "lintian", "--fail-on=error", deb], minutes(10));
  });

  test("it depends on the libraries that its binaries need", async () => {
    const source = join(work, "source");
    await must("dpkg-deb", ["--extract", deb, source], minutes(1));
    mkdirSync(join(source, "debian"));
    const control = "Source: smalti\n\nPackage: smalti\nArchitecture: any\n";
    writeFileSync(join(source, "debian/control"), control);
    const binaries = readdirSync(join(source, "usr/lib/smalti"), { recursive: true })
      .map((name) => join(source, "usr/lib/smalti", String(name)))
      .filter((path) => /[/.]node$/.test(path));
    assert.equal(binaries.length, 5, "Node, LMDB, CRC-32, libsodium and file locks");
    const needed = await must("dpkg-shlibdeps", ["-O", ...binaries], minutes(1), source);
    const depends = await must("dpkg-deb", ["--field", deb, "Depends"], minutes(1));
    assert.equal(depends, needed.replace("shlibs:Depends=", "adduser, "));
  });

  test("its bill of materials names Node and every package that it contains", async () => {
    const source = join(work, "source/usr");
    const { components } = JSON.parse(
      readFileSync(join(source, "share/smalti/sbom.cdx.json"), "utf8"),
    );
    const listed = new Set(
      components.map(({ name, version }: Record<string, string>) => `${name} ${version}`),
    );
    const licensed =
      readFileSync(join(source, "share/doc/smalti/copyright"), "utf8").match(
        /^(?!node-linux)\S+ \d+\.\d+\.\d+(?= \()/gm,
      ) ?? [];
    assert.ok(licensed.length > 70);
    const node = await must(
      join(source, "lib/smalti/node"),
      ["-p", "process.versions.node"],
      minutes(1),
    );
    assert.deepEqual(
      [...licensed, `node ${node.trim()}`].filter((name) => !listed.has(name)),
      [],
    );
  });

  test("it recommends the programs that importers run", async () => {
    const calls = await must(
      "grep",
      ["-rhoP", '\\brun\\("\\K\\w+', "src/app/shared/import"],
      minutes(1),
    );
    const recommends = await must("dpkg-deb", ["--field", deb, "Recommends"], minutes(1));
    for (const program of calls.trim().split("\n"))
      assert.match(recommends, new RegExp(`\\b${program}\\b`));
  });

  test("the container image runs a reader behind Caddy, without root", async () => {
    await buildImage({ work, root, deb });
    await checkContainer(work);
  });

  test("an ordinary user runs a network, publishes, fetches and verifies, without anything else", async () => {
    // Without a network, nothing can be downloaded.
    const alone = "--private-network";
    // The manual's commands ask for a confirmation.
    writeFileSync(join(root, "etc/apt/apt.conf.d/yes"), 'APT::Get::Assume-Yes "true";\n');
    // Only importers need the recommended packages.
    writeFileSync(join(root, "etc/apt/apt.conf.d/minimal"), 'APT::Install-Recommends "false";\n');
    await shell("apt-get update -qq; apt-get install -qq --download-only /root/smalti.deb");
    await shell(
      `${commandsOfManual()} cd /root; manual_install; useradd --create-home somebody`,
      alone,
    );
    const said = await shell(script("network"), alone, "--user=somebody");
    assert.match(said, /receipt verified/);
    assert.match(said, /verified 2 files of handbook/);
    assert.match(said, /all ended$/m);
  });

  test("shells find their completion, and systemd accepts the service", async () => {
    const packages = "systemd-sysv dbus curl bash-completion fish zsh";
    await shell(`export DEBIAN_FRONTEND=noninteractive; apt-get update -qq
      apt-get install -y -qq --no-install-recommends ${packages}`);
    assert.equal(await shell("systemd-analyze verify --man=no smalti@a.service 2>&1"), "");
    await shell("systemd-analyze security --offline=yes --threshold=20 smalti@a.service");
    assert.deepEqual((await shell(script("completion"))).trim().split("\n"), [
      "bash: grant",
      "fish: grant",
      "zsh: _smalti",
    ]);
  });

  test("the service runs hosts; keys and data outlast the package", async () => {
    writeFileSync(join(root, "root/service.sh"), script("service"));
    writeFileSync(join(root, "root/manual.sh"), commandsOfManual());
    const unit = `[Service]
Type=oneshot
ExecStart=/bin/bash -eu /root/service.sh
StandardOutput=append:/root/said
StandardError=append:/root/log
ExecStopPost=/bin/systemctl start --no-block poweroff.target
`;
    writeFileSync(join(root, "etc/systemd/system/job.service"), unit);
    await inside(["--boot", "--private-network"], "systemd.unit=job.service");
    const log = readFileSync(join(root, "root/log"), "utf8").slice(-4000);
    assert.deepEqual(
      readFileSync(join(root, "root/said"), "utf8").trim().split("\n"),
      [
        "in the journal: host started",
        "the mirror of the manual: active after 0 restarts, serves docs",
        "after SIGHUP and SIGUSR1: the same process, 0 debuggers",
        "a served directory: first, second, and second with the usual command",
        "after a crash: active",
        "after systemctl stop: success",
        "with wrong settings: failed",
        "after an upgrade: active in a new process",
        "after an upgrade with wrong settings: failed",
        "after apt remove: inactive, keys and data unchanged",
        "after apt purge: keys and data unchanged",
      ],
      log,
    );
    assert.match(log, /private keys and data remain/);
  });
});
