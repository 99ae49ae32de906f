import { removalUpdate } from "../../app/client/update/index.ts";
import { shellQuote } from "../../core/base/index.ts";
import { printStderr } from "../lib/output.ts";
import { runUpdate } from "../trees/run-update.ts";
import type { SigningKeys } from "./notice-signers.ts";
import type { TakedownOptions } from "./takedown-target.ts";

/** Takes packages that were taken down out of their repository, or says how. Each path is a `TREE/PATH`. */
export async function removePackages(
  paths: readonly string[],
  keys: SigningKeys,
  options: TakedownOptions,
): Promise<void> {
  const treeOf = (path: string): string => path.slice(0, path.indexOf("/"));
  for (const tree of new Set(paths.map(treeOf)))
    await removeFromTree(
      paths.filter((path) => treeOf(path) === tree),
      keys,
      options,
    );
}

async function removeFromTree(
  paths: readonly string[],
  keys: SigningKeys,
  options: TakedownOptions,
): Promise<void> {
  if (options.dryRun === true) return printStderr("the indices would no longer list these files");
  const advice = `the indices still list these files; a publisher removes them with: smalti rm ${paths.map(shellQuote).join(" ")} --max-delete 100%`;
  const loadedKey = keys.find(({ role }) => role === "publisher");
  if (loadedKey === undefined) return printStderr(advice);
  const flags = { ...options, loadedKey, maxDelete: 1, isQuiet: options.output === "json" };
  await runUpdate(removalUpdate(paths, flags), flags).catch((error: unknown) => {
    printStderr(advice);
    throw error;
  });
}
