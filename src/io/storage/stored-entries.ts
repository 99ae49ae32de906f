import type { FrozenState } from "../ports/index.ts";
import { mergeSorted } from "./runs/merge-sorted.ts";
import { type Manifest, type ReadPage, type Run, spaceOf } from "./runs/run-format.ts";
import { type KeyRange, RunReader } from "./runs/run-reader.ts";
import type { ReadOptions, StateDatabase } from "./state-database.ts";

type Spaces = Manifest["spaces"];

/** Reads the committed entries of a state store: those in runs, and below them the direct ones. */
export class StoredEntries {
  readonly #database: StateDatabase;
  readonly #read: ReadPage;
  readonly #reader = new RunReader();
  #spaces: Spaces = {};
  #isStale = true;

  constructor(database: StateDatabase) {
    this.#database = database;
    this.#read = database.pages().read;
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
    const runs = this.#currentSpaces()[spaceOf(key)]?.runs;
    const entry = runs && this.#reader.find(runs, key, this.#read);
    if (entry === undefined) return this.#database.get(key);
    // A view would keep its whole block in memory.
    return entry[1] && Buffer.from(entry[1]);
  }

  /** Yields the entries of a range. Commits during the iteration do not affect it. */
  *range(range: KeyRange): Generator<readonly [string, Uint8Array]> {
    const runs = this.#reader.candidates(runsIn(this.#currentSpaces(), range), range, this.#read);
    if (runs.length === 0) return yield* this.#database.range(range);
    const transaction = this.#database.lmdb.useReadTransaction();
    try {
      yield* this.#merge(runs, range, { transaction });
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
      range: (range) => this.#merge(runsOf(range), range, { transaction }),
      close: () => transaction.done(),
    };
  }

  *#merge(
    runs: readonly Run[],
    range: KeyRange,
    options: ReadOptions,
  ): Generator<readonly [string, Uint8Array]> {
    const { read } = this.#database.pages(options);
    const scans = runs.map((run) => this.#reader.scan(run, range, read));
    const direct = this.#database.range(range, options);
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
