import { readFile, stat } from "node:fs/promises";
import type { Staging } from "../staging.ts";
import { normaliseName } from "./pypi-version.ts";

const metadataBytesMax = 4 * 1024 * 1024;

/** Returns what the last of some files with metadata requires without extras; `undefined` if none has any. */
export async function requiredProjects(
  staging: Staging,
  paths: readonly string[],
): Promise<readonly string[] | undefined> {
  for (const file of paths.map((path) => staging.file(`${path}.metadata`)).reverse()) {
    const size = (await stat(file).catch(() => undefined))?.size ?? 0;
    if (size === 0 || size > metadataBytesMax) continue;
    const [head = ""] = (await readFile(file, "utf8")).split(/\n\r?\n/, 1);
    return [...head.matchAll(/^Requires-Dist: *([\w.-]+)(.*)/gim)].flatMap(
      ([, name = "", rest = ""]) => (/\bextra\b/.test(rest) ? [] : normaliseName(name)),
    );
  }
  return undefined;
}
