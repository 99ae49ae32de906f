// Finds what has to change for a path of a tree to hold a given file or directory.

import { CodedError, type Digest } from "../../../core/base/index.ts";
import { type Entry, parsePath } from "../../../core/mirror/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { fetchDescents } from "../verify/index.ts";
import {
  compareTries,
  type NodeClient,
  type OrderedDifference,
  tasksFor,
} from "./compare-tries.ts";

/** A path of a tree in some state. The empty path is the whole tree. */
export interface Destination {
  readonly path: string;
  /** What is there now. */
  readonly entry: Entry | undefined;
  /** The removal of a file or link that is where a directory above the path belongs. */
  readonly obstacle: OrderedDifference | undefined;
}

/** A path of a tree, and the state to look in; `undefined` in a new network. */
interface Address {
  readonly head: Pick<VerifiedHead, "trees"> | undefined;
  readonly tree: string;
  readonly path: string;
}

/** Joins two parts of a path, either of which may be empty. Throws USAGE if a tree cannot store the result. */
export function joinTreePath(directory: string, rest: string): string {
  const path = directory === "" || rest === "" ? directory + rest : `${directory}/${rest}`;
  const names = parsePath(path);
  if (path === "" || (names.ok && !/(^|\/)\uFEFF/.test(path))) return path;
  const fault = names.ok ? "a name begins with a byte order mark" : names.error.detail;
  throw new CodedError(
    "USAGE",
    `a tree cannot store ${JSON.stringify(path.slice(0, 200))}: ${fault}; choose another path`,
  );
}

/** Looks up a valid path, which need not exist. */
export async function findDestination(
  client: NodeClient,
  { head, tree, path }: Address,
): Promise<Destination> {
  const full = path === "" ? tree : `${tree}/${path}`;
  const names = full.split("/");
  const descents = head?.trees && (await fetchDescents(client, head.trees, [full]));
  const { entry, depth } = descents?.get(full) ?? {};
  if (entry === undefined || entry.kind === "directory" || depth === names.length)
    return { path, entry, obstacle: undefined };
  const above = names.slice(1, depth).join("/");
  return {
    path,
    entry: undefined,
    obstacle: { path: above, before: entry, after: undefined, isReplaced: true },
  };
}

/** Finds where a file called `name` goes, as cp(1) does: into `path` if that is a directory or ends with a slash. */
export async function findFileDestination(
  client: NodeClient,
  address: Address,
  name: string,
): Promise<Destination> {
  const path = joinTreePath(address.path.replace(/\/$/, ""), "");
  const exact =
    path !== "" && path === address.path ? await findDestination(client, address) : undefined;
  if (exact !== undefined && exact.entry?.kind !== "directory") return exact;
  return findDestination(client, { ...address, path: joinTreePath(path, name) });
}

/** Yields the differences between what a destination holds and `after`, in the order of {@link compareTries}. */
export function compareDestination(
  client: NodeClient,
  { path, entry, obstacle }: Destination,
  after: Entry | undefined,
): AsyncGenerator<readonly OrderedDifference[]> {
  const removals = obstacle === undefined || after === undefined ? [] : [obstacle];
  return compareTries([...removals, ...tasksFor(path, { before: entry, after })], { client });
}

/** Returns the root of the directory at a destination, or else the removal that a new directory there needs. */
export function asDirectory({ path, entry, obstacle }: Destination): {
  readonly root?: Digest | undefined;
  readonly obstacle?: OrderedDifference | undefined;
} {
  if (entry === undefined) return { obstacle };
  if (entry.kind === "directory") return { root: entry.root };
  return { obstacle: { path, before: entry, after: undefined, isReplaced: true } };
}
