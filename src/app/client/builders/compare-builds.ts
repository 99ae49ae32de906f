import { compareText } from "../../../core/base/index.ts";
import { type Change, fingerprint, type Leaf } from "../../../core/mirror/index.ts";

/** Returns the verified leaf at a path of a tree. */
export type LeafReader = (path: string) => Promise<Leaf | undefined>;

/** How another builder's changes relate to ours. */
export type Comparison =
  | { readonly kind: "same" }
  /** They share no path with ours, or the tree has changed so that they would conflict. */
  | { readonly kind: "unrelated" }
  | { readonly kind: "different"; readonly paths: readonly string[] };

/** The tree as we saw it, and as the other builder saw it. */
interface Bases {
  readonly ours: LeafReader;
  readonly theirs: LeafReader;
}

/** Paths of another build that are looked up in the tree. Further ones that we do not change count as different. */
const lookupsMax = 1000;

/** Unlike `sameLeaf`, this covers the chunk digests, by which clients verify parts of a file. */
export function leafIdentity(leaf: Leaf | undefined): Change["expect"] {
  return leaf === undefined ? "absent" : fingerprint(leaf);
}

/** Compares two builds by their effect on the tree, since their builders may have started from different heights. */
export async function compareBuilds(
  ours: readonly Change[],
  theirs: readonly Change[],
  bases: Bases,
): Promise<Comparison> {
  const onlyTheirs = new Map(theirs.map((change) => [change.path, change]));
  const paths: string[] = [];
  for (const { path, leaf, expect } of ours) {
    const other = onlyTheirs.get(path);
    onlyTheirs.delete(path);
    if (other === undefined) paths.push(path);
    else if (other.expect !== expect) return { kind: "unrelated" };
    else if (leafIdentity(other.leaf) !== leafIdentity(leaf)) paths.push(path);
  }
  if (onlyTheirs.size === theirs.length) return { kind: "unrelated" };
  const extra = await effectivePaths([...onlyTheirs.values()], bases);
  if (extra === undefined) return { kind: "unrelated" };
  const all = [...paths, ...extra].sort(compareText);
  return all.length === 0 ? { kind: "same" } : { kind: "different", paths: all };
}

/** Returns the paths of the changes that are not published already; `undefined` if one would conflict. */
async function effectivePaths(
  changes: readonly Change[],
  bases: Bases,
): Promise<readonly string[] | undefined> {
  const paths = changes.slice(lookupsMax).map(({ path }) => path);
  for (const { path, leaf, expect } of changes.slice(0, lookupsMax)) {
    const current = leafIdentity(await bases.ours(path));
    const isPublished = current === leafIdentity(leaf);
    if (!isPublished && current !== expect) return undefined;
    // With an invented expectation, a change without effect today could undo a future update.
    if (!isPublished || leafIdentity(await bases.theirs(path)) !== expect) paths.push(path);
  }
  return paths;
}
