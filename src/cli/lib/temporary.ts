import { rmSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CodedError, hasCode } from "../../core/base/index.ts";
import { withCleanupOnSignal } from "./signals.ts";

/** Runs `work` with a temporary directory, and removes the directory afterwards, even if a signal ends the command. */
export async function withTemporaryDirectory<T>(
  purpose: string,
  work: (directory: string) => Promise<T>,
  /** Called first if a signal arrives. It ends what still uses the directory. */
  stop?: () => Promise<unknown>,
): Promise<T> {
  const directory = await mkdtemp(join(tmpdir(), "smalti-"));
  const cleanUp = async (): Promise<void> => {
    if (stop !== undefined) await stop();
    rmSync(directory, { recursive: true, force: true });
  };
  try {
    return await withCleanupOnSignal(cleanUp, () => work(directory));
  } catch (error) {
    if (!hasCode(error, "ENOSPC")) throw error;
    throw new CodedError(
      "STORAGE_WRITE_FAILED",
      `${tmpdir()} has no space left for ${purpose}; set TMPDIR to a directory on another disk`,
    );
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}
