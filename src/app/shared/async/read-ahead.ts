import { Notifier } from "./notifier.ts";

/** Where a producer puts its items. */
export interface ReadAheadQueue<T> {
  /** Adds an item of this size. It never waits, so a slow consumer does not make a server look slow. */
  push(item: T, bytes: number): void;
  /** Resolves once the producer may start its next request. Throws if the consumer has stopped. */
  untilDrained(): Promise<void>;
  /** Aborts when the consumer stops. */
  readonly signal: AbortSignal;
}

/** Interval at which a wait checks its condition without being notified, milliseconds. */
const recheckMs = 60_000;

/**
 * Yields the items of `produce`, which keeps running while the consumer works. `untilDrained` waits while more than
 * `bytesMax` are queued. An error of the producer is thrown after the items that came before it.
 */
export async function* readAhead<T>(
  bytesMax: number,
  produce: (queue: ReadAheadQueue<T>) => Promise<void>,
): AsyncGenerator<T> {
  const changed = new Notifier();
  const stop = new AbortController();
  const { signal } = stop;
  let queued: { readonly item: T; readonly bytes: number }[] = [];
  let queuedBytes = 0;
  let hasEnded = false;
  const onEnd = (): void => {
    hasEnded = true;
    changed.notify();
  };
  const producer = produce({
    signal,
    push: (item, bytes) => {
      queued.push({ item, bytes });
      queuedBytes += bytes;
      changed.notify();
    },
    untilDrained: async () => {
      while (queuedBytes > bytesMax && !signal.aborted) await changed.next(recheckMs, signal);
      signal.throwIfAborted();
    },
  });
  producer.then(onEnd, onEnd);
  try {
    while (queued.length > 0 || !hasEnded) {
      if (queued.length === 0) await changed.next(recheckMs);
      const batch = queued;
      queued = [];
      for (const { item, bytes } of batch) {
        yield item;
        queuedBytes -= bytes;
        changed.notify();
      }
    }
    await producer;
  } finally {
    stop.abort();
  }
}
