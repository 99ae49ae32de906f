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
/** A commit removes up to `least` obsolete pages, and `perWritten` more for each page that it writes. */
const removals = { least: 256, perWritten: 2 };

/** The runs of a commit that is in progress. No reader sees them before {@link publishRuns}. */
export interface DraftRuns extends Pick<Manifest, "nextId" | "spaces"> {
  /** Roots of the runs that the commit has replaced. */
  readonly replaced: readonly number[];
  /** Former roots of the merges that it has continued. */
  readonly resumed: readonly number[];
}

/** The draft of a commit that has written nothing. */
export function draftOf({ nextId, spaces }: Manifest): DraftRuns {
  return { nextId, spaces, replaced: [], resumed: [] };
}

/**
 * The work on runs in one write transaction. It writes the new entries as runs and advances the merges, in proportion to
 * the new entries. So no background task exists that could fall behind. It only adds pages, which no manifest names yet.
 */
export class RunTransaction {
  readonly #pages: Pick<Pages, "read" | "put">;
  readonly #layout: RunLayout;
  readonly #spaces: Manifest["spaces"];
  readonly #reader = new RunReader();
  /** Bound: the runs of the store and of the commit, some dozens per key space. */
  readonly #replaced: number[];
  /** Bound: one for each merge and transaction of the commit. */
  readonly #resumed: number[];
  #nextId: number;

  constructor(pages: Pick<Pages, "read" | "put">, draft: DraftRuns, layout: RunLayout) {
    this.#pages = pages;
    this.#layout = layout;
    this.#spaces = draft.spaces;
    this.#replaced = [...draft.replaced];
    this.#resumed = [...draft.resumed];
    this.#nextId = draft.nextId;
  }

  /** Writes the entries of each key space, which are in key order. Call it once. */
  apply(added: ReadonlyMap<string, readonly RunEntry[]>): DraftRuns {
    const spaces = { ...this.#spaces };
    for (const letter of new Set([...Object.keys(spaces), ...added.keys()])) {
      const entries = added.get(letter) ?? [];
      const bytes = entries.reduce((sum, entry) => sum + entryBytes(entry), 0);
      const space = spaces[letter] ?? { runs: [], merges: [] };
      const grown = bytes === 0 ? space : this.#append(space, entries, bytes);
      const stepBytes = Math.max(this.#layout.sectionBytes, mergeRate * bytes);
      spaces[letter] = this.#advanceAll(grown, { letter, stepBytes });
    }
    return { nextId: this.#nextId, spaces, replaced: this.#replaced, resumed: this.#resumed };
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
      this.#resumed.push(merge.output.root);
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
}

/** Removes pages that the commit's manifest does not need, and returns that manifest. It must be written with them. */
export function publishRuns(pages: Pages, before: Manifest, draft: DraftRuns): Manifest {
  const { nextId, spaces } = draft;
  for (const root of draft.resumed) pages.remove(root);
  const budget = removals.least + removals.perWritten * (nextId - before.nextId);
  // A reader may use the previous manifest until this commit has ended, so a later one removes these runs.
  const replaced = draft.replaced.map((root) => ({ root, removed: 0 }));
  return { nextId, spaces, obsolete: [...removeObsolete(pages, before, budget), ...replaced] };
}

/** Removes about `pagesMax` pages of the runs that earlier commits replaced. Returns what is left of those runs. */
function removeObsolete(
  pages: Pages,
  { obsolete }: Manifest,
  pagesMax: number,
): Manifest["obsolete"] {
  let budget = pagesMax;
  return obsolete.flatMap(({ root, removed: from }) => {
    const sections = new SortedTable(pages.read(root));
    let removed = from;
    while (removed < sections.length && budget > 0)
      budget -= removeSection(pages, childId(sections, removed++));
    if (removed < sections.length) return [{ root, removed }];
    pages.remove(root);
    return [];
  });
}

/** Returns the number of pages that it removed. */
function removeSection(pages: Pages, id: number): number {
  const { blocks } = decodeSection(pages.read(id));
  for (let i = 0; i < blocks.length; i++) pages.remove(childId(blocks, i));
  pages.remove(id);
  return blocks.length + 1;
}
