// Updates whose content the writers already have. These functions throw USAGE.

import { isPlainTreeName } from "../../../core/mirror/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import type { Remote } from "../changes/index.ts";
import {
  type Compare,
  collectChanges,
  compareCopy,
  type LocalChanges,
  parseAddress,
  parseSource,
} from "../changes/index.ts";
import { joinTreePath } from "../publish/index.ts";
import {
  compareRemovalWithIndices,
  compareRollback,
  refuseEarlierRelease,
} from "../repository/index.ts";
import type { TreeUpdate, UpdateOptions } from "./update-tree.ts";

/** Returns the update that copies `TREE[@HEIGHT]/PATH` to `TREE/PATH`. */
export function copyUpdate(source: string, target: string, options: UpdateOptions): TreeUpdate {
  const to = parseAddress(target);
  return edit(to.tree, compareCopy(parseSource(source), to), options);
}

/** Returns the update that restores `TREE[/PATH]` from a height or a snapshot. */
export function rollbackUpdate(target: string, at: string, options: UpdateOptions): TreeUpdate {
  const to = parseAddress(target);
  const update = edit(to.tree, compareRollback(to, at, options.filter), {
    ...options,
    delete: true,
    isRemoval: true,
  });
  const findChanges = async (remote: Remote): Promise<LocalChanges> => {
    const changes = await update.findChanges(remote);
    await refuseEarlierRelease(changes, remote, joinTreePath(`${to.tree}@${at}`, to.path)).catch(
      (error: unknown) => {
        changes.close();
        throw error;
      },
    );
    return changes;
  };
  return { ...update, findChanges };
}

/** Returns the update that removes paths of one tree. */
export function removalUpdate(targets: readonly string[], options: UpdateOptions): TreeUpdate {
  const addresses = targets.map(parseAddress);
  const [tree = "", other] = new Set(addresses.map((address) => address.tree));
  if (other !== undefined)
    throw new ConfigError(
      "USAGE",
      `an update changes one tree; run rm once for ${tree}, and once for ${other}`,
    );
  checkEditable(tree);
  const paths = addresses.map(({ path }) => path);
  if (paths.includes("") && options.maxDelete !== 1 && options.dryRun !== true)
    throw new ConfigError(
      "USAGE",
      `this would remove the whole tree ${tree}; if that is intended, add --max-delete 100%`,
    );
  const update = edit(tree, compareRemovalWithIndices(addresses), {
    ...options,
    delete: true,
    isRemoval: true,
  });
  return {
    ...update,
    findChanges: (remote) => update.findChanges(remote).then(refuseKeptSignatures),
  };
}

/** Without this check, `rm` would succeed and leave a file that it was told to remove. */
function refuseKeptSignatures(changes: LocalChanges): LocalChanges {
  if (changes.signatures === 0 || changes.repository !== undefined) return changes;
  changes.close();
  throw new ConfigError(
    "USAGE",
    "the writers' signatures stay as long as the files that they sign; remove such a file, and its signatures go with it",
  );
}

function edit(tree: string, compare: Compare, options: UpdateOptions): TreeUpdate {
  checkEditable(tree);
  return {
    tree,
    options: { ...options, isEdit: true },
    findChanges: (remote) => collectChanges(compare, remote, options),
  };
}

/** Throws USAGE for a tree that has commands of its own. */
export function checkEditable(tree: string): void {
  if (isPlainTreeName(tree) && tree !== "snapshots") return;
  const help = tree === "snapshots" ? "smalti snapshot --help" : "smalti embargo --help";
  throw new ConfigError("USAGE", `the tree ${tree} has its own commands; see: ${help}`);
}
