import type { StateValue, StorageError } from "../ports/index.ts";
import { type Manifest, manifestId, spaceOf } from "./runs/run-format.ts";
import {
  type DraftRuns,
  draftOf,
  publishRuns,
  type RunLayout,
  RunTransaction,
} from "./runs/run-transaction.ts";
import type { RunEntry } from "./runs/sorted-table.ts";
import { pageIds, type StateDatabase } from "./state-database.ts";
import { StoredEntries } from "./stored-entries.ts";

interface Layout extends RunLayout {
  /** Number of entries up to which a store has no runs. */
  readonly directEntriesMax: number;
  /** The {@link memoryOf} of the entries that one transaction writes to runs. */
  readonly stepBytes: number;
}

/** Options of a state store. They affect only how it writes: any store reads what any other wrote. */
export interface StateStoreOptions {
  /** The letters of the key spaces whose keys are hashes. A large store keeps them in sorted runs. */
  readonly hashedSpaces?: readonly string[];
  /** Tests lower these sizes. */
  readonly layout?: Layout;
  /** Is told at once if a commit of the open store fails other than for lack of space. It may have no caller. */
  readonly onFailure?: (error: StorageError) => void;
}

export const defaultLayout: Layout = {
  stepBytes: 4 * 1024 * 1024,
  directEntriesMax: 8192,
  pageBytes: 4096,
  sectionBytes: 128 * 1024,
  smallBytes: 16 * 1024,
  fanIn: 8,
};
const emptyManifest: Manifest = { nextId: manifestId + 1, spaces: {}, obsolete: [] };
/** Entries that {@link dissolveRuns} writes in one transaction. */
const dissolvedEntriesMax = 32_768;

/** The size of an entry that waits for its commit, with a key and some overhead, bytes. */
export const memoryOf = (value: StateValue): number =>
  128 + (value instanceof Uint8Array ? value.length : 0);

/**
 * One atomic commit, in one or more transactions. LMDB keeps all that a transaction writes in memory, and merges make
 * that several times the size of its entries. So a large commit writes its runs step by step, and only its last
 * transaction changes what readers see. The last entry of a key wins.
 */
export class StateCommit {
  readonly #database: StateDatabase;
  readonly #layout: Layout;
  readonly #before: Manifest | undefined;
  readonly #hashedSpaces: ReadonlySet<string>;
  /** Entries for the last transaction. Bound: those of the commit outside the hashed spaces, and its removals. */
  readonly #direct: RunEntry[] = [];
  #draft: DraftRuns | undefined;

  constructor(database: StateDatabase, { hashedSpaces = [], layout }: StateStoreOptions) {
    // Another thread may have written the last commit.
    database.lmdb.resetReadTxn();
    this.#database = database;
    this.#layout = layout ?? defaultLayout;
    this.#before = database.manifest();
    this.#hashedSpaces = new Set([...hashedSpaces, ...Object.keys(this.#before?.spaces ?? {})]);
  }

  /** Writes some of the entries. They have no effect before {@link finish}. */
  step(entries: Iterable<RunEntry>): void {
    const hashed = this.#takeDirect(entries);
    if (hashed.length === 0) return;
    this.#draft = this.#database.transact(() => {
      // Pages without a manifest would count as damage.
      if (this.#before === undefined) this.#putManifest(emptyManifest);
      return this.#writeRuns(hashed);
    });
  }

  /** Writes the remaining entries, and makes all visible. */
  finish(entries: Iterable<RunEntry>): void {
    const database = this.#database;
    const hashed = this.#takeDirect(entries);
    database.transact(() => {
      for (const entry of this.#direct) database.put(...entry);
      if (this.#needsRuns(hashed.length)) this.#publish(this.#writeRuns(hashed));
      else for (const entry of hashed) database.put(...entry);
    });
  }

  /** Keeps the entries that are written directly. Returns those for runs. */
  #takeDirect(entries: Iterable<RunEntry>): RunEntry[] {
    const hashed: RunEntry[] = [];
    for (const entry of entries) {
      const isHashed = this.#hashedSpaces.has(spaceOf(entry[0]));
      if (isHashed) hashed.push(entry);
      // A direct entry is older than all runs. It must go now, because a merge will drop the tombstone that hides it.
      if (!isHashed || entry[1] === undefined) this.#direct.push(entry);
    }
    return hashed;
  }

  #needsRuns(added: number): boolean {
    if (this.#before !== undefined || this.#draft !== undefined) return true;
    const { entryCount } = this.#database.lmdb.getStats() as { entryCount: number };
    return added > 0 && entryCount + added > this.#layout.directEntriesMax;
  }

  #writeRuns(entries: RunEntry[]): DraftRuns {
    const draft = this.#draft ?? draftOf(this.#before ?? emptyManifest);
    return new RunTransaction(this.#database.pages(), draft, this.#layout).apply(bySpace(entries));
  }

  #publish(draft: DraftRuns): void {
    const before = this.#before ?? emptyManifest;
    const pages = this.#database.pages();
    // An interrupted commit leaves the pages of its steps behind.
    for (const id of [...this.#database.lmdb.getKeys({ ...pageIds, start: draft.nextId })])
      pages.remove(id as number);
    const after = publishRuns(pages, before, draft);
    if (JSON.stringify(after) !== JSON.stringify(before)) this.#putManifest(after);
  }

  #putManifest(manifest: Manifest): void {
    this.#database.put(manifestId, Buffer.from(JSON.stringify(manifest)));
  }
}

/** The last entry of each key, in key order, by key space. */
function bySpace(entries: RunEntry[]): ReadonlyMap<string, readonly RunEntry[]> {
  // The sort is stable, so the last entry of a key stays last.
  entries.sort((a, b) => (a[0] < b[0] ? -1 : Number(a[0] !== b[0])));
  const added = new Map<string, RunEntry[]>();
  for (const [i, entry] of entries.entries()) {
    if (entries[i + 1]?.[0] === entry[0]) continue;
    const letter = spaceOf(entry[0]);
    if (added.get(letter)?.push(entry) === undefined) added.set(letter, [entry]);
  }
  return added;
}

/**
 * Replaces all runs by direct entries, as releases before data format 3 need them. The runs stay in effect until all
 * entries are copied, so it can run again after a crash.
 */
export function dissolveRuns(database: StateDatabase): void {
  const { lmdb } = database;
  const stored = new StoredEntries(database);
  for (const letter of Object.keys(database.manifest()?.spaces ?? {}))
    for (let start: string | undefined = `${letter}/`; start !== undefined;) {
      const page: RunEntry[] = [];
      for (const entry of stored.range({ start, end: `${letter}0` }))
        if (page.push(entry) > dissolvedEntriesMax) break;
      database.transact(() => {
        for (const entry of page) database.put(...entry);
      });
      start = page[dissolvedEntriesMax]?.[0];
    }
  database.transact(() => {
    const ids = [...lmdb.getKeys({ ...pageIds })];
    for (const id of ids) database.put(id, undefined);
  });
}
