import { type Entry, linkHopsMax, resolveLinkTarget } from "../../../core/mirror/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { AbsentError, type MirrorClient } from "../verify/index.ts";

/** The state that is checked, and a client that reads it. */
export interface Certified {
  readonly client: MirrorClient;
  readonly head: VerifiedHead;
}

/** A larger directory is not listed, entries. */
export const listedMax = 4096;

/** Looks up `TREE/PATH` as a host does for a request: it follows links. Returns `undefined` if that request fails. */
export async function entryAt(state: Certified, path: string): Promise<Entry | undefined> {
  const [tree = "", ...requested] = path.split("/");
  let names: readonly string[] = requested;
  for (let hops = 0; hops <= linkHopsMax; hops++) {
    const { entry, depth } = await descend(state, tree, names);
    if (entry?.kind !== "link") return depth === names.length ? entry : undefined;
    const target = resolveLinkTarget(names.slice(0, depth - 1), entry.target);
    if (target === undefined) return undefined;
    names = [...target, ...names.slice(depth)];
  }
  return undefined;
}

/** Follows names until one is no directory. */
async function descend(
  { client, head }: Certified,
  tree: string,
  names: readonly string[],
): Promise<{ readonly entry: Entry | undefined; readonly depth: number }> {
  for (let depth = 0; ; depth++) {
    const entry = await client
      .entry(head, tree, names.slice(0, depth).join("/"))
      .catch((error: unknown) => {
        if (!(error instanceof AbsentError)) throw error;
        return undefined;
      });
    if (entry?.kind !== "directory" || depth === names.length) return { entry, depth };
  }
}

/** Returns the entries of a directory; none for anything else, or for more than {@link listedMax}. */
export async function listAt(
  state: Certified,
  path: string,
): Promise<readonly { readonly name: string; readonly entry: Entry }[]> {
  const entry = await entryAt(state, path);
  return entry?.kind === "directory" && entry.count <= listedMax
    ? state.client.list(entry.root)
    : [];
}
