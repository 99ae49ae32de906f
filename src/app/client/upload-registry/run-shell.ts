import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { CodedError, hasCode } from "../../../core/base/index.ts";

/** How a command is run. */
export interface ShellOptions {
  /** Whether the command's standard output goes to standard error. */
  readonly sendsStdoutToStderr?: boolean | undefined;
  /** Ends the command, and what it has started. */
  readonly signal?: AbortSignal | undefined;
  readonly warn: (message: string) => void;
}

/** Milliseconds to wait for the processes that a command leaves in the background. */
const backgroundMsMax = 60_000;
/** The same after an interruption. */
const cleanupMsMax = 5000;
/** Scripts redirect the descriptors below 10 for their own purposes. */
const inheritedDescriptor = 19;

/** Runs a shell command, and waits for what it leaves in the background. Throws COMMAND_FAILED. */
export async function runShell(
  command: string,
  env: NodeJS.ProcessEnv,
  { sendsStdoutToStderr, signal, warn }: ShellOptions,
): Promise<void> {
  const stdout = sendsStdoutToStderr === true ? process.stderr.fd : "inherit";
  signal?.throwIfAborted();
  // A new session could not prompt for a password. A terminal itself signals all its processes.
  const detached = !hasTerminal();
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
    // After an interruption, the pipe tells when the command has cleaned up.
    if (!signal?.aborted) child.stdio.at(inheritedDescriptor)?.destroy();
    else
      timers.push(setTimeout(() => child.stdio.at(inheritedDescriptor)?.destroy(), cleanupMsMax));
    if (child.pid === undefined || (!detached && child.exitCode !== null)) return;
    for (const pid of detached ? [-child.pid] : withDescendants(child.pid)) terminate(pid);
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

/** Programs prompt on the controlling terminal, whatever the standard input is. */
function hasTerminal(): boolean {
  try {
    closeSync(openSync("/dev/tty", "r"));
    return true;
  } catch {
    return false;
  }
}

/** Without `ps`, it returns only the process itself. */
function withDescendants(root: number): readonly number[] {
  const { stdout } = spawnSync("ps", ["-A", "-o", "pid=", "-o", "ppid="], { encoding: "utf8" });
  const rows = Array.from(String(stdout).matchAll(/(\d+) +(\d+)/g), ([, pid, parent]) => ({
    pid: Number(pid),
    parent: Number(parent),
  }));
  const found = new Set([root]);
  for (const one of found) for (const { pid, parent } of rows) if (parent === one) found.add(pid);
  return [...found];
}

function terminate(pid: number): void {
  try {
    process.kill(pid, "SIGTERM");
  } catch (error) {
    if (!hasCode(error, "ESRCH", "EPERM")) throw error;
  }
}
