import type { StorageError } from "../ports/index.ts";
import { type Manifest, manifestId, spaceOf } from "./runs/run-format.ts";
import { type RunLayout, RunTransaction } from "./runs/run-transaction.ts";
import type { RunEntry } from "./runs/sorted-table.ts";
import { pageIds, type StateDatabase } from "./state-database.ts";
import { StoredEntries } from "./stored-entries.ts";

/** Options of a state store. They affect only how it writes: any store reads what any other wrote. */
export interface StateStoreOptions {
  /** The letters of the key spaces whose keys are hashes. A large store keeps them in sorted runs. */
  readonly hashedSpaces?: readonly string[];
  /** Tests lower these sizes. */
  readonly layout?: RunLayout & {
    /** Number of entries up to which a store has no runs. */
    readonly directEntriesMax: number;
  };
  /** Is told at once if a commit of the open store fails other than for lack of space. It may have no caller. */
  readonly onFailure?: (error: StorageError) => void;
}

const defaultLayout: NonNullable<StateStoreOptions["layout"]> = {
  directEntriesMax: 8192,
  pageBytes: 4096,
  sectionBytes: 128 * 1024,
  smallBytes: 16 * 1024,
  fanIn: 8,
};
const emptyManifest: Manifest = { nextId: manifestId + 1, spaces: {}, obsolete: [] };
/** Entries that {@link dissolveRuns} writes in one transaction. */
const dissolvedEntriesMax = 32_768;

/** Writes entries in one transaction. The last entry of a key wins. `entries` may be called twice. */
export function commitEntries(
  database: StateDatabase,
  entries: () => Iterable<RunEntry>,
  { hashedSpaces = [], layout = defaultLayout }: StateStoreOptions,
): void {
  database.transact(() => {
    const manifest = database.manifest();
    const letters = new Set([...hashedSpaces, ...Object.keys(manifest?.spaces ?? {})]);
    const hashed = writeDirect(database, entries(), letters);
    if (manifest !== undefined || isLarge(database, hashed.length, layout.directEntriesMax))
      writeRuns(database, hashed, { before: manifest ?? emptyManifest, layout });
    else for (const entry of hashed) database.put(...entry);
  });
}

/** Writes the entries outside these key spaces. Returns the others. */
function writeDirect(
  database: StateDatabase,
  entries: Iterable<RunEntry>,
  letters: ReadonlySet<string>,
): RunEntry[] {
  const hashed: RunEntry[] = [];
  for (const entry of entries) {
    const isHashed = letters.has(spaceOf(entry[0]));
    if (isHashed) hashed.push(entry);
    // A direct entry is older than all runs. It must go now, because a merge will drop the tombstone that hides it.
    if (!isHashed || entry[1] === undefined) database.put(...entry);
  }
  return hashed;
}

function isLarge({ lmdb }: StateDatabase, added: number, entriesMax: number): boolean {
  return added > 0 && (lmdb.getStats() as { entryCount: number }).entryCount + added > entriesMax;
}

function writeRuns(
  database: StateDatabase,
  entries: RunEntry[],
  { before, layout }: { readonly before: Manifest; readonly layout: RunLayout },
): void {
  // The sort is stable, so the last entry of a key stays last.
  entries.sort((a, b) => (a[0] < b[0] ? -1 : Number(a[0] !== b[0])));
  const added = new Map<string, RunEntry[]>();
  for (const [i, entry] of entries.entries()) {
    if (entries[i + 1]?.[0] === entry[0]) continue;
    const letter = spaceOf(entry[0]);
    if (added.get(letter)?.push(entry) === undefined) added.set(letter, [entry]);
  }
  const after = JSON.stringify(new RunTransaction(database.pages(), before, layout).apply(added));
  if (after !== JSON.stringify(before)) database.put(manifestId, Buffer.from(after));
}

/**
 * Replaces all runs by direct entries, as releases before data format 3 need them. The runs stay in effect until all
 * entries are copied, so it can run again after a crash.
 */
export function dissolveRuns(database: StateDatabase): void {
  const { lmdb } = database;
  const stored = new StoredEntries(database);
  for (const letter of Object.keys(database.manifest()?.spaces ?? {}))
    for (let start: string | undefined = `${letter}/`; start !== undefined; ) {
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
