import {
  type Entry,
  linkHopsMax,
  parseTreePath,
  resolveLinkTarget,
} from "../../../../core/mirror/index.ts";
import type { PinnedTrees } from "../../store/index.ts";
import type { Refusal } from "../refuse.ts";
import { pinnedState } from "./pinned.ts";
import type { DelayedHeights, TreeHost } from "./tree-host.ts";

/** The location in the trees that a URL names. */
export interface TreeLocation {
  /** Paths whose changes affect the response: the requested one, and every symbolic link that was followed. */
  readonly via: readonly string[];
  readonly record: PinnedTrees;
  readonly isPinned: boolean;
  /** Whether the URL names a register, which may name another height at any moment. */
  readonly isRegister: boolean;
  /** Set under a waiting period, whose height changes with time. */
  readonly delayed?: DelayedHeights | undefined;
  /** Whether the response for this URL never changes. */
  readonly isImmutable: boolean;
  readonly tree: string;
  readonly names: readonly string[];
  readonly hasSlash: boolean;
}

/** Returns the location that a decoded path names. It need not exist. */
export async function parseTreeLocation(
  host: TreeHost,
  path: string,
): Promise<TreeLocation | Refusal> {
  const pinned = await pinnedState(host, path);
  if (pinned !== undefined && "status" in pinned) return pinned;
  const record = pinned?.record ?? host.archive.height(host.servedHeight);
  if (record === undefined)
    return { status: 404, code: "NOTHING_PUBLISHED", message: "nothing is published yet" };
  const rest = (pinned?.rest ?? path).replace(/^\//, "");
  const isPinned = pinned !== undefined && pinned.rest !== path;
  const isImmutable = pinned?.isImmutable === true;
  const hasSlash = rest === "" || rest.endsWith("/");
  const trimmed = rest.replace(/\/$/, "");
  const isRegister = pinned?.isRegister === true;
  const base = {
    via: [],
    record,
    isPinned,
    isImmutable,
    isRegister,
    delayed: pinned?.delayed,
    hasSlash,
  };
  if (trimmed === "") return { ...base, tree: "", names: [] };
  const parsed = parseTreePath(trimmed);
  if (!parsed.ok) return { status: 400, code: parsed.error.code, message: parsed.error.detail };
  const [tree = "", ...names] = parsed.value;
  return { ...base, tree, names };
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
export function resolvePath(
  host: { readonly archive: Pick<TreeHost["archive"], "descend"> },
  location: Pick<TreeLocation, "record" | "tree" | "names">,
): Resolved | Refusal {
  let { names } = location;
  const via: string[] = [];
  for (let hops = 0; hops <= linkHopsMax; hops++) {
    const { entry, depth } = host.archive.descend(location.record, [location.tree, ...names]);
    if (entry === undefined) {
      const message = `no such file or directory at height ${location.record.height}`;
      return { status: 404, code: "NOT_FOUND", message, isAbsent: via.length === 0 };
    }
    const reached = names.slice(0, depth - 1);
    const rest = names.slice(depth - 1);
    via.push(reached.join("/"));
    if (entry.kind !== "link") {
      if (rest.length === 0) return { entry, names, via };
      return { status: 404, code: "NOT_FOUND", message: "a component of the path is a file" };
    }
    const target = resolveLinkTarget(reached.slice(0, -1), entry.target);
    if (target === undefined)
      return {
        status: 403,
        code: "LINK_OUTSIDE",
        message: "a symbolic link points outside its tree",
      };
    names = [...target, ...rest];
  }
  return { status: 404, code: "LINK_LOOP", message: `more than ${linkHopsMax} symbolic links` };
}
