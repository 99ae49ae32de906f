// A host that `smalti start` runs watches no directory. So a home records the `smalti serve --watch` that last ran it.

import { readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { shellQuote } from "../../../core/base/index.ts";
import { conclusion, type HealthFinding } from "../../shared/health/index.ts";

/** The record has one of two names: `stopped` once the host has been started without its watcher. */
const fileIn = (home: string, state: "last" | "stopped"): string =>
  join(home, `${state}-watch.txt`);

const read = (file: string): Promise<string | undefined> =>
  readFile(file, "utf8").then(
    (text) => text.trim().replace(/\p{Cc}/gu, "?") || undefined,
    () => undefined,
  );

/** Returns the shell command of the last `smalti serve --watch`, if there is one. */
export const lastWatch = async (home: string): Promise<string | undefined> =>
  (await read(fileIn(home, "last"))) ?? read(fileIn(home, "stopped"));

async function write(
  home: string,
  state: "last" | "stopped",
  command: string | undefined,
): Promise<void> {
  // A host must start on a full disk too.
  const ignore = (): void => undefined;
  for (const old of ["last", "stopped"] as const)
    await rm(fileIn(home, old), { force: true }).catch(ignore);
  if (command !== undefined)
    await writeFile(fileIn(home, state), `${command}\n`, { mode: 0o600 }).catch(ignore);
}

/** Records that `smalti serve` runs the host. `command` repeats it, and is `undefined` without `--watch`. */
export const recordServe = (home: string, command: string | undefined): Promise<void> =>
  write(home, "last", command);

/** Records that `smalti start` runs the host. Returns the findings that follow. */
export async function recordStart(home: string): Promise<readonly HealthFinding[]> {
  await write(home, "stopped", await lastWatch(home));
  return watchFindings(home);
}

/** Reports a directory that is no longer watched. */
export async function watchFindings(home: string): Promise<readonly HealthFinding[]> {
  const file = fileIn(home, "stopped");
  const command = await read(file);
  if (command === undefined) return [];
  return [
    conclusion(
      "serve-failing",
      "smalti start has replaced smalti serve --watch, so changes in its directory are not published",
      `if that is intended, delete ${shellQuote(file)}; otherwise stop the host, and run: ${command}`,
    ),
  ];
}
