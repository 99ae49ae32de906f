import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { existsSync } from "node:fs";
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
  readonly keepsStdout?: boolean | undefined;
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
    if (!registry.wasUsed())
      throw new CodedError(
        "COMMAND_FAILED",
        "the command has not used the temporary registry; nothing was added. If an option or a file of the project names another registry, remove that setting",
      );
  } finally {
    await registry.close();
  }
  return uploads.additions;
}

async function runShell(
  command: string,
  env: NodeJS.ProcessEnv,
  { keepsStdout, signal }: UploadOptions,
): Promise<void> {
  // Debian's sh drops variables such as `npm_config_@scope:registry`.
  const shell = existsSync("/bin/bash") ? "/bin/bash" : true;
  const stdout = keepsStdout === true ? process.stderr.fd : "inherit";
  const child = spawn(command, { shell, env, signal, stdio: ["inherit", stdout, "inherit"] });
  const [code, killedBy] = await once(child, "exit");
  if (code !== 0)
    throw new CodedError(
      "COMMAND_FAILED",
      `the command ended with ${killedBy ?? `exit code ${code}`}; nothing was added`,
    );
}
