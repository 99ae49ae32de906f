import { isLogCorruption } from "../../../../io/ports/index.ts";

/**
 * Awaits work on old records, and lets it end early at a damaged one. Other hosts have that history, and the current
 * epoch does not need it.
 */
export async function ignoreLogCorruption(work: Promise<void>): Promise<void> {
  try {
    await work;
  } catch (error) {
    if (!isLogCorruption(error)) throw error;
  }
}
