// What `publish` changes. It is read from the local differences each time that it is needed, so it can have any size.

import { CodedError, limits } from "../../../core/base/index.ts";
import type { LocalLeaf } from "../local/index.ts";
import {
  changeOf,
  contentOf,
  type Plan,
  type PlannedChange,
  planPublish,
} from "../publish/index.ts";
import type { LocalChanges, LocalDifference } from "./local-changes.ts";
import type { Omissions } from "./omissions.ts";

/** What an update does to a path. */
export type ChangeKind = "added" | "changed" | "deleted";

/** The changes that publishing would make, and what it leaves out. */
export interface StreamedPlan {
  readonly tree: string;
  /** The path that downloaders would ask for. A removal has none. */
  readonly path: string | undefined;
  /** Height of the state with which the directory was compared. */
  readonly baseHeight: number;
  readonly counts: Readonly<Record<ChangeKind, number>>;
  /** The sum of `counts`. */
  readonly total: number;
  /** Number of paths that exist only in the tree and are not deleted. */
  readonly kept: number;
  readonly localFiles: number;
  readonly omissions: Omissions;
  /** Yields the changes, or those of one kind. Each call starts again. */
  changes(kind?: ChangeKind): AsyncIterable<PlannedChange>;
}

/** Plans an update. Throws KIND_CHANGED if it would have to delete a path, and `delete` is not set. */
export async function planStream(
  local: LocalChanges,
  options: { readonly tree: string; readonly baseHeight: number; readonly delete: boolean },
): Promise<StreamedPlan> {
  const { added, changed, removed, localFiles } = local.counts;
  const deleted = options.delete ? removed : 0;
  if (deleted < removed && added > 0) await refuseReplacements(local, options.tree);
  return {
    tree: options.tree,
    path: local.path,
    baseHeight: options.baseHeight,
    counts: { added, changed, deleted },
    total: added + changed + deleted,
    kept: removed - deleted,
    localFiles,
    omissions: local.omissions,
    async *changes(wanted) {
      for await (const difference of local.differences()) {
        const kind = kindOf(difference);
        if ((wanted ?? kind) === kind && (options.delete || kind !== "deleted"))
          yield { ...changeOf(difference), local: difference.local, base: difference.base };
      }
      if (wanted === undefined) yield* local.guards;
    },
  };
}

function kindOf({ before, after }: LocalDifference): ChangeKind {
  if (after === undefined) return "deleted";
  return before === undefined ? "added" : "changed";
}

async function refuseReplacements(local: LocalChanges, tree: string): Promise<void> {
  let replaced: LocalDifference | undefined;
  for await (const difference of local.differences())
    if (difference.isReplaced) replaced = difference;
    else if (replaced !== undefined)
      planPublish({ tree, baseHeight: 0, differences: [replaced, difference], delete: false });
}

/** Reads a plan into memory, for an embargo, which cannot go in parts. Throws TOO_LARGE. */
export async function collectPlan(streamed: StreamedPlan): Promise<{
  readonly plan: Pick<Plan, "tree" | "baseHeight" | "changes">;
  readonly local: ReadonlyMap<string, LocalLeaf>;
}> {
  const { tree, baseHeight, total } = streamed;
  if (total > limits.changesMax)
    throw new CodedError(
      "TOO_LARGE",
      `an embargoed release can have ${limits.changesMax} changes, and this one has ${total}; publish what is not secret first`,
    );
  const changes: PlannedChange[] = [];
  for await (const change of streamed.changes()) changes.push(change);
  return { plan: { tree, baseHeight, changes }, local: contentOf(changes).local };
}
