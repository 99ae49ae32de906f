import { LRUCache } from "lru-cache";
import { compareText, type Digest, runToEnd, type Steps } from "../../../../core/base/index.ts";
import {
  type DirectoryStore,
  firstEntries,
  type ListingWindow,
  listingWindow,
  type NamedEntry,
} from "../../../../core/mirror/index.ts";
import { FairLimiter, runInSlices } from "../../../shared/async/index.ts";

export const pageEntriesMax = 10_000;
/** Limits on the memory of the entries of one page, of one window (about 80 000 entries), and of all cached windows. */
const bytesMax = { page: 4 * 2 ** 20, window: 24 * 2 ** 20, cache: 32 * 2 ** 20 };
/** Cost of a comparison, in the units of {@link Steps}. */
const nameWork = 1 / 16;
/** Listings up to this length are cheap to build and not cached. */
const shortMax = 400;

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

/** The first entries of a directory whose names sort after `after`. */
type Window = ListingWindow & { readonly after: string };

/**
 * Lists directories in name order, page by page. It reads a directory once for each window of several pages, and caches
 * windows by the directory's digest, so they are never stale.
 */
export class Listings {
  readonly #windows = new LRUCache<Digest, Window>({
    maxSize: bytesMax.cache,
    sizeCalculation: ({ bytes }) => Math.max(1024, bytes),
  });
  /** One at a time, because each takes the memory of a window. */
  readonly #reading = new FairLimiter(1);
  /** One at a time, because each takes a time slice in every iteration of the event loop. */
  readonly #searching = new FairLimiter(1);

  /**
   * Returns the page of entries whose names sort after `after`, and contain `find` in any case. Throws
   * `MissingNodeError`.
   */
  async page(
    directories: DirectoryStore,
    root: Digest | undefined,
    { after = "", find = "", client = "" }: PageQuery = {},
  ): Promise<ListingPage> {
    if (root === undefined) return { entries: [], total: 0, more: undefined };
    const total = directories.count(root);
    const query = { after, find: find.toLowerCase() };
    const cached = (): Promise<Page | undefined> | Page | undefined =>
      find === ""
        ? runToEnd(this.#cachedPage(root, query))
        : this.#searching.run(client, () => runInSlices(this.#cachedPage(root, query)));
    const read = async (): Promise<Page> =>
      (await cached()) ?? runInSlices(this.#readPage(directories, root, query));
    const page =
      total <= shortMax
        ? runToEnd(searchPage(directories, root, query))
        : ((await cached()) ?? (await this.#reading.run(client, read)));
    return { ...page, total };
  }

  /** Returns a page if the cached window has all of it. */
  *#cachedPage(root: Digest, query: Query): Steps<Page | undefined> {
    const window = this.#windows.get(root);
    if (window === undefined || compareText(window.after, query.after) > 0) return undefined;
    return yield* pageIn(window, query);
  }

  *#readPage(directories: DirectoryStore, root: Digest, query: Query): Steps<Page> {
    // A search that has run past a window would find little in the next one too.
    if (query.find !== "" && this.#windows.has(root))
      return yield* searchPage(directories, root, query);
    const { after } = query;
    const isWanted = (name: string): boolean => compareText(name, after) > 0;
    const window = yield* listingWindow(directories, root, { isWanted, bytesMax: bytesMax.window });
    this.#windows.set(root, { ...window, after });
    return (yield* pageIn(window, query)) ?? (yield* searchPage(directories, root, query));
  }
}

type Page = Omit<ListingPage, "total">;
/** `find` is in lower case. */
type Query = Required<Pick<PageQuery, "after" | "find">>;

const matches = (name: string, { after, find }: Query): boolean =>
  compareText(name, after) > 0 && (find === "" || name.toLowerCase().includes(find));

function pageOf({ entries: all, isLast }: Omit<ListingWindow, "bytes">): Page {
  const { entries } = firstEntries(all.slice(0, pageEntriesMax), bytesMax.page);
  const hasMore = !isLast || entries.length < all.length;
  return { entries, more: hasMore ? entries.at(-1)?.name : undefined };
}

/** Returns a page; `undefined` if it continues beyond the window. */
function* pageIn({ entries, isLast }: ListingWindow, query: Query): Steps<Page | undefined> {
  const found: NamedEntry[] = [];
  for (const named of entries.slice(firstAfter(entries, query.after))) {
    if (matches(named.name, query) && found.push(named) > pageEntriesMax) break;
    yield nameWork;
  }
  const page = pageOf({ entries: found, isLast: true });
  return isLast || page.more !== undefined ? page : undefined;
}

/** Reads a whole directory for one page. */
function* searchPage(directories: DirectoryStore, root: Digest, query: Query): Steps<Page> {
  const isWanted = (name: string): boolean => matches(name, query);
  return pageOf(yield* listingWindow(directories, root, { isWanted, bytesMax: bytesMax.page }));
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
