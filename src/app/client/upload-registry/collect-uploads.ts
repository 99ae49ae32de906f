import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { isatty } from "node:tty";
import { CodedError, hasCode, messageOf, shellQuote } from "../../../core/base/index.ts";
import type { Additions, RepositoryFiles } from "../repository/index.ts";
import { allowedHosts } from "./allowed-hosts.ts";
import { clientEnvironment } from "./client-environment.ts";
import { startProxy } from "./proxy-server.ts";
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
  await runAgainst(uploads, { command, isAllowed }, options);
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

/** Runs a command with a registry and its proxies. Throws their first refusal, since a script may go on after an error. */
async function runAgainst(
  uploads: Uploads,
  {
    command,
    isAllowed,
  }: { readonly command: string; readonly isAllowed: ReturnType<typeof allowedHosts> },
  options: UploadOptions,
): Promise<void> {
  const { warn } = options;
  const token = randomBytes(24).toString("hex");
  let refusal: unknown;
  const onRefusal = (error: unknown): void => {
    // Some tools show no reason.
    warn(`refused a request: ${messageOf(error)}`);
    refusal ??= error;
  };
  const servers: { close(): Promise<void> }[] = [];
  try {
    const registry = await startRegistry(uploads, { token, onRefusal });
    servers.push(registry);
    const startOne = async (
      allows: typeof isAllowed,
      advice: (address: string) => string,
    ): Promise<string> => {
      const onBlocked = (address: string): void =>
        onRefusal(blockedError(address, advice(address)));
      const proxy = await startProxy({
        registry: new URL(registry.url),
        isAllowed: allows,
        onBlocked,
        warn,
      });
      servers.push(proxy);
      return proxy.url;
    };
    const proxies = {
      general: await startOne(isAllowed, allowAdvice),
      // A host that `git push` needs may also be the former registry.
      npm: await startOne(
        () => false,
        () =>
          "npm, pnpm and Yarn reach only the temporary registry, so install dependencies before",
      ),
    };
    await runShell(
      command,
      await clientEnvironment({ url: registry.url, token, proxies }, options),
      options,
    );
  } finally {
    for (const server of servers) await server.close();
  }
  if (refusal !== undefined) throw refusal;
}

const blockedError = (address: string, advice: string): CodedError =>
  new CodedError(
    "COMMAND_FAILED",
    `blocked a request to ${JSON.stringify(address)}, so nothing was added; if an option or a file of the project names it as the registry or as a proxy, remove that setting. Otherwise: ${advice}`,
  );

/** The port of a test's own server differs in the next run. */
const allowAdvice = (address: string): string =>
  `if a build or release step needs that host, add --allow-host ${shellQuote(address.replace(/:\d+$/, ""))}`;

/** Milliseconds to wait for the processes that a command leaves in the background. */
const backgroundMsMax = 60_000;
/** Scripts redirect the descriptors below 10 for their own purposes. */
const inheritedDescriptor = 19;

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
    stdio: [
      "inherit",
      stdout,
      "inherit",
      ...Array<"ignore">(inheritedDescriptor - 3).fill("ignore"),
      "pipe",
    ],
  });
  const endGroup = (): void => {
    child.stdio.at(inheritedDescriptor)?.destroy();
    try {
      if (child.pid !== undefined && (detached || child.exitCode === null))
        process.kill(detached ? -child.pid : child.pid, "SIGTERM");
    } catch (error) {
      if (!hasCode(error, "ESRCH")) throw error;
    }
  };
  const timers: NodeJS.Timeout[] = [];
  let hasGivenUp = false;
  const giveUp = (): void => {
    hasGivenUp = true;
    endGroup();
  };
  child.once("exit", (code) => {
    if (code !== 0) return endGroup();
    timers.push(
      setTimeout(warn, 1000, "waiting for what the command left in the background"),
      setTimeout(giveUp, backgroundMsMax),
    );
  });
  signal?.addEventListener("abort", endGroup);
  const [code, killedBy] = await once(child, "close").finally(() => {
    for (const timer of timers) clearTimeout(timer);
    signal?.removeEventListener("abort", endGroup);
  });
  signal?.throwIfAborted();
  if (hasGivenUp)
    throw new CodedError(
      "COMMAND_FAILED",
      "a process that the command left in the background still ran after a minute, and might have uploaded more; nothing was added. End the command with wait, or stop its daemons, as git credential-cache exit does",
    );
  if (code !== 0)
    throw new CodedError(
      "COMMAND_FAILED",
      `the command ended with ${killedBy ?? `exit code ${code}`}; nothing was added`,
    );
}
