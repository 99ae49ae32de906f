import { compareText } from "../../../core/base/index.ts";
import { type Extent, ScratchFile } from "./scratch-file.ts";

/** Items that are written and read together. A shorter list stays in memory. */
const pageItems = 1024;

/** A list of JSON values that moves to a temporary file as it grows. It can be iterated several times. */
export class Spool<T> {
  #file: ScratchFile | undefined;
  /** Bound: one for each `pageItems` items. */
  readonly #pages: Extent[] = [];
  /** Bound: `pageItems`. */
  #tail: T[] = [];
  readonly #open: () => ScratchFile;

  /** `open` creates the file. Default: in the system's temporary directory. */
  constructor(open: () => ScratchFile = ScratchFile.temporary) {
    this.#open = open;
  }

  get length(): number {
    return this.#pages.length * pageItems + this.#tail.length;
  }

  push(item: T): void {
    if (this.#tail.push(item) < pageItems) return;
    this.#file ??= this.#open();
    this.#pages.push(this.#file.append(Buffer.from(JSON.stringify(this.#tail))));
    this.#tail = [];
  }

  *[Symbol.iterator](): Generator<T> {
    for (const page of this.#pages) yield* JSON.parse(String(this.#file?.read(page))) as T[];
    yield* this.#tail;
  }

  close(): void {
    this.#file?.close();
  }
}

/** A set of strings that is sorted in temporary files (external merge sort). */
export class SortedSpool {
  readonly #runItems: number;
  /** Bound: one for each `runItems` strings. */
  readonly #runs: Spool<string>[] = [];
  /** Bound: `runItems`. */
  readonly #unsorted = new Set<string>();

  /** `runItems` strings are sorted in memory at a time. */
  constructor(runItems = 128 * pageItems) {
    this.#runItems = runItems;
  }

  add(item: string): void {
    if (this.#unsorted.add(item).size < this.#runItems) return;
    const run = new Spool<string>();
    this.#runs.push(run);
    for (const one of [...this.#unsorted].sort()) run.push(one);
    this.#unsorted.clear();
  }

  /** Yields each string once, in the order of {@link compareText}. */
  [Symbol.iterator](): Iterator<string> {
    return mergeAll([...this.#runs, [...this.#unsorted].sort()]);
  }

  close(): void {
    for (const run of this.#runs) run.close();
  }
}

function* mergeAll(runs: readonly Iterable<string>[]): Generator<string, void> {
  if (runs.length <= 1) return yield* runs[0] ?? [];
  const half = runs.length >> 1;
  const left = mergeAll(runs.slice(0, half));
  const right = mergeAll(runs.slice(half));
  let other = right.next();
  for (const item of left) {
    for (; !other.done && compareText(other.value, item) <= 0; other = right.next())
      if (other.value !== item) yield other.value;
    yield item;
  }
  for (; !other.done; other = right.next()) yield other.value;
}

/** Yields the items in lists of at most `itemsMax`. */
export function* batchesOf<T>(items: Iterable<T>, itemsMax: number): Generator<readonly T[]> {
  let batch: T[] = [];
  for (const item of items) {
    if (batch.push(item) < itemsMax) continue;
    yield batch;
    batch = [];
  }
  if (batch.length > 0) yield batch;
}
