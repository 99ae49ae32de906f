// The last error of the program that runs a home. `check` shows it, since a service's output is often out of sight.

import { existsSync } from "node:fs";
import { readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { hasCode, messageOf } from "../../../core/base/index.ts";
import { oneLine } from "../../shared/health/index.ts";

const lengthMax = 1000;
const fileIn = (home: string): string => join(home, "last-failure.txt");

/** It never fails: the error may be that the home cannot be written. */
export async function recordLastFailure(home: string, error: unknown): Promise<void> {
  // That error concerns another process, which runs.
  if (hasCode(error, "IDENTITY_IN_USE")) return;
  if (!existsSync(join(home, "config"))) return;
  const text = oneLine(messageOf(error), lengthMax);
  await writeFile(fileIn(home), `${text}\n`, { mode: 0o600 }).catch(() => undefined);
}

/** Records that the program works again. */
export async function clearLastFailure(home: string): Promise<void> {
  await rm(fileIn(home), { force: true }).catch(() => undefined);
}

/** Returns an empty text if none is recorded. */
export async function readLastFailure(home: string): Promise<string> {
  return oneLine(await readFile(fileIn(home), "utf8").catch(() => ""), lengthMax).trim();
}
