import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import type { WanJob } from "./conductor.ts";
import type { WanRow } from "./rows.ts";
import { scenarios } from "./scenarios.ts";

/** Program → its Debian package. */
const programs = {
  ip: "iproute2",
  tc: "iproute2",
  unshare: "util-linux",
  nsenter: "util-linux",
  sysctl: "procps",
  perl: "perl-base",
  rsync: "rsync",
  nginx: "nginx-light",
  curl: "curl",
  aria2c: "aria2",
} as const;

/** The kernel ends all processes and removes all devices and mounts in these namespaces when the first process ends. */
const namespaces = ["--net", "--mount", "--pid", "--mount-proc", "--kill-child"];
const conductor = fileURLToPath(new URL("conductor.js", import.meta.url));

function checkRequirements(): void {
  if (process.platform !== "linux" || process.getuid?.() !== 0)
    throw new Error("wan creates network namespaces: run it as root on Linux");
  const missing = Object.entries(programs).filter(
    ([program]) => spawnSync("sh", ["-c", 'command -v "$0"', program]).status !== 0,
  );
  const packages = [...new Set(missing.map(([, name]) => name))].join(" ");
  if (missing.length > 0)
    throw new Error(
      `wan needs ${missing.map(([program]) => program).join(", ")}; on Debian: apt-get install ${packages}`,
    );
  const { status, stderr } = spawnSync("unshare", [...namespaces, "true"], { encoding: "utf8" });
  if (status !== 0)
    throw new Error(`wan cannot create namespaces; a container must be privileged: ${stderr}`);
}

/**
 * Runs scenarios on emulated wide-area links, all by default, in namespaces that have no route out. If one fails, sets
 * the exit code and returns the rows of the others. Throws if root or a program is missing, or the links are faulty.
 */
export async function benchWan(options: {
  readonly names: readonly string[] | undefined;
  readonly isSmall: boolean;
  readonly consensus?: string | undefined;
}): Promise<readonly WanRow[]> {
  const known = [...scenarios.keys()];
  const { names = known, isSmall, consensus } = options;
  const unknown = names.find((name) => !scenarios.has(name));
  if (unknown !== undefined)
    throw new Error(`unknown scenario ${unknown}; use one of ${known.join(", ")}`);
  checkRequirements();
  const directory = mkdtempSync(join(tmpdir(), "smalti-wan-"));
  const job: WanJob = { names, isSmall, consensus, directory };
  const child = spawn(
    "unshare",
    [...namespaces, process.execPath, conductor, JSON.stringify(job)],
    {
      stdio: ["pipe", "pipe", "inherit"],
      // Proxy settings and the user's own smalti settings stay outside.
      env: { PATH: process.env["PATH"], TMPDIR: directory, HOME: directory },
    },
  );
  const remove = (): void => {
    child.kill("SIGKILL");
    rmSync(directory, { recursive: true, force: true, maxRetries: 10 });
  };
  const signals = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
  const onSignal = (signal: NodeJS.Signals): never => process.exit(128 + constants.signals[signal]);
  process.once("exit", remove);
  for (const signal of signals) process.on(signal, onSignal);
  try {
    const [output, [code]] = await Promise.all([text(child.stdout), once(child, "exit")]);
    if (output === "") throw new Error("wan ended without results; see the messages above");
    if (code !== 0) process.exitCode = 1;
    return JSON.parse(output) as readonly WanRow[];
  } finally {
    remove();
    process.off("exit", remove);
    for (const signal of signals) process.off(signal, onSignal);
  }
}
