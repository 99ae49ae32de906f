// A host that `smalti start` runs watches no directory. So a home records the `smalti serve --watch` that last ran it.

import { existsSync } from "node:fs";
import { readFile, rename, rm, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { shellQuote } from "../../../core/base/index.ts";
import { conclusion, type HealthFinding } from "../../shared/health/index.ts";

/** The record has one of two names: `stopped` once the host has been started without its watcher. */
const fileIn = (home: string, state: "last" | "stopped"): string =>
  join(home, `${state}-watch.txt`);

/** The record of a command that cannot be repeated from its words. */
const unrepeatable = "the same serve command as before, with the same input";

/** A record that is empty or unreadable still shows that there was a watcher. */
const read = (file: string): Promise<string | undefined> =>
  readFile(file, "utf8").then(
    (text) => (text.endsWith("\n") && text.trim().replace(/\p{Cc}/gu, "?")) || unrepeatable,
    () => (existsSync(file) ? unrepeatable : undefined),
  );

const recorded = async (home: string): Promise<string | undefined> =>
  (await read(fileIn(home, "last"))) ?? read(fileIn(home, "stopped"));

/** Returns a shell command that repeats this process with `args`. */
function commandOf(args: readonly string[]): string {
  // Without its input, `--exclude-from -` would publish what it has left out.
  if (args.some((word) => /(^|=)(--?$|\/dev\/|\/proc\/)/.test(word))) return unrepeatable;
  try {
    return `cd ${shellQuote(process.cwd())} && ${["smalti", ...args].map(shellQuote).join(" ")}`;
  } catch {
    // The working directory is gone.
    return unrepeatable;
  }
}

/** The home may have moved since, and its last `--home` counts. */
const withHome = (command: string, home: string): string =>
  command === unrepeatable ? command : `${command} --home ${shellQuote(resolve(home))}`;

/** Returns the shell command of the last `smalti serve --watch`, if there is one. */
export async function lastWatch(home: string): Promise<string | undefined> {
  const command = await recorded(home);
  return command && withHome(command, home);
}

/** A host must start on a full disk too. */
const ignore = (): void => undefined;

/** Records that `smalti serve` runs the host. `args` are those of the process, or `undefined` without `--watch`. */
export async function recordServe(
  home: string,
  args: readonly string[] | undefined,
): Promise<void> {
  const file = fileIn(home, "last");
  await rename(fileIn(home, "stopped"), file).catch(ignore);
  await (args === undefined
    ? rm(file, { force: true })
    : writeFile(file, `${commandOf(args)}\n`, { mode: 0o600 })
  ).catch(ignore);
}

/** Records that `smalti start` runs the host. Returns the findings that follow. */
export async function recordStart(home: string): Promise<readonly HealthFinding[]> {
  await rename(fileIn(home, "last"), fileIn(home, "stopped")).catch(ignore);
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
      "the host runs without the --watch that it had, so changes in its directory are not published",
      `if that is intended, delete ${shellQuote(file)}; otherwise stop the host, and run: ${withHome(command, home)}`,
    ),
  ];
}
