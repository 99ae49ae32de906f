// A publisher can grow a directory without limit, so a host never holds all of its entries at once.
import { compareText, type Digest, type Steps } from "../../base/index.ts";
import { changesBetween } from "./changes-between.ts";
import type { DirectoryStore } from "./directory.ts";
import { entryBytes, type Leaf, type NamedEntry } from "./entry.ts";

/** Consecutive entries of a directory, in name order. */
export interface ListingWindow {
  readonly entries: readonly NamedEntry[];
  /** Their {@link entryBytes}. */
  readonly bytes: number;
  /** Whether no wanted entry follows them. */
  readonly isLast: boolean;
}

/** Returns the first of some sorted entries that take up to `bytesMax`, and at least one. */
export function firstEntries(sorted: readonly NamedEntry[], bytesMax: number): ListingWindow {
  let bytes = 0;
  let count = 0;
  for (const named of sorted) {
    if (count > 0 && bytes + entryBytes(named) > bytesMax) break;
    bytes += entryBytes(named);
    count++;
  }
  return { entries: sorted.slice(0, count), bytes, isLast: count === sorted.length };
}

/** Reads a whole directory, and returns its first wanted entries. It holds at most one and a half times `bytesMax`. */
export function* listingWindow(
  store: DirectoryStore,
  root: Digest | undefined,
  {
    isWanted,
    bytesMax,
  }: { readonly isWanted: (name: string) => boolean; readonly bytesMax: number },
): Steps<ListingWindow> {
  let entries: NamedEntry[] = [];
  let bytes = 0;
  /** The first name that has been dropped. */
  let end: string | undefined;
  const trim = (): void => {
    const kept = firstEntries(
      entries.sort((a, b) => compareText(a.name, b.name)),
      bytesMax,
    );
    end = entries[kept.entries.length]?.name ?? end;
    [entries, bytes] = [[...kept.entries], kept.bytes];
  };
  yield* store.visiting(root, (named) => {
    if ((end !== undefined && compareText(named.name, end) > 0) || !isWanted(named.name)) return;
    entries.push(named);
    bytes += entryBytes(named);
    if (bytes > 1.5 * bytesMax) trim();
  });
  trim();
  return { entries, bytes, isLast: end === undefined };
}

/** The names of a directory may take this much memory: about 200 000 ordinary ones. Bytes. */
const namesBytesMax = 24 * 2 ** 20;

/** Returns the names in a directory in order; `undefined` if there are too many. */
export function* listingNames(
  store: DirectoryStore,
  root: Digest,
): Steps<readonly string[] | undefined> {
  const names: string[] = [];
  let bytes = 0;
  yield* store.visiting(root, ({ name }) => {
    bytes += 32 + 2 * name.length;
    if (bytes <= namesBytesMax) names.push(name);
  });
  return bytes <= namesBytesMax ? names.sort(compareText) : undefined;
}

/** Yields all leaves below a directory with their paths, in no particular order. */
export function* streamLeaves(
  store: DirectoryStore,
  root: Digest,
): Generator<{ readonly path: string; readonly leaf: Leaf }> {
  for (const change of changesBetween(store, { before: undefined, after: root }))
    if (typeof change !== "number" && change.leaf !== undefined)
      yield { path: change.path, leaf: change.leaf };
}
