// Tier: ci
import assert from "node:assert/strict";
import { mkdir, mkdtemp, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { aptBelow } from "../support/clients/apt.ts";
import { must, put, sha } from "../support/clients/ecosystem.ts";
import { dnf, dnfBelow } from "../support/clients/system-packages.ts";
import { follow, publishDirectory } from "../support/hosts/exporting.ts";
import { startNet } from "../support/hosts/net.ts";
import { startNginx } from "../support/http/nginx.ts";
import { draws } from "../support/scope.ts";
import { needTools } from "../support/tools.ts";

const updates = draws(3, 5, 100);

async function buildApt(archive: string, build: string, version: number): Promise<void> {
  await put(
    join(build, "DEBIAN/control"),
    `Package: demo\nVersion: ${version}\nArchitecture: all\nMaintainer: nobody\nDescription: demo\n`,
  );
  await put(join(build, "version"), `${version}`);
  await mkdir(join(archive, "pool"), { recursive: true });
  await must("dpkg-deb", ["-Znone", "--build", build, join(archive, "pool")]);
  const packages = await must("apt-ftparchive", ["packages", "pool"], { cwd: archive });
  const digest = sha("sha256", Buffer.from(packages));
  for (const name of ["Packages", `by-hash/SHA256/${digest}`])
    await put(join(archive, "dists/stable/main/binary-all", name), packages);
  await put(
    join(archive, "dists/stable/Release"),
    `Suite: stable\nDate: ${new Date().toUTCString()}\nArchitectures: all\nComponents: main\nAcquire-By-Hash: yes\nSHA256:\n ${digest} ${packages.length} main/binary-all/Packages\n`,
  );
}

/** Each installs the package below an empty directory, and returns a text that depends on its version. */
const installers = {
  apt: async (url: string, into: string): Promise<string> => {
    const root = join(into, "root");
    await put(join(root, "var/lib/dpkg/status"), "");
    const flags = await aptBelow(into, `deb [trusted=yes arch=all] ${url}/apt stable main`, {
      "APT::Update::Error-Mode": "any",
      "Acquire::Retries": "0",
      "Dir::Log": into,
      "DPkg::Options::root": `--root=${root}`,
      "DPkg::Options::log": `--log=${into}/dpkg.log`,
    });
    // Hooks in the system's configuration are read before the flags.
    await put(join(into, "apt.conf"), `Dir::Etc "${into}/etc";\n`);
    const env = { ...process.env, APT_CONFIG: join(into, "apt.conf") };
    await must("apt-get", [...flags, "update"], { env });
    await must("apt-get", [...flags, "install", "-y", "demo"], { env });
    return readFile(join(root, "version"), "utf8");
  },
  dnf: async (url: string, into: string): Promise<string> => {
    await put(join(into, "yum.repos.d/demo.repo"), `[demo]\nbaseurl=${url}/rpm\ngpgcheck=0\n`);
    await must("dnf", [...(await dnfBelow(into)), "install", "-y", "demo"]);
    return sha("sha256", await readFile(join(into, "root/usr/share/demo/file.bin")));
  },
};

test(`apt and dnf never fail during ${updates} updates of an export that is killed at times`, async (t) => {
  needTools("nginx", "dpkg-deb", "apt-ftparchive", ...dnf.tools);
  const net = await startNet({ writers: 1, readers: 0 });
  const at = (path: string): string => join(net.directory, path);
  const nginx = await startNginx(at("www"), net.directory);
  let follower = follow(net, at("www"));
  t.after(() => Promise.all([follower.kill(), nginx.stop()]).then(() => net.stop()));
  // Each version deletes every file of the one before.
  const publish = async (version: number): Promise<number> => {
    await rm(at("source"), { recursive: true, force: true });
    await Promise.all([
      buildApt(at("source/apt"), at("deb"), version),
      dnf.make(at("source/rpm"), version as 1),
    ]);
    await rm(at(`source/rpm-${version}`), { recursive: true });
    return publishDirectory(net, at("source"), "os");
  };
  await follower.reach(await publish(1));
  let isDone = false;
  const update = async (): Promise<void> => {
    for (let version = 2; version <= updates + 1 && !isDone; version++) {
      const height = await publish(version);
      if (version % 4 === 0) {
        await sleep((version * 37) % 500);
        await follower.kill();
        follower = follow(net, at("www"));
      }
      await follower.reach(height);
    }
  };
  const loops = Object.entries(installers).map(async ([name, install]) => {
    const seen: string[] = [];
    while (!isDone || seen.length < 2) {
      const into = await mkdtemp(at("client-"));
      seen.push(await install(`${nginx.url}/os`, into));
      await rm(into, { recursive: true });
    }
    t.diagnostic(`${name}: ${seen.length} installations of ${new Set(seen).size} versions`);
    assert.ok(new Set(seen).size > 1);
  });
  const all = [update(), ...loops].map((work) =>
    work.finally(() => {
      isDone = true;
    }),
  );
  await Promise.allSettled(all);
  await Promise.all(all);
});
