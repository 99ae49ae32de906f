import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { runTool } from "../tools.ts";
import { contentOf, type Ecosystem, must, put, readIf, type TimeLimit, told } from "./ecosystem.ts";

const installed = "usr/share/demo/file.bin";

/** Flags for a `dnf` that reads `yum.repos.d` in `directory`, and installs into `root` there. */
export async function dnfBelow(directory: string): Promise<string[]> {
  const [config, repos] = [join(directory, "dnf.conf"), join(directory, "yum.repos.d")];
  await mkdir(repos, { recursive: true });
  await put(config, "[main]\nplugins=0\nretries=1\ntimeout=8\nskip_if_unavailable=0\n");
  return [
    `--config=${config}`,
    `--setopt=reposdir=${repos}`,
    `--installroot=${join(directory, "root")}`,
    "--releasever=1",
  ];
}

/** Flags for a `pacman` or `pacman-key` that reads `pacman.conf` in `directory`, and installs into `root` there. */
export async function pacmanBelow(directory: string, repositories = ""): Promise<string[]> {
  const directories = {
    RootDir: "root",
    DBPath: "db",
    CacheDir: "cache",
    GPGDir: "gnupg",
    HookDir: "hooks",
  };
  for (const name of Object.values(directories))
    await mkdir(join(directory, name), { recursive: true, mode: 0o700 });
  // pacman would ask a key server for an unknown key.
  await put(join(directory, "gnupg/gpg.conf"), "disable-dirmngr\n");
  const settings = Object.entries({ ...directories, LogFile: "pacman.log" }).map(
    ([name, path]) => `${name} = ${join(directory, path)}\n`,
  );
  await put(
    join(directory, "pacman.conf"),
    `[options]\nArchitecture = auto\n${settings.join("")}${repositories}`,
  );
  return ["--config", join(directory, "pacman.conf")];
}

/** Runs an installer, which insists on being root. Other users get a user namespace. */
async function installs(
  tool: string,
  args: readonly string[],
  limit?: TimeLimit,
): Promise<boolean> {
  const ran =
    process.getuid?.() === 0
      ? runTool(tool, args, limit)
      : runTool("unshare", ["--map-root-user", tool, ...args], limit);
  return (await ran).code === 0;
}

export const dnf: Ecosystem = {
  name: "dnf",
  tools: ["dnf", "rpmbuild", "createrepo_c"],
  lines: "baseurl=URL/rpm",
  make: async (tree, generation) => {
    const build = join(tree, "..", `rpm-${generation}`);
    await put(join(build, "file.bin"), contentOf("dnf", generation));
    const header = `Name: demo\nVersion: ${generation}\nRelease: 1\nSummary: demo\nLicense: MIT\nBuildArch: noarch\nAutoReqProv: no\n`;
    const sections = `%description\ndemo\n%install\ninstall -D ${build}/file.bin %{buildroot}/${installed}\n%files\n/${installed}\n`;
    await put(join(build, "demo.spec"), header + sections);
    const macros = [
      `_topdir ${build}`,
      `_dbpath ${build}/db`,
      `_rpmdir ${tree}`,
      "__os_install_post %{nil}",
    ];
    await must("rpmbuild", [
      "-bb",
      ...macros.flatMap((macro) => ["--define", macro]),
      join(build, "demo.spec"),
    ]);
    await must("createrepo_c", ["--no-database", tree]);
  },
  fetch: async (url, into, limit) => {
    await put(join(into, "yum.repos.d/demo.repo"), `[demo]\nbaseurl=${url}\ngpgcheck=0\n`);
    const isInstalled = await installs(
      "dnf",
      [...(await dnfBelow(into)), "install", "-y", "demo"],
      limit,
    );
    return isInstalled ? told(await readIf(join(into, "root", installed)), "dnf") : "refused";
  },
};

export const pacman: Ecosystem = {
  name: "pacman",
  tools: ["pacman", "repo-add", "bsdtar"],
  lines: "Server = URL/arch",
  make: async (tree, generation) => {
    const build = join(tree, "..", `pkg-${generation}`);
    await put(join(build, installed), contentOf("pacman", generation));
    await put(
      join(build, ".PKGINFO"),
      `pkgname = demo\npkgver = ${generation}-1\narch = any\nsize = 400000\n`,
    );
    const archive = join(tree, `demo-${generation}-1-any.pkg.tar.zst`);
    await must("bsdtar", ["--zstd", "-cf", archive, ".PKGINFO", "usr"], { cwd: build });
    await must("repo-add", [join(tree, "demo.db.tar.gz"), archive]);
  },
  fetch: async (url, into, limit) => {
    const flags = await pacmanBelow(into, `[demo]\nSigLevel = Never\nServer = ${url}\n`);
    const isInstalled = await installs("pacman", [...flags, "-Sy", "--noconfirm", "demo"], limit);
    return isInstalled ? told(await readIf(join(into, "root", installed)), "pacman") : "refused";
  },
};
