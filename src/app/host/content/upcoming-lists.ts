import { type Digest, limits } from "../../../core/base/index.ts";
import type { ChangesRef } from "../../../core/mirror/index.ts";
import type { ContentFetcher } from "./content-fetcher.ts";

/** Records that one look-ahead examines, and the size limit of a list that it fetches, bytes. */
const lookAheadMax = { records: 256, listBytes: 16 * 1024 };

/**
 * Fetches the short change lists of updates that are ordered and not executed yet, all in one request. Execution asks
 * for one list at a time, so a host that catches up would otherwise pay a round trip for each height.
 */
export class UpcomingLists {
  readonly #fetcher: Pick<ContentFetcher, "fetchAvailable">;
  readonly #changesOf: (wire: Uint8Array) => ChangesRef | undefined;
  /** Batch → its unexamined update records. Bound: the executor's queue; execution removes a batch. */
  readonly #records = new Map<number, Iterator<Uint8Array>>();
  #isFetching = false;

  /** `changesOf` returns the list of an update record; `undefined` unless a permitted publisher signed it. */
  constructor(
    fetcher: Pick<ContentFetcher, "fetchAvailable">,
    changesOf: (wire: Uint8Array) => ChangesRef | undefined,
  ) {
    this.#fetcher = fetcher;
    this.#changesOf = changesOf;
  }

  /** Notes the update records of a batch that waits for execution. They are read only if execution stalls. */
  accepted(batch: number, records: Iterator<Uint8Array>): void {
    this.#records.set(batch, records);
  }

  executed(batch: number): void {
    this.#records.delete(batch);
  }

  /** Fetches the lists that follow the one for which execution waits, unless that is in progress. Never rejects. */
  async fetchAfter(needed: Digest): Promise<void> {
    if (this.#isFetching) return;
    this.#isFetching = true;
    // The later batches of this iteration of the host's loop are accepted first.
    await Promise.resolve();
    const wanted = new Map<Digest, number>();
    for (const wire of this.#take()) {
      const ref = wire.length > limits.messageBytesMax ? undefined : this.#changesOf(wire);
      if (ref !== undefined && ref.digest !== needed && ref.bytes <= lookAheadMax.listBytes)
        wanted.set(ref.digest, ref.bytes);
    }
    // Whatever fails here is fetched again, and reported, when execution needs it.
    if (wanted.size > 0) await this.#fetcher.fetchAvailable(wanted).catch(() => undefined);
    this.#isFetching = false;
  }

  *#take(): Generator<Uint8Array> {
    let count = 0;
    for (const [batch, records] of this.#records) {
      for (let next = records.next(); next.done !== true; next = records.next()) {
        yield next.value;
        if (++count === lookAheadMax.records) return;
      }
      this.#records.delete(batch);
    }
  }
}
