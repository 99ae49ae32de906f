import { randomBytes } from "node:crypto";
import { CodedError, messageOf, shellQuote } from "../../../core/base/index.ts";
import type { Additions, RepositoryFiles } from "../repository/index.ts";
import { allowedHosts } from "./allowed-hosts.ts";
import { clientEnvironment } from "./client-environment.ts";
import { startProxy } from "./proxy-server.ts";
import { startRegistry } from "./registry-server.ts";
import { runShell, type ShellOptions } from "./run-shell.ts";
import { Uploads } from "./uploads.ts";

/** How a command is run. */
interface UploadOptions extends ShellOptions {
  /** An empty directory that only this user can read. It keeps the uploads. */
  readonly directory: string;
  readonly skipExisting?: boolean | undefined;
  /** `HOST[:PORT]`s that the command may reach beside the temporary registry. */
  readonly allowHosts?: readonly string[] | undefined;
  /** The environment variable that holds the job's key. The command does not get it. */
  readonly secretVariable?: string | undefined;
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
