import type { FrozenState } from "../ports/index.ts";
import { DirectKeys } from "./direct-keys.ts";
import { prefixHash, rangeHash } from "./runs/key-filter.ts";
import { mergeSorted } from "./runs/merge-sorted.ts";
import { type Manifest, type Run, spaceOf } from "./runs/run-format.ts";
import { type KeyRange, type PageReaders, RunReader } from "./runs/run-reader.ts";
import type { ReadOptions, StateDatabase } from "./state-database.ts";

type Spaces = Manifest["spaces"];

/** Reads the committed entries of a state store: those in runs, and below them the direct ones. */
export class StoredEntries {
  readonly #database: StateDatabase;
  readonly #pages: PageReaders;
  readonly #reader = new RunReader();
  readonly #direct: DirectKeys;
  #spaces: Spaces = {};
  #isStale = true;

  constructor(database: StateDatabase) {
    this.#database = database;
    this.#pages = { read: database.pages().read, borrow: (id) => database.borrowPage(id) };
    this.#direct = new DirectKeys(database);
  }

  /** Call it after each commit, and before the next begins: that one removes the runs that this one replaced. */
  refresh(): void {
    this.#isStale = true;
  }

  #currentSpaces(): Spaces {
    if (!this.#isStale) return this.#spaces;
    // The reader caches by the identity of a run, so unchanged runs keep their objects.
    const known = new Map(
      Object.values(this.#spaces).flatMap(({ runs }) => runs.map((run) => [run.root, run])),
    );
    const spaces = Object.entries(this.#database.manifest()?.spaces ?? {});
    const reuse = (run: Run): Run => known.get(run.root) ?? run;
    this.#spaces = Object.fromEntries(
      spaces.map(([letter, space]) => [letter, { ...space, runs: space.runs.map(reuse) }]),
    );
    this.#isStale = false;
    return this.#spaces;
  }

  get(key: string): Uint8Array | undefined {
    const space = spaceOf(key);
    const runs = this.#currentSpaces()[space]?.runs;
    if (runs === undefined) return this.#database.get(key);
    const entry = this.#reader.find(runs, key, this.#pages);
    if (entry !== undefined) return entry[1];
    return this.#direct.mayContain(space, prefixHash(key)) ? this.#database.get(key) : undefined;
  }

  /** Returns the entries of a range. The iteration must begin at once; later commits do not affect it. */
  range(range: KeyRange): Iterable<readonly [string, Uint8Array]> {
    const spaces = this.#currentSpaces();
    const runs = this.#reader.candidates(runsIn(spaces, range), range, this.#pages.read);
    if (runs.length > 0) return this.#mergeNewest(runs, range);
    return this.#mayHaveDirect(range) ? this.#database.range(range) : [];
  }

  #mayHaveDirect({ start, end }: KeyRange): boolean {
    const space = spaceOf(start);
    const hash = rangeHash(start, end);
    return hash === undefined || !(space in this.#spaces) || this.#direct.mayContain(space, hash);
  }

  *#mergeNewest(runs: readonly Run[], range: KeyRange): Generator<readonly [string, Uint8Array]> {
    const transaction = this.#database.lmdb.useReadTransaction();
    try {
      yield* this.#merge(runs, range, { transaction, hasDirect: this.#mayHaveDirect(range) });
    } finally {
      transaction.done();
    }
  }

  /** Returns the keys of a range. It reads no direct value. */
  keys({ start, end }: KeyRange): Iterable<string> {
    if (runsIn(this.#currentSpaces(), { start, end }).length > 0)
      return Array.from(this.range({ start, end }), ([key]) => key);
    return this.#database.lmdb.getKeys({ start, end }) as Iterable<string>;
  }

  freeze(): FrozenState {
    const spaces = this.#currentSpaces();
    const transaction = this.#database.lmdb.useReadTransaction();
    const { read } = this.#database.pages({ transaction });
    const runsOf = (range: KeyRange): readonly Run[] =>
      this.#reader.candidates(runsIn(spaces, range), range, read);
    return {
      range: (range) => this.#merge(runsOf(range), range, { transaction, hasDirect: true }),
      close: () => transaction.done(),
    };
  }

  *#merge(
    runs: readonly Run[],
    range: KeyRange,
    { hasDirect, ...options }: ReadOptions & { readonly hasDirect: boolean },
  ): Generator<readonly [string, Uint8Array]> {
    const { read } = this.#database.pages(options);
    const scans = runs.map((run) => this.#reader.scan(run, range, read));
    const direct = hasDirect ? this.#database.range(range, options) : [];
    for (const [key, value] of mergeSorted([direct, ...scans], range.reverse))
      if (value !== undefined) yield [key, value];
  }
}

/** Returns the runs of the key spaces that a range overlaps. */
function runsIn(spaces: Spaces, { start, end }: KeyRange): readonly Run[] {
  const space = spaceOf(start);
  if (space !== "" && space === spaceOf(end)) return spaces[space]?.runs ?? [];
  return Object.entries(spaces).flatMap(([letter, { runs }]) =>
    start < `${letter}0` && end > `${letter}/` ? runs : [],
  );
}
