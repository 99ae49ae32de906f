import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { CodedError } from "../../../core/base/index.ts";
import type { Additions, RepositoryFiles } from "../repository/index.ts";
import { clientEnvironment } from "./client-environment.ts";
import { startRegistry } from "./registry-server.ts";
import { Uploads } from "./uploads.ts";

/** How a command is run. */
interface UploadOptions {
  /** An empty directory that only this user can read. It keeps the uploads. */
  readonly directory: string;
  readonly skipExisting?: boolean | undefined;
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
  const uploads = new Uploads(repository, options);
  const token = randomBytes(24).toString("hex");
  const registry = await startRegistry(uploads, token, options.warn);
  try {
    const env = await clientEnvironment({ url: registry.url, token }, options.directory);
    await runShell(command, env, options);
    // A script may go on after an error.
    if (registry.refusal() !== undefined) throw registry.refusal();
  } finally {
    await registry.close();
  }
  const { additions } = uploads;
  if (additions.packages.length + (additions.amendments?.size ?? 0) > 0 || options.skipExisting)
    return additions;
  throw new CodedError(
    "COMMAND_FAILED",
    "the command has uploaded nothing; if it may have nothing new, add --skip-existing",
  );
}

async function runShell(
  command: string,
  env: NodeJS.ProcessEnv,
  { sendsStdoutToStderr, signal }: UploadOptions,
): Promise<void> {
  const stdout = sendsStdoutToStderr === true ? process.stderr.fd : "inherit";
  signal?.throwIfAborted();
  const child = spawn(command, {
    shell: true,
    detached: true,
    env,
    stdio: ["inherit", stdout, "inherit"],
  });
  const endGroup = (): unknown => child.pid !== undefined && process.kill(-child.pid, "SIGTERM");
  signal?.addEventListener("abort", endGroup);
  const [code, killedBy] = await once(child, "exit").finally(() =>
    signal?.removeEventListener("abort", endGroup),
  );
  signal?.throwIfAborted();
  if (code !== 0)
    throw new CodedError(
      "COMMAND_FAILED",
      `the command ended with ${killedBy ?? `exit code ${code}`}; nothing was added`,
    );
}
