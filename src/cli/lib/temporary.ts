import { rmSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CodedError, hasCode } from "../../core/base/index.ts";

const signals = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"] as const;

/** Runs `work` with a temporary directory, and removes the directory afterwards, even if a signal ends the command. */
export async function withTemporaryDirectory<T>(
  purpose: string,
  work: (directory: string) => Promise<T>,
  /** Called first if a signal arrives. It ends what still uses the directory. */
  stop?: () => Promise<unknown>,
): Promise<T> {
  const directory = await mkdtemp(join(tmpdir(), "smalti-"));
  let ending: Promise<void> | undefined;
  const end = (signal: NodeJS.Signals): void => {
    rmSync(directory, { recursive: true, force: true });
    process.kill(process.pid, signal);
  };
  const onSignal = (signal: NodeJS.Signals): void => {
    if (stop === undefined) end(signal);
    else ending = stop().then(() => end(signal));
  };
  for (const signal of signals) process.once(signal, onSignal);
  try {
    return await work(directory);
  } catch (error) {
    if (!hasCode(error, "ENOSPC")) throw error;
    throw new CodedError(
      "STORAGE_WRITE_FAILED",
      `${tmpdir()} has no space left for ${purpose}; set TMPDIR to a directory on another disk`,
    );
  } finally {
    await ending;
    for (const signal of signals) process.off(signal, onSignal);
    await rm(directory, { recursive: true, force: true });
  }
}
