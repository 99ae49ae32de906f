import type { Author } from "../base/index.ts";

/**
 * Decides when a host that is behind stops waiting for ranges of batches, which contain most of the records that it
 * lacks. It must stop, because the newest batches may have no certificate. It does so once f+1 linked writers, and so an
 * honest one, have supplied no range. No timer could tell that from a slow line.
 */
export class RangeWait {
  readonly #f: number;
  /** When the host fell behind, or got its last range since; `undefined` if it is not behind. */
  #sinceMs: number | undefined;
  /** The linked writers that were asked since then, in vain. Bound: one per writer. */
  readonly #failed = new Set<Author>();

  constructor(f: number) {
    this.#f = f;
  }

  get isWaiting(): boolean {
    return this.#sinceMs !== undefined && this.#failed.size <= this.#f;
  }

  observe(
    {
      isBehind,
      reachable,
    }: { readonly isBehind: boolean; readonly reachable: ReadonlySet<Author> },
    nowMs: number,
  ): void {
    this.#sinceMs = isBehind ? (this.#sinceMs ?? nowMs) : undefined;
    for (const peer of this.#failed)
      if (!isBehind || !reachable.has(peer)) this.#failed.delete(peer);
  }

  /** A range has brought new batches. */
  onRange(nowMs: number): void {
    if (this.#sinceMs !== undefined) this.#sinceMs = nowMs;
    this.#failed.clear();
  }

  /** `peer` was asked for a range at `askedMs`, and supplied none. */
  onNoRange(peer: Author, askedMs: number): void {
    if (this.#sinceMs !== undefined && askedMs >= this.#sinceMs) this.#failed.add(peer);
  }
}
