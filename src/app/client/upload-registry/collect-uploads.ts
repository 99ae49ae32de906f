import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { isatty } from "node:tty";
import { CodedError, hasCode } from "../../../core/base/index.ts";
import type { Additions, RepositoryFiles } from "../repository/index.ts";
import { allowedHosts } from "./allowed-hosts.ts";
import { clientEnvironment } from "./client-environment.ts";
import { startRegistry } from "./registry-server.ts";
import { Uploads } from "./uploads.ts";

/** How a command is run. */
interface UploadOptions {
  /** An empty directory that only this user can read. It keeps the uploads. */
  readonly directory: string;
  readonly skipExisting?: boolean | undefined;
  /** `HOST[:PORT]`s that the command may reach beside the temporary registry. */
  readonly allowHosts?: readonly string[] | undefined;
  /** The environment variable that holds the job's key. The command does not get it. */
  readonly secretVariable?: string | undefined;
  /** Whether the command's standard output goes to standard error. */
  readonly sendsStdoutToStderr?: boolean | undefined;
  /** Ends the command, and what it has started. */
  readonly signal?: AbortSignal | undefined;
  readonly warn: (message: string) => void;
}

/** Runs a shell command, whose registry shows `repository`. Throws COMMAND_FAILED, USAGE. */
export async function collectUploads(
  command: string,
  repository: RepositoryFiles,
  options: UploadOptions,
): Promise<Additions> {
  const [option] = /--(config\.)?(no|https?)?[-_]?proxy\b/i.exec(command) ?? [];
  if (option !== undefined && /\bpnpm\b/.test(command))
    throw new CodedError(
      "USAGE",
      `${option} would let pnpm reach another registry; remove that option`,
    );
  const isAllowed = allowedHosts(options.allowHosts ?? []);
  const uploads = new Uploads(repository, options);
  const token = randomBytes(24).toString("hex");
  const registry = await startRegistry(uploads, { token, isAllowed, warn: options.warn });
  try {
    const env = await clientEnvironment({ url: registry.url, token }, options);
    await runShell(command, env, options);
  } finally {
    await registry.close();
  }
  // A script may go on after an error.
  if (registry.refusal() !== undefined) throw registry.refusal();
  const { additions } = uploads;
  if (additions.packages.length + (additions.amendments?.size ?? 0) > 0) return additions;
  if (!options.skipExisting)
    throw new CodedError(
      "COMMAND_FAILED",
      "the command has uploaded nothing to the temporary registry; if it may have nothing new, add --skip-existing",
    );
  options.warn("note: the command has uploaded nothing to the temporary registry");
  return additions;
}

async function runShell(
  command: string,
  env: NodeJS.ProcessEnv,
  { sendsStdoutToStderr, signal, warn }: UploadOptions,
): Promise<void> {
  const stdout = sendsStdoutToStderr === true ? process.stderr.fd : "inherit";
  signal?.throwIfAborted();
  // A new session could not prompt for a password. A terminal itself signals all its processes.
  const detached = !isatty(0);
  const child = spawn(command, {
    shell: true,
    detached,
    env,
    // The last pipe stays open until the jobs that the shell leaves in the background have ended.
    stdio: ["inherit", stdout, "inherit", "pipe"],
  });
  const endGroup = (): void => {
    child.stdio[3]?.destroy();
    try {
      if (child.pid !== undefined && (detached || child.exitCode === null))
        process.kill(detached ? -child.pid : child.pid, "SIGTERM");
    } catch (error) {
      if (!hasCode(error, "ESRCH")) throw error;
    }
  };
  let notice: NodeJS.Timeout | undefined;
  child.once("exit", (code) => {
    if (code !== 0) endGroup();
    else notice = setTimeout(warn, 1000, "waiting for what the command left in the background");
  });
  signal?.addEventListener("abort", endGroup);
  const [code, killedBy] = await once(child, "close").finally(() => {
    clearTimeout(notice);
    signal?.removeEventListener("abort", endGroup);
  });
  signal?.throwIfAborted();
  if (code !== 0)
    throw new CodedError(
      "COMMAND_FAILED",
      `the command ended with ${killedBy ?? `exit code ${code}`}; nothing was added`,
    );
}
