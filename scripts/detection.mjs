// Decides whether a check detects a planted bug: it must pass on the clean build, and fail on the one with the bug.
// A check is `{ name, args, failureIn }`: Node's arguments, and a function that finds a failure in a line of the output.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";

const controlLimitMs = 2 * 3_600_000;
/** A check hangs if a bug makes it this many times slower, apart from a grace period. */
const slowdown = 3;

/** Runs a check in a directory until its first failure, and returns that. */
async function firstFailure({ args, failureIn }, cwd, limitMs) {
  const stdio = ["ignore", "pipe", "ignore"];
  const child = spawn(process.execPath, args, { cwd, stdio, detached: true });
  const closed = once(child, "close");
  let failure;
  const stop = (reason) => {
    failure ??= reason;
    try {
      process.kill(-child.pid, "SIGKILL");
    } catch (error) {
      // All processes of the group have exited.
      if (error.code !== "ESRCH") throw error;
    }
  };
  process.prependListener("exit", stop);
  const timer = setTimeout(() => stop(`hangs for ${Math.round(limitMs / 1000)} s`), limitMs);
  for await (const line of createInterface({ input: child.stdout })) {
    const found = failure ?? failureIn(line);
    if (found !== undefined) stop(found);
  }
  const [status, signal] = await closed;
  clearTimeout(timer);
  process.off("exit", stop);
  return failure ?? (status === 0 ? undefined : `ends with ${signal ?? `status ${status}`}`);
}

/**
 * Returns a function that runs a check in the directory `planted`, and returns how it fails, if it does.
 * Each check first runs once in `clean`. The function throws if it fails there.
 */
export function detector({ clean, planted, graceMs = 60_000 }) {
  const limits = new Map();
  return async (check) => {
    const key = JSON.stringify(check.args);
    if (!limits.has(key)) {
      const startedMs = performance.now();
      const failure = await firstFailure(check, clean, controlLimitMs);
      if (failure !== undefined) throw new Error(`${check.name} fails without a bug: ${failure}`);
      limits.set(key, graceMs + slowdown * (performance.now() - startedMs));
    }
    return firstFailure(check, planted, limits.get(key));
  };
}
