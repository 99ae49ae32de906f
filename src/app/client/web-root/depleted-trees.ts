// A hook that copies a web root would delete downstream whatever the web root has lost.

import { existsSync } from "node:fs";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { lstatIfPresent } from "../directory/index.ts";
import type { Ledger } from "./ledger.ts";
import type { Ownership } from "./ownership.ts";

/** Records which of the trees have lost their directory or their records. */
export function markDepleted(ledger: Ledger, directory: string, trees: readonly string[]): void {
  const recorded = new Set(ledger.trees);
  for (const name of trees)
    if (!recorded.has(name) || !existsSync(join(directory, name)))
      ledger.tree(name).update({ isComplete: false, isDepleted: true });
}

/** Whether a hook can copy the web root without deleting files of a tree downstream. */
export const mayBeCopied = (
  ledger: Ledger,
  { claim }: Ownership,
  trees: readonly string[],
): boolean =>
  claim?.wasComplete === true && !trees.some((name) => ledger.tree(name).state.isDepleted);

/** A file that the records have, and the disk has not. */
export interface LostFile {
  readonly tree: string;
  readonly path: string;
}

/** Looks for every recorded file of the trees, or with `isTrusted` only for the first few thousand of each. */
export async function findLostFile(
  ledger: Ledger,
  {
    directory,
    trees,
    isTrusted,
  }: { readonly directory: string; readonly trees: readonly string[]; readonly isTrusted: boolean },
): Promise<LostFile | undefined> {
  for (const tree of trees)
    for (const batch of ledger.tree(tree).all()) {
      const lost = batch.find(
        ({ path, wanted, stored }) =>
          wanted && stored && !lstatIfPresent(join(directory, tree, path)),
      );
      if (lost !== undefined) return { tree, path: lost.path };
      if (isTrusted) break;
      await setImmediate();
    }
  return undefined;
}
