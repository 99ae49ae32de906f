import { runsToAbsorb, runsToMerge, type Tiers } from "./merge-policy.ts";
import { mergeSorted } from "./merge-sorted.ts";
import { RunBuilder, type RunSizes } from "./run-builder.ts";
import {
  childId,
  decodeSection,
  type Manifest,
  type Merge,
  type Pages,
  type Run,
  type Space,
} from "./run-format.ts";
import { RunReader } from "./run-reader.ts";
import { entryBytes, type RunEntry, SortedTable } from "./sorted-table.ts";

/** The sizes by which runs are written and merged. Readers do not need them. */
export type RunLayout = RunSizes & Tiers;

/** Bytes by which each merge advances, per byte that its space receives. It ends before its tier is full again. */
const mergeRate = 2;
/** A transaction removes up to `least` obsolete pages, and `perWritten` more for each page that it writes. */
const removals = { least: 256, perWritten: 2 };

/**
 * The work on runs in one write transaction. It writes the new entries as runs, advances the merges, and removes
 * obsolete pages, each in proportion to the new entries. So no background task exists that could fall behind.
 */
export class RunTransaction {
  readonly #pages: Pages;
  readonly #layout: RunLayout;
  readonly #before: Manifest;
  readonly #reader = new RunReader();
  /** Roots of the runs that this transaction replaced. Bound: the runs of the store, some dozens per key space. */
  readonly #replaced: number[] = [];
  #nextId: number;

  constructor(pages: Pages, before: Manifest, layout: RunLayout) {
    this.#pages = pages;
    this.#before = before;
    this.#layout = layout;
    this.#nextId = before.nextId;
  }

  /** Writes the entries of each key space, which are in key order. Returns the new manifest. Call it once. */
  apply(added: ReadonlyMap<string, readonly RunEntry[]>): Manifest {
    const spaces = { ...this.#before.spaces };
    for (const letter of new Set([...Object.keys(spaces), ...added.keys()])) {
      const entries = added.get(letter) ?? [];
      const bytes = entries.reduce((sum, entry) => sum + entryBytes(entry), 0);
      const space = spaces[letter] ?? { runs: [], merges: [] };
      const grown = bytes === 0 ? space : this.#append(space, entries, bytes);
      const stepBytes = Math.max(this.#layout.sectionBytes, mergeRate * bytes);
      spaces[letter] = this.#advanceAll(grown, { letter, stepBytes });
    }
    // A reader may use the previous manifest until this transaction has ended, so a later one removes these runs.
    const replaced = this.#replaced.map((root) => ({ root, removed: 0 }));
    return { nextId: this.#nextId, spaces, obsolete: [...this.#removeObsolete(), ...replaced] };
  }

  #builder(): RunBuilder {
    return new RunBuilder(this.#layout, (bytes) => {
      this.#pages.put(this.#nextId, bytes);
      return this.#nextId++;
    });
  }

  #scan(runs: readonly Run[], start: string): Iterable<RunEntry>[] {
    const range = { start, end: `${start.charAt(0)}0` };
    return runs.map((run) => this.#reader.scan(run, range, this.#pages.read));
  }

  #append(space: Space, entries: readonly RunEntry[], bytes: number): Space {
    const absorbed = runsToAbsorb(space, bytes, this.#layout);
    const older = space.runs.slice(0, space.runs.length - absorbed.length);
    const start = entries[0]?.[0].slice(0, 2) ?? "";
    const builder = this.#builder();
    for (const entry of mergeSorted([...this.#scan(absorbed, start), entries]))
      if (entry[1] !== undefined || older.length > 0) builder.add(entry);
    const run = builder.finish();
    this.#replaced.push(...absorbed.map(({ root }) => root));
    return { ...space, runs: run === undefined ? older : [...older, run] };
  }

  #advanceAll(
    before: Space,
    { letter, stepBytes }: { readonly letter: string; readonly stepBytes: number },
  ): Space {
    let space = before;
    for (let due = runsToMerge(space, this.#layout); due; due = runsToMerge(space, this.#layout)) {
      const merge = { inputs: due.map(({ root }) => root), from: `${letter}/` };
      space = { ...space, merges: [...space.merges, merge] };
    }
    for (const merge of space.merges) space = this.#advance(space, merge, stepBytes);
    return space;
  }

  #advance({ runs, merges }: Space, merge: Merge, stepBytes: number): Space {
    const first = runs.findIndex(({ root }) => root === merge.inputs[0]);
    const inputs = runs.slice(first, first + merge.inputs.length);
    const builder = this.#builder();
    if (merge.output !== undefined) {
      builder.resume(merge.output, new SortedTable(this.#pages.read(merge.output.root)));
      this.#pages.remove(merge.output.root);
    }
    const others = merges.filter((other) => other !== merge);
    let bytes = 0;
    for (const entry of mergeSorted(this.#scan(inputs, merge.from))) {
      if (bytes >= stepBytes)
        return {
          runs,
          merges: [...others, { ...merge, from: entry[0], output: builder.finish() }],
        };
      bytes += entryBytes(entry);
      // In the oldest run, a tombstone has nothing left to hide.
      if (entry[1] !== undefined || first > 0) builder.add(entry);
    }
    const output = builder.finish();
    this.#replaced.push(...merge.inputs);
    return {
      runs: runs.toSpliced(first, inputs.length, ...(output ? [output] : [])),
      merges: others,
    };
  }

  /** Removes pages of the runs that earlier transactions replaced. Returns what is left of those runs. */
  #removeObsolete(): Manifest["obsolete"] {
    let budget = removals.least + removals.perWritten * (this.#nextId - this.#before.nextId);
    return this.#before.obsolete.flatMap(({ root, removed: from }) => {
      const sections = new SortedTable(this.#pages.read(root));
      let removed = from;
      while (removed < sections.length && budget > 0)
        budget -= this.#removeSection(childId(sections, removed++));
      if (removed < sections.length) return [{ root, removed }];
      this.#pages.remove(root);
      return [];
    });
  }

  /** Returns the number of pages that it removed. */
  #removeSection(id: number): number {
    const { blocks } = decodeSection(this.#pages.read(id));
    for (let i = 0; i < blocks.length; i++) this.#pages.remove(childId(blocks, i));
    this.#pages.remove(id);
    return blocks.length + 1;
  }
}
