import { compareText, type Digest, type Steps } from "../../../../core/base/index.ts";
import type { DirectoryStore, NamedEntry } from "../../../../core/mirror/index.ts";
import { FairLimiter, runInSlices } from "../../../shared/async/index.ts";

/** Limits on the entries of all cached listings, and on the entries of one page. */
const cachedEntriesMax = 500_000;
export const pageEntriesMax = 10_000;
/** Cost of a comparison, in the units of {@link Steps}. */
const nameWork = 1 / 16;
/** Listings up to this length are cheap to build and not cached. */
const shortMax = 1000;

export interface ListingPage {
  readonly entries: readonly NamedEntry[];
  readonly total: number;
  /** The last name on this page, if more entries follow. */
  readonly more: string | undefined;
}

/** Where a page of a listing starts, what its names must contain, and the client that the work is charged to. */
export interface PageQuery {
  readonly after?: string;
  readonly find?: string;
  readonly client?: string;
}

/** Lists directories in name order, page by page. Caches long listings by digest, so they are never stale. */
export class Listings {
  /**
   * Bound: cleared when the finished listings exceed `cachedEntriesMax` (500 000) entries; one unfinished listing per
   * waiting request.
   */
  readonly #cache = new Map<Digest, Promise<readonly NamedEntry[]>>();
  /** One at a time, because each takes memory in proportion to its directory. */
  readonly #building = new FairLimiter(1);
  /** One at a time, because each takes a time slice in every iteration of the event loop. */
  readonly #searching = new FairLimiter(1);
  #cachedEntries = 0;

  /**
   * Returns the page of entries whose names sort after `after`, and contain `find` in any case. Throws as
   * `DirectoryStore.list`.
   */
  async page(
    directories: DirectoryStore,
    root: Digest | undefined,
    { after = "", find = "", client = "" }: PageQuery = {},
  ): Promise<ListingPage> {
    const all = root === undefined ? [] : await this.#list(directories, root, client);
    const search = (): Promise<NamedEntry[]> => runInSlices(filterByName(all, find));
    const matching = find === "" ? all : await this.#searching.run(client, search);
    const first = after === "" ? 0 : firstAfter(matching, after);
    const entries = matching.slice(first, first + pageEntriesMax);
    const isLast = first + entries.length >= matching.length;
    return { entries, total: all.length, more: isLast ? undefined : entries.at(-1)?.name };
  }

  async #list(
    directories: DirectoryStore,
    root: Digest,
    client: string,
  ): Promise<readonly NamedEntry[]> {
    const cached = this.#cache.get(root);
    if (cached !== undefined) return cached;
    if (directories.count(root) <= shortMax) return directories.list(root);
    const listing = this.#building.run(client, () => runInSlices(directories.listing(root)));
    this.#cache.set(root, listing);
    listing.then(
      ({ length }) => this.#accountFor(length),
      // The next request tries again.
      () => this.#cache.delete(root),
    );
    return listing;
  }

  #accountFor(entries: number): void {
    this.#cachedEntries += entries;
    if (this.#cachedEntries <= cachedEntriesMax) return;
    this.#cache.clear();
    this.#cachedEntries = 0;
  }
}

function* filterByName(entries: readonly NamedEntry[], text: string): Steps<NamedEntry[]> {
  const needle = text.toLowerCase();
  const found: NamedEntry[] = [];
  for (const entry of entries) {
    if (entry.name.toLowerCase().includes(needle)) found.push(entry);
    yield nameWork;
  }
  return found;
}

/** Returns the index of the first entry whose name sorts after `after`. */
function firstAfter(entries: readonly NamedEntry[], after: string): number {
  let low = 0;
  let high = entries.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (compareText(entries[middle]?.name ?? "", after) <= 0) low = middle + 1;
    else high = middle;
  }
  return low;
}
