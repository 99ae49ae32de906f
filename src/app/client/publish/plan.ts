import type { Digest } from "../../../core/base/index.ts";
import { CodedError } from "../../../core/base/index.ts";
import { type Change, type Difference, fingerprint } from "../../../core/mirror/index.ts";
import { renamedBases } from "../../shared/delta/index.ts";
import { directoriesAbove, type LocalLeaf } from "../local/index.ts";

/** The changes that publishing would make. */
export interface Plan {
  /** Name of the tree. */
  readonly tree: string;
  /** Height of the state with which the directory was compared. */
  readonly baseHeight: number;
  readonly added: readonly string[];
  readonly changed: readonly string[];
  readonly deleted: readonly string[];
  /** Number of paths that exist only in the tree and are not deleted. */
  readonly kept: number;
  /** Number of files in the tree before the update. Valid only if `localFiles` was given. */
  readonly before: number;
  readonly changes: readonly Change[];
  /** Digest of a file's new content → digest of its old content, so that only the delta needs to be sent. */
  readonly bases: ReadonlyMap<Digest, Digest>;
}

/**
 * Plans the changes that turn a tree (`before` in each difference) into a local directory (`after`). Without `delete`,
 * paths that exist only in the tree are kept. Throws KIND_CHANGED if such a path conflicts with a new one, because one
 * is a directory and the other is not.
 */
export function planPublish(options: {
  readonly tree: string;
  readonly baseHeight: number;
  readonly differences: Iterable<Difference>;
  readonly delete: boolean;
  /** Number of files in the local directory. */
  readonly localFiles?: number;
  /** The local files. With them, an unchanged file can be the base of a new one with a similar name. */
  readonly local?: ReadonlyMap<string, LocalLeaf>;
}): Plan {
  const { tree, baseHeight } = options;
  const added: string[] = [];
  const changed: string[] = [];
  const deleted: string[] = [];
  const changes: Change[] = [];
  const kept = new Set<string>();
  const listOf = ({ before, after }: Difference): string[] => {
    if (after === undefined) return deleted;
    return before === undefined ? added : changed;
  };
  const differences = [...options.differences];
  for (const difference of differences) {
    const { path, after } = difference;
    if (after === undefined && !options.delete) {
      kept.add(path);
      continue;
    }
    listOf(difference).push(path);
    changes.push(changeOf(difference));
  }
  refuseKindChanges(tree, kept, added);
  const bases = chooseBases(changes, differences, options.local);
  const before = (options.localFiles ?? 0) - added.length + deleted.length + kept.size;
  return { tree, baseHeight, added, changed, deleted, kept: kept.size, before, changes, bases };
}

/** The change that removes a difference, provided that the path still holds what it held `before`. */
export function changeOf({ path, before, after }: Difference): Change {
  return { path, leaf: after, expect: before === undefined ? "absent" : fingerprint(before) };
}

function chooseBases(
  changes: readonly Change[],
  differences: readonly Difference[],
  local: ReadonlyMap<string, LocalLeaf> | undefined,
): ReadonlyMap<Digest, Digest> {
  const previous = new Map(differences.map(({ path, before }) => [path, before]));
  const bases = renamedBases(changes, (path) => {
    const leaf = previous.has(path) ? previous.get(path) : local?.get(path)?.leaf;
    return leaf?.kind === "file" ? leaf.digest : undefined;
  });
  for (const { before, after } of differences)
    if (after?.kind === "file" && before?.kind === "file") bases.set(after.digest, before.digest);
  return bases;
}

function refuseKindChanges(
  tree: string,
  kept: ReadonlySet<string>,
  added: readonly string[],
): void {
  if (kept.size === 0) return;
  const directories = new Set([...kept].flatMap(directoriesAbove));
  for (const path of added) {
    const blockingParent = directoriesAbove(path).find((parent) => kept.has(parent));
    const problem = directories.has(path)
      ? `${JSON.stringify(path)} is a directory in the tree "${tree}", and a file or a link here`
      : `${JSON.stringify(blockingParent)} is a file or a link in the tree "${tree}", and a directory here`;
    if (directories.has(path) || blockingParent !== undefined)
      throw new CodedError("KIND_CHANGED", `${problem}; to replace it, publish with --delete`);
  }
}
