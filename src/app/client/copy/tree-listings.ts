import { compareText, type Digest } from "../../../core/base/index.ts";
import type { Entry } from "../../../core/mirror/index.ts";
import {
  type DirectoryChange,
  type NodeClient,
  type WalkOptions,
  walkRemoteChanges,
} from "../verify/index.ts";
import type { FindListing } from "./copy-index.ts";
import type { Item, Listing } from "./listing.ts";

/** The saved listings lack a directory of the version that they are said to describe. */
export class IncompleteIndexError extends Error {
  override readonly name = "IncompleteIndexError";
}

/** Listings that an earlier run has saved. */
interface Saved {
  readonly find?: FindListing | undefined;
  /** The version that they describe. With it, only the changes since then are fetched. */
  readonly base?: Digest | undefined;
}

/**
 * Yields every directory below `root`, sorted by prefix. Files with the same content as in the saved listings keep their
 * stamps. Throws {@link IncompleteIndexError}, if `base` is given.
 */
export async function* treeListings(
  client: NodeClient,
  root: Digest,
  { find, base, ...options }: Saved & WalkOptions = {},
): AsyncGenerator<Listing> {
  const roots = { before: base, after: root };
  const changes = walkRemoteChanges(client, roots, { ...options, skipsRemoved: true });
  let change = await changes.next();
  // The next directory is the last element.
  const stack = [{ prefix: "", root }];
  for (let next = stack.pop(); next !== undefined; next = stack.pop()) {
    const saved = find?.(next.prefix);
    const isChanged = change.done !== true && change.value.prefix === next.prefix;
    const listing = isChanged
      ? { ...next, items: changedItems(change.value, saved) }
      : requireVersion(saved, next.root);
    yield listing;
    for (const child of subdirectories(listing)) stack.push(child);
    if (isChanged) change = await changes.next();
  }
}

function requireVersion(saved: Listing | undefined, root: Digest): Listing {
  if (saved?.root === root) return saved;
  throw new IncompleteIndexError(`the index of the copy lacks directory ${root}`);
}

function changedItems(
  { roots, before, after }: DirectoryChange,
  saved: Listing | undefined,
): readonly Item[] {
  const earlier = roots.before === undefined ? [] : requireVersion(saved, roots.before).items;
  const items = earlier.filter(({ name }) => !before.has(name));
  const savedItems = new Map<string, Item>();
  for (const item of saved?.items ?? []) if (after.has(item.name)) savedItems.set(item.name, item);
  for (const [name, entry] of after) {
    const item = savedItems.get(name);
    items.push({ name, entry, stamp: isSameContent(item?.entry, entry) ? item?.stamp : undefined });
  }
  return items.sort((a, b) => compareText(a.name, b.name));
}

function isSameContent(a: Entry | undefined, b: Entry): boolean {
  return a?.kind === "file" && b.kind === "file" && a.digest === b.digest;
}

/** Returns the subdirectories, the last first. */
function subdirectories({ prefix, items }: Listing): { prefix: string; root: Digest }[] {
  const found: { prefix: string; root: Digest }[] = [];
  for (const { name, entry } of items)
    if (entry.kind === "directory") found.push({ prefix: `${prefix}${name}/`, root: entry.root });
  return found.sort((a, b) => compareText(b.prefix, a.prefix));
}
