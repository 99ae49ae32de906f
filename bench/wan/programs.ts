import { type ChildProcess, execFile, spawn } from "node:child_process";
import { promisify } from "node:util";

/** A program and its arguments. */
export type Command = readonly string[];

/** Time after which a step of a scenario counts as failed. */
export const stepTimeoutMs = 400_000;

/** Runs a command that must succeed. Returns its standard output. */
export async function run([program = "", ...args]: Command): Promise<string> {
  const options = { timeout: stepTimeoutMs, maxBuffer: 1 << 26 };
  return (await promisify(execFile)(program, args, options)).stdout;
}

/** Starts a server. `stderr` tells whether its messages are shown. */
export function startDaemon(
  [program = "", ...args]: Command,
  stderr: "inherit" | "ignore" = "inherit",
): ChildProcess {
  return spawn(program, args, { stdio: ["ignore", "ignore", stderr] });
}

/** Returns the milliseconds that `work` takes. */
export async function timed(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return performance.now() - startMs;
}
