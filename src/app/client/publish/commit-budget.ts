import { CodedError, compareText, limits, runToEnd } from "../../../core/base/index.ts";
import { type Change, listBytesMaxOf, weighingChanges } from "../../../core/mirror/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { fetchRuleContext } from "./rule-context.ts";

/**
 * Throws TOO_LARGE if one change list exceeds the network's budget for a commit. It asks the writers only about a list
 * that exceeds the smallest budget.
 */
export async function refuseBeyondBudget(
  { trust, writers }: { readonly trust: Trust; readonly writers: readonly string[] },
  { changes, bytes }: { readonly changes: readonly Change[]; readonly bytes: number },
): Promise<void> {
  // A shorter list cannot have that many directories.
  if (bytes <= limits.commitChanges * limits.bytesPerDirectoryMin) return;
  const sorted = changes.toSorted((a, b) => compareText(a.path, b.path));
  const weight = runToEnd(weighingChanges({ changes: sorted }));
  const fits = (commitChanges: number): boolean =>
    weight <= commitChanges && bytes <= listBytesMaxOf({ commitChanges });
  if (fits(limits.commitChanges)) return;
  const { commitChanges } = await fetchRuleContext(trust, writers);
  if (fits(commitChanges)) return;
  throw new CodedError(
    "TOO_LARGE",
    `the update has ${weight} changes or directories in one list of ${bytes} bytes, and this network takes ${commitChanges} in ${listBytesMaxOf({ commitChanges })} bytes. The tree is unchanged; publish fewer paths at once with --files-from, or ask an administrator to run: smalti epoch budget CHANGES`,
  );
}
