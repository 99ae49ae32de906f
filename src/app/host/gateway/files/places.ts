import { type Entry, parseTreePath } from "../../../../core/mirror/index.ts";
import type { PinnedTrees } from "../../store/index.ts";
import type { Refusal } from "../refuse.ts";
import { pinnedState } from "./pinned.ts";
import type { TreeHost } from "./tree-host.ts";

const linkHopsMax = 8;

/** The place in the trees that a URL names. */
export interface Place {
  /** Paths whose changes affect the answer: the requested one, and every link on the way. */
  readonly via: readonly string[];
  readonly record: PinnedTrees;
  readonly isPinned: boolean;
  /** Whether the URL names a register, which may name another height at any moment. */
  readonly isMoving: boolean;
  /** Whether the answer to this URL never changes. */
  readonly isForEver: boolean;
  readonly tree: string;
  readonly names: readonly string[];
  readonly hasSlash: boolean;
}

/** Returns the place that a decoded path names. It need not exist. */
export async function placeOf(host: TreeHost, path: string): Promise<Place | Refusal> {
  const pinned = await pinnedState(host, path);
  if (pinned !== undefined && "status" in pinned) return pinned;
  const record = pinned?.record ?? host.archive.height(host.servedHeight);
  if (record === undefined)
    return { status: 404, code: "NOTHING_PUBLISHED", message: "nothing is published yet" };
  const rest = (pinned?.rest ?? path).replace(/^\//, "");
  const [isPinned, isForEver] = [pinned !== undefined, pinned?.isForEver === true];
  const hasSlash = rest === "" || rest.endsWith("/");
  const trimmed = rest.replace(/\/$/, "");
  const isMoving = pinned?.isMoving === true;
  const at = { via: [], record, isPinned, isForEver, isMoving, hasSlash };
  if (trimmed === "") return { ...at, tree: "", names: [] };
  const parsed = parseTreePath(trimmed);
  if (!parsed.ok) return { status: 400, code: parsed.error.code, message: parsed.error.detail };
  const [tree = "", ...names] = parsed.value;
  return { ...at, tree, names };
}

interface Resolved {
  readonly entry: Entry;
  /** Path inside the tree once all links are resolved. */
  readonly names: readonly string[];
  readonly via: readonly string[];
}

/**
 * Resolves a path. Follows symbolic links to files and directories inside the tree. Refuses a link that leads out of
 * the tree, and more than {@link linkHopsMax} links.
 */
export function resolvePath(host: TreeHost, place: Place): Resolved | Refusal {
  let { names } = place;
  const via: string[] = [];
  for (let hops = 0; hops <= linkHopsMax; hops++) {
    const { entry, depth } = host.archive.descend(place.record, [place.tree, ...names]);
    if (entry === undefined) {
      const message = `not in height ${place.record.height}`;
      return { status: 404, code: "NOT_FOUND", message, isAbsent: via.length === 0 };
    }
    const [reached, rest] = [names.slice(0, depth - 1), names.slice(depth - 1)];
    via.push(reached.join("/"));
    if (entry.kind !== "link") {
      if (rest.length === 0) return { entry, names, via };
      return { status: 404, code: "NOT_FOUND", message: "a component of the path is a file" };
    }
    const target = follow(reached.slice(0, -1), entry.target);
    if (target === undefined)
      return { status: 403, code: "LINK_OUTSIDE", message: "a symbolic link leaves its tree" };
    names = [...target, ...rest];
  }
  return { status: 404, code: "LINK_LOOP", message: `more than ${linkHopsMax} symbolic links` };
}

function follow(directory: readonly string[], target: string): readonly string[] | undefined {
  if (target.startsWith("/")) return undefined;
  const names = [...directory];
  for (const part of target.split("/")) {
    if (part === "" || part === ".") continue;
    if (part !== "..") names.push(part);
    else if (names.pop() === undefined) return undefined;
  }
  return names;
}
