import type { RunEntry } from "./sorted-table.ts";

interface Cursor {
  readonly source: Iterator<RunEntry>;
  entry: RunEntry | undefined;
}

/** Merges sources that are in key order, or all in reverse. For a key in several of them, the last source wins. */
export function* mergeSorted(
  sources: readonly Iterable<RunEntry>[],
  isReverse = false,
): Generator<RunEntry> {
  const cursors = sources.map(
    (one): Cursor => ({ source: one[Symbol.iterator](), entry: undefined }),
  );
  try {
    for (const cursor of cursors) cursor.entry = cursor.source.next().value;
    for (
      let next = first(cursors, isReverse);
      next !== undefined;
      next = first(cursors, isReverse)
    ) {
      yield next;
      for (const cursor of cursors)
        if (cursor.entry?.[0] === next[0]) cursor.entry = cursor.source.next().value;
    }
  } finally {
    for (const { source } of cursors) source.return?.();
  }
}

function first(cursors: readonly Cursor[], isReverse: boolean): RunEntry | undefined {
  let best: RunEntry | undefined;
  for (const { entry } of cursors) {
    if (entry === undefined) continue;
    if (best === undefined || (isReverse ? entry[0] >= best[0] : entry[0] <= best[0])) best = entry;
  }
  return best;
}
