import { StorageError } from "../../../../io/ports/index.ts";

/** Lets work on old records end at a damaged one. Other hosts have the history, and the present epoch does not need it. */
export async function asFarAsReadable(work: Promise<void>): Promise<void> {
  try {
    await work;
  } catch (error) {
    if (!(error instanceof StorageError) || error.code !== "STORAGE_LOG_CORRUPT") throw error;
  }
}
