import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { PublicKey } from "../../../src/core/base/index.ts";
import { lockIdentity } from "../../../src/io/files/identity-lock.ts";
import { until } from "../until.ts";

const root = fileURLToPath(new URL("../../../..", import.meta.url));

/**
 * Unpacks a network of one writer and one reader, as a release wrote it (`scripts/keep-home.mjs`): directories `net` and
 * `state`, a receipt, a proof, and `expected.json`. `port` chooses the port of each address in the configurations.
 */
export async function unpackRelease(
  release: string,
  port: () => number = () => 0,
): Promise<string> {
  const work = await mkdtemp(join(tmpdir(), "smalti-released-"));
  execFileSync("tar", ["-xzf", join(root, "test/homes", `${release}.tgz`), "-C", work]);
  for (const host of ["w0", "r0"]) {
    const file = join(work, "net", host, "config", "config.toml");
    const text = await readFile(file, "utf8");
    await writeFile(
      file,
      text.replaceAll(/127\.0\.0\.1:\d+/g, () => `127.0.0.1:${port()}`),
    );
  }
  return work;
}

/** Waits until no other test runs the hosts of a release: only one process may have their keys. Returns how to end the turn. */
export async function turnWith(release: string): Promise<() => Promise<void>> {
  let lock: Awaited<ReturnType<typeof lockIdentity>> | undefined;
  const isMine = async (): Promise<boolean> => {
    lock = await lockIdentity(`test-${release}` as PublicKey).catch(() => undefined);
    return lock !== undefined;
  };
  await until(isMine, 600_000, `no other test runs the hosts of ${release}`);
  return async () => lock?.release();
}

/** The build of an earlier release, in a directory of its own. */
export interface Release {
  /** Its command line. */
  readonly main: string;
  /** Its checkout. */
  readonly directory: string;
  remove(): Promise<void>;
}

function programsIn(directory: string): Pick<Release, "main" | "directory"> {
  const { bin } = JSON.parse(readFileSync(join(directory, "package.json"), "utf8"));
  return { directory, main: join(directory, bin.smalti) };
}

/** Packages that only check or test a release. They are most of what it would install. */
const tools =
  /^(@arethetypeswrong|@biomejs|@size-limit|axe-core|dependency-cruiser|fast-check|knip|playwright|pnpm|publint|rollup|size-limit|typedoc|typescript|yarn)/;

async function omitTools(file: string): Promise<void> {
  const manifest = JSON.parse(await readFile(file, "utf8"));
  const needed = Object.entries(manifest.devDependencies).filter(([name]) => !tools.test(name));
  await writeFile(
    file,
    JSON.stringify({ ...manifest, devDependencies: Object.fromEntries(needed) }),
  );
}

/**
 * Builds a released commit with the dependencies of its own lock file. To skip that while working on a test, let
 * `SMALTI_RELEASES` name a directory with a built checkout for each commit.
 */
export async function buildRelease(commit: string): Promise<Release> {
  const built = process.env["SMALTI_RELEASES"];
  if (built !== undefined)
    return { ...programsIn(join(built, commit)), remove: async () => undefined };
  const directory = await mkdtemp(join(tmpdir(), `smalti-${commit}-`));
  const run = (command: string, args: readonly string[], input?: Buffer): Buffer =>
    execFileSync(command, args, { cwd: directory, input, maxBuffer: 1 << 28 });
  try {
    const git = ["-C", root, "archive", "--format=tar", commit];
    run("tar", ["-xf", "-"], execFileSync("git", git, { maxBuffer: 1 << 28 }));
    await omitTools(join(directory, "package.json"));
    run("npm", ["ci", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"]);
    // The compiler of this clone takes a fifth of the time, and a release needs no type check.
    const projects = ["src/cli", "src/page"].filter((one) =>
      existsSync(join(directory, one, "tsconfig.json")),
    );
    run(process.execPath, [
      join(root, "node_modules/typescript-7/bin/tsc"),
      "-b",
      "--noCheck",
      ...projects,
    ]);
    if (existsSync(join(directory, "scripts/bundle.mjs")))
      run(process.execPath, ["scripts/bundle.mjs"]);
    return {
      ...programsIn(directory),
      remove: () => rm(directory, { recursive: true, force: true }),
    };
  } catch (error) {
    await rm(directory, { recursive: true, force: true });
    throw new Error(`cannot build release ${commit}; the clone must have its whole history`, {
      cause: error,
    });
  }
}
