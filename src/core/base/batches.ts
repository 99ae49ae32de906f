/** Yields the items in lists of at most `weightMax`. A heavier item gets a list of its own. */
export function* batchesByWeight<T>(
  items: Iterable<T>,
  weightMax: number,
  weightOf: (item: T) => number,
): Generator<readonly T[]> {
  let batch: T[] = [];
  let weight = 0;
  for (const item of items) {
    if (batch.length > 0 && weight + weightOf(item) > weightMax) {
      yield batch;
      batch = [];
      weight = 0;
    }
    batch.push(item);
    weight += weightOf(item);
  }
  if (batch.length > 0) yield batch;
}
