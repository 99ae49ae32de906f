/**
 * Runs `work` for every item, two at a time: one is in transit while the server makes the other durable. After a
 * failure no further item starts. The error is thrown once the running one has ended.
 */
export async function twoAtOnce<T>(
  items: Iterable<T>,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const queue = each(items);
  const lane = async (): Promise<void> => {
    for (const item of queue) await work(item);
  };
  for (const result of await Promise.allSettled([lane(), lane()]))
    if (result.status === "rejected") throw result.reason;
}

/** Unlike other iterators, a generator ends for all loops as soon as one loop over it exits. */
function* each<T>(items: Iterable<T>): Generator<T> {
  yield* items;
}
