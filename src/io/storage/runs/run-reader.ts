import { LRUCache } from "lru-cache";
import { mayContain, prefixHash, rangeHash } from "./key-filter.ts";
import { childId, decodeSection, type ReadPage, type Run, type Section } from "./run-format.ts";
import { floorIndex, type RunEntry, SortedTable } from "./sorted-table.ts";

/** Keys with `start` ≤ key < `end`, in ascending order, or descending with `reverse`. */
export interface KeyRange {
  readonly start: string;
  readonly end: string;
  readonly reverse?: boolean;
}

/** `borrow` is faster than `read`, but its result is valid only until the next read. */
export type PageReaders = Readonly<Record<"read" | "borrow", ReadPage>>;

/** A root page, and the ids of its sections. */
interface Root {
  readonly separators: SortedTable;
  readonly sections: readonly number[];
}

/** Size of the cache of sections, in bytes. It covers about 15 million keys. */
const cacheBytesMax = 32 * 1024 * 1024;
/** Memory overhead of a cached section, in bytes. */
const sectionOverheadBytes = 512;

/** Reads runs, and caches their roots and sections. */
export class RunReader {
  /** Bound: one per run that the caller still holds. */
  readonly #roots = new WeakMap<Run, Root>();
  readonly #sections = new LRUCache<number, Section>({
    maxSize: cacheBytesMax,
    sizeCalculation: ({ bytes }) => bytes + sectionOverheadBytes,
  });

  /** Returns the newest entry of a key in runs that are ordered from old to new; `undefined` if none has it. */
  find(runs: readonly Run[], key: string, { read, borrow }: PageReaders): RunEntry | undefined {
    const hash = prefixHash(key);
    for (let i = runs.length - 1; i >= 0; i--) {
      const root = this.#root(runs[i] as Run, read);
      const id = root.sections[floorIndex(root.separators, key)];
      if (id === undefined) continue;
      const { filter, blocks } = this.#section(id, read);
      if (!mayContain(filter, hash)) continue;
      const block = new SortedTable(borrow(childId(blocks, floorIndex(blocks, key))));
      const index = floorIndex(block, key);
      if (index < 0 || block.key(index) !== key) continue;
      const value = block.value(index);
      return [key, value && Buffer.from(value)];
    }
    return undefined;
  }

  /** Returns the runs that may have keys of a range. The filters exclude most if the range covers only one digest. */
  candidates(runs: readonly Run[], { start, end }: KeyRange, read: ReadPage): readonly Run[] {
    const hash = rangeHash(start, end);
    if (hash === undefined) return runs;
    return runs.filter((run) => {
      const { separators, sections } = this.#root(run, read);
      const first = Math.max(0, floorIndex(separators, start));
      for (let i = first; i < sections.length && separators.isAtMost(i, end); i++)
        if (mayContain(this.#section(sections[i] as number, read).filter, hash)) return true;
      return false;
    });
  }

  /** Yields the entries of a run in a range, with the tombstones. */
  *scan(run: Run, range: KeyRange, read: ReadPage): Generator<RunEntry> {
    const root = this.#root(run, read);
    for (const i of covering(root.separators, range)) {
      const { blocks } = this.#section(root.sections[i] as number, read);
      for (const k of covering(blocks, range))
        yield* entriesIn(new SortedTable(read(childId(blocks, k))), range);
    }
  }

  #root(run: Run, read: ReadPage): Root {
    const cached = this.#roots.get(run);
    if (cached !== undefined) return cached;
    const separators = new SortedTable(read(run.root));
    const sections = Array.from({ length: separators.length }, (_, i) => childId(separators, i));
    const root = { separators, sections };
    this.#roots.set(run, root);
    return root;
  }

  #section(id: number, read: ReadPage): Section {
    const cached = this.#sections.get(id);
    if (cached !== undefined) return cached;
    const section = decodeSection(read(id));
    this.#sections.set(id, section);
    return section;
  }
}

/** Yields the indices of the separators whose pages may have keys of a range, in the order of the range. */
function* covering(keys: SortedTable, { start, end, reverse }: KeyRange): Generator<number> {
  const low = Math.max(0, floorIndex(keys, start));
  const high = floorIndex(keys, end);
  for (let i = low; i <= high; i++) yield reverse === true ? high - (i - low) : i;
}

function* entriesIn(block: SortedTable, range: KeyRange): Generator<RunEntry> {
  for (const index of covering(block, range)) {
    const key = block.key(index);
    if (key >= range.start && key < range.end) yield [key, block.value(index)];
  }
}
