// Records in the ledger what has changed in a tree.

import type { Digest } from "../../../core/base/index.ts";
import { type Leaf, sameLeaf } from "../../../core/mirror/index.ts";
import { batchesOf, ScratchFile, Spool } from "../local/index.ts";
import { NoHonestServerError, streamDifferences } from "../verify/index.ts";
import { fetchChangeTimes, type TreeSource } from "./change-times.ts";
import { batchPaths, type PathRecord } from "./ledger.ts";
import { type ExportedTree, schedule } from "./stored-files.ts";

interface Change {
  readonly path: string;
  readonly leaf?: Leaf | undefined;
}

/** The version to record. */
interface Goal extends TreeSource {
  readonly root: Digest | undefined;
  /** The versions that the tree had since the last update. */
  readonly skipped: readonly (Digest | undefined)[];
  /** A directory for long lists. */
  readonly scratch: string;
  /** Whether to list the whole tree, even if an earlier version is recorded. */
  readonly listsAll: boolean;
}

/** Marks the changed paths as pending, and the deleted ones as leaving. */
export async function recordChanges(tree: ExportedTree, goal: Goal): Promise<void> {
  const { ledger } = tree;
  const generation = ledger.state.generation + 1;
  const isRecheck = [goal.root, ...goal.skipped].every((root) => root === ledger.state.root);
  const changedMs = isRecheck ? ledger.state.changedMs : goal.head.tsMs;
  const { changes, isWhole } = await listChanges(tree, goal);
  try {
    ledger.update({ root: undefined, generation, isComplete: false });
    for (const batch of batchesOf(changes, batchPaths)) {
      const times = await fetchChangeTimes(
        goal,
        batch.flatMap(({ path, leaf }) => (leaf ? [path] : [])),
      );
      ledger.transact(batch, ({ path, leaf }) => {
        const wanted = leaf && { leaf, timeS: times.get(path) ?? 0 };
        const before = ledger.get(path);
        if (before && isSame(before.wanted, wanted)) ledger.put({ ...before, generation });
        else schedule(tree, { ...before, path, wanted, generation });
      });
    }
    for (const batch of isWhole ? ledger.all() : []) {
      const unlisted = batch.filter((record) => record.wanted && record.generation !== generation);
      ledger.transact(unlisted, (record) => schedule(tree, { ...record, wanted: undefined }));
    }
    ledger.update({ root: goal.root, height: goal.head.height, changedMs });
  } finally {
    changes.close();
  }
}

function isSame(a: PathRecord["wanted"], b: PathRecord["wanted"]): boolean {
  return a !== undefined && b !== undefined && a.timeS === b.timeS && sameLeaf(a.leaf, b.leaf);
}

async function listChanges(
  { ledger }: ExportedTree,
  goal: Goal,
): Promise<{ readonly changes: Spool<Change>; readonly isWhole: boolean }> {
  const base = goal.listsAll ? undefined : ledger.state.root;
  try {
    // A file that was changed and changed back has a new time, which only the versions in between reveal.
    if (base !== undefined)
      return {
        changes: await listDifferences(goal, [base, ...goal.skipped, goal.root]),
        isWhole: false,
      };
  } catch (error) {
    // The servers may have dropped the earlier versions.
    if (!(error instanceof NoHonestServerError)) throw error;
  }
  return { changes: await listDifferences(goal, [undefined, goal.root]), isWhole: true };
}

/** Lists the changes from each version to the next. */
async function listDifferences(
  { client, scratch }: Goal,
  roots: readonly (Digest | undefined)[],
): Promise<Spool<Change>> {
  const changes = new Spool<Change>(() => ScratchFile.temporary(scratch));
  try {
    for (let i = 1; i < roots.length; i++)
      for await (const group of streamDifferences(client, {
        before: roots[i - 1],
        after: roots[i],
      }))
        for (const { path, after } of group) changes.push({ path, leaf: after });
    return changes;
  } catch (error) {
    changes.close();
    throw error;
  }
}
