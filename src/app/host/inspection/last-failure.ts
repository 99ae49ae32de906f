// The last error of the program that runs a home, and of each import in it. `check` shows it, since a service's output is often out of sight.

import { existsSync } from "node:fs";
import { readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { hasCode, messageOf } from "../../../core/base/index.ts";
import { conclusion, type HealthFinding, oneLine } from "../../shared/health/index.ts";

const lengthMax = 1000;
const fileIn = (home: string, tree?: string): string =>
  join(
    home,
    tree === undefined
      ? "last-failure.txt"
      : `last-failure-of-import-${tree.replace(/[^\w.-]/g, "_")}.txt`,
  );

/** `tree` names an import. It never fails: the error may be that the home cannot be written. */
export async function recordLastFailure(
  home: string,
  error: unknown,
  tree?: string,
): Promise<void> {
  // That error concerns another process, which runs.
  if (hasCode(error, "IDENTITY_IN_USE")) return;
  if (!existsSync(join(home, "config"))) return;
  const text = oneLine(messageOf(error), lengthMax);
  await writeFile(fileIn(home, tree), `${text}\n`, { mode: 0o600 }).catch(() => undefined);
}

/** Records that the program works again. */
export async function clearLastFailure(home: string, tree?: string): Promise<void> {
  await rm(fileIn(home, tree), { force: true }).catch(() => undefined);
}

/** Returns an empty text if none is recorded. */
export async function readLastFailure(home: string, tree?: string): Promise<string> {
  const text = await readFile(fileIn(home, tree), "utf8").catch((error: unknown) =>
    hasCode(error, "ENOENT") ? "" : `its record cannot be read: ${messageOf(error)}`,
  );
  return oneLine(text, lengthMax).trim();
}

/** Reports the imports of a home whose last run has failed. */
export async function importFindings(home: string): Promise<readonly HealthFinding[]> {
  const names = await readdir(home).catch(() => []);
  const trees = names.flatMap(
    (name) => /^last-failure-of-import-([\w.-]+)\.txt$/.exec(name)?.[1] ?? [],
  );
  const findings = trees.map(async (tree) =>
    conclusion(
      "import-failing",
      `the last import into ${tree} has failed: ${await readLastFailure(home, tree)}`,
      `correct that, and run it again; if you no longer import that tree, delete ${fileIn(home, tree)}`,
    ),
  );
  return Promise.all(findings);
}
