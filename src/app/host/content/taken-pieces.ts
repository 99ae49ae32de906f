import type { Digest } from "../../../core/base/index.ts";
import { Notifier } from "../../shared/async/index.ts";

/**
 * The pieces of one update that need no further request. Overlapping rounds and concurrent fetches of the update share
 * it, so that no piece is transferred twice.
 */
export class TakenPieces {
  /** The number of fetches that use it. */
  users = 0;
  /** The number of sources when the first fetch began, so that all fetches divide the update alike. */
  sources: number | undefined;
  /** Bound: the pieces of the update. */
  readonly #inTransit = new Set<number>();
  /** Blobs that one of the fetches has stored. Bound: the blobs of the update. */
  readonly #stored = new Set<Digest>();
  readonly #ended = new Notifier();

  isInTransit(piece: number): boolean {
    return this.#inTransit.has(piece);
  }

  isStored(blob: Digest): boolean {
    return this.#stored.has(blob);
  }

  /** Removes the blobs that another fetch has stored. */
  removeStored(missing: Map<Digest, number>): void {
    for (const blob of this.#stored) missing.delete(blob);
  }

  /** Records the start of a transfer. */
  begin(pieces: readonly number[]): void {
    for (const piece of pieces) this.#inTransit.add(piece);
  }

  /** Records the end of a transfer, and the blobs that are `stored` now. */
  end(pieces: readonly number[], stored: readonly Digest[]): void {
    for (const blob of stored) this.#stored.add(blob);
    for (const piece of pieces) this.#inTransit.delete(piece);
    this.#ended.notify();
  }

  /** Resolves when a transfer ends, or after `ms` milliseconds. */
  nextEnd(ms: number): Promise<void> {
    return this.#ended.next(ms);
  }
}
