// A hook that copies a web root would delete downstream whatever the web root has lost.

import { existsSync } from "node:fs";
import { join } from "node:path";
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
