import { rmSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CodedError } from "../../core/base/index.ts";

const signals = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

/** Works with a directory for temporary files, and removes it, also if somebody ends the command. */
export async function withTemporary<T>(
  what: string,
  work: (directory: string) => Promise<T>,
): Promise<T> {
  const directory = await mkdtemp(join(tmpdir(), "smalti-"));
  const leave = (signal: NodeJS.Signals): void => {
    rmSync(directory, { recursive: true, force: true });
    process.kill(process.pid, signal);
  };
  for (const signal of signals) process.once(signal, leave);
  try {
    return await work(directory);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOSPC") throw error;
    throw new CodedError(
      "STORAGE_WRITE_FAILED",
      `${tmpdir()} has no room for ${what}; name a directory on another disk: TMPDIR=/path`,
    );
  } finally {
    for (const signal of signals) process.off(signal, leave);
    await rm(directory, { recursive: true, force: true });
  }
}
