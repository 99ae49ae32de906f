import { execFile, spawnSync } from "node:child_process";
import { existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { isQuick } from "./scope.ts";

/** Tool → the Debian packages that it needs. `test/clients/tools.test.ts` compares them with what Debian says. */
export const packages = {
  go: ["golang-go", "golang-golang-x-mod-dev"],
  dnf: ["dnf"],
  rpmbuild: ["rpm"],
  createrepo_c: ["createrepo-c"],
  pacman: ["pacman-package-manager"],
  "repo-add": ["pacman-package-manager", "makepkg"],
  bsdtar: ["libarchive-tools"],
  skopeo: ["skopeo"],
  nix: ["nix-bin"],
  nginx: ["nginx-light"],
  openssl: ["openssl"],
  zsync: ["zsync"],
  zsyncmake: ["zsync"],
  aria2c: ["aria2"],
  ostree: ["ostree"],
  chromium: ["chromium"],
  python3: ["python3"],
  pip: ["python3-pip"],
  wrk: ["wrk"],
  wget: ["wget"],
  curl: ["curl"],
  git: ["git"],
  gpg: ["gpg"],
  gpgv: ["gpgv"],
  sqv: ["sqv"],
  minisign: ["minisign"],
  "signify-openbsd": ["signify-openbsd"],
  "ssh-keygen": ["openssh-client"],
  caddy: ["caddy"],
  reprepro: ["reprepro"],
  aptly: ["aptly"],
  twine: ["twine"],
  time: ["time"],
  rclone: ["rclone"],
  rsync: ["rsync"],
  /** Comes with Node. */
  npm: [],
  cargo: ["cargo"],
  bash: ["bash"],
  ip: ["iproute2"],
  codespell: ["codespell"],
  promtool: ["prometheus"],
  "mkfs.exfat": ["exfatprogs"],
  "mount.exfat-fuse": ["exfat-fuse"],
  bindfs: ["bindfs"],
  "mkfs.ext4": ["e2fsprogs"],
  "apt-cacher-ng": ["apt-cacher-ng"],
  "apt-ftparchive": ["apt-utils"],
  "dpkg-deb": ["dpkg"],
  "dpkg-shlibdeps": ["dpkg-dev"],
  strip: ["binutils"],
  debootstrap: ["debootstrap"],
  goaccess: ["goaccess"],
  buildah: ["buildah"],
  "docker-compose": ["docker-compose"],
  lintian: ["lintian"],
  "systemd-nspawn": ["systemd-container"],
} as const satisfies Readonly<Record<string, readonly string[]>>;

/** A tool that tests may ask for. */
export type Tool = keyof typeof packages;

const has = (tool: string): boolean =>
  spawnSync("sh", ["-c", 'command -v "$0"', tool], { stdio: "ignore" }).status === 0;

/** Which of these tools are not installed. */
export function missingOf(tools: readonly Tool[]): readonly Tool[] {
  return tools.filter((tool) => !has(tool));
}

/**
 * Options of a test that needs tools. `npm test` skips it if one is missing, and names the tool in its last lines. Other
 * runs install it ({@link needTools}).
 */
export function needing(...tools: readonly Tool[]): { readonly skip?: string } {
  const missing = isQuick ? missingOf(tools) : [];
  return missing.length === 0 ? {} : { skip: `needs ${missing.join(", ")}` };
}

/** Installs missing tools, as root on Debian. Throws if that fails, so that no test is skipped silently. */
export function needTools(...tools: readonly Tool[]): void {
  const missing = missingOf(tools);
  if (missing.length === 0) return;
  const wanted = missing.flatMap((tool) => packages[tool]);
  install(wanted);
  const absent = missingOf(missing);
  if (absent.length > 0)
    throw new Error(
      `this test needs ${absent.join(", ")}, and could not install them; as root on Debian: apt-get install ${wanted.join(" ")}`,
    );
}

function install(wanted: readonly string[]): void {
  const environment = { ...process.env, DEBIAN_FRONTEND: "noninteractive" };
  // Test files run concurrently. The lock serialises their installations.
  for (const args of [
    ["update", "-qq"],
    ["install", "-y", "-qq", "--no-install-recommends", ...wanted],
  ])
    spawnSync("flock", ["/var/lib/dpkg", "apt-get", ...args], {
      // Standard output is reserved for the results of a benchmark.
      stdio: ["ignore", process.stderr.fd, "inherit"],
      env: environment,
      timeout: 600_000,
    });
}

/** Tool → its package on conda-forge. Debian has none of these. */
const condaPackages = { weed: "seaweedfs", uv: "uv" } as const;

/** Returns the command of a tool. If it is missing, micromamba installs it below `node_modules`. */
export function needCondaTool(tool: keyof typeof condaPackages): string {
  if (has(tool)) return tool;
  const cache = fileURLToPath(new URL("../../../node_modules/.cache", import.meta.url));
  const prefix = join(cache, condaPackages[tool]);
  const path = join(prefix, "bin", tool);
  const create = ["micromamba", "create", "-qy", "-p", prefix, "-c", "conda-forge"];
  mkdirSync(cache, { recursive: true });
  // Test files run concurrently. The lock serialises their installations.
  spawnSync(
    "flock",
    [cache, "sh", "-c", 'test -x "$0" || "$@"', path, ...create, condaPackages[tool]],
    {
      stdio: ["ignore", process.stderr.fd, "inherit"],
      timeout: 600_000,
    },
  );
  if (existsSync(path)) return path;
  throw new Error(
    `this test needs ${tool} (${condaPackages[tool]}) on the PATH, or micromamba to install it`,
  );
}

/** Installs a package of Python from Debian, if it is missing. */
export function needPythonPackage(name: "cryptography"): void {
  needTools("python3");
  const isThere = (): boolean => spawnSync("python3", ["-c", `import ${name}`]).status === 0;
  if (!isThere()) install([`python3-${name}`]);
  if (!isThere()) throw new Error(`this test needs python3-${name}, and could not install it`);
}

/** Runs a tool. Returns its output and exit code, and never throws because of the code. */
export async function runTool(
  tool: string,
  args: readonly string[],
  options: {
    readonly cwd?: string;
    readonly env?: NodeJS.ProcessEnv;
    readonly timeoutMs?: number;
  } = {},
): Promise<{ readonly code: number; readonly stdout: string; readonly stderr: string }> {
  const { cwd, env = process.env, timeoutMs = 120_000 } = options;
  try {
    const ran = await promisify(execFile)(tool, [...args], {
      env,
      timeout: timeoutMs,
      maxBuffer: 1 << 26,
      ...(cwd === undefined ? {} : { cwd }),
    });
    return { code: 0, ...ran };
  } catch (error) {
    const {
      code,
      stdout = "",
      stderr = "",
    } = error as {
      code?: unknown;
      stdout?: string;
      stderr?: string;
    };
    return { code: typeof code === "number" ? code : 1, stdout, stderr: stderr || String(error) };
  }
}
