import type { Steps } from "../../../core/base/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import type { ChunkedDownloads } from "./chunked-downloads.ts";
import type { Piece } from "./pieces.ts";

/** Time for which a blob counts as stored without another lookup, milliseconds. It may be removed or found damaged. */
const validMs = 10_000;

/**
 * Tracks which pieces of an update this host has. In a large store, looking up all of them takes a good part of a
 * second, so concurrent requests share one scan, which runs in slices and skips the blobs that it found recently.
 */
export class StoredPieces {
  readonly #pieces: readonly Piece[];
  readonly #chunked: Pick<ChunkedDownloads, "has">;
  /** Bound: one per piece. */
  #isStored: readonly boolean[] = [];
  #validUntilMs = 0;
  #scanning: Promise<readonly boolean[]> | undefined;

  constructor(pieces: readonly Piece[], chunked: Pick<ChunkedDownloads, "has">) {
    this.#pieces = pieces;
    this.#chunked = chunked;
  }

  /** Returns for each piece whether it is stored. */
  scan(): Promise<readonly boolean[]> {
    this.#scanning ??= runInSlices(this.#scan()).finally(() => {
      this.#scanning = undefined;
    });
    return this.#scanning;
  }

  *#scan(): Steps<readonly boolean[]> {
    if (performance.now() >= this.#validUntilMs) {
      this.#isStored = [];
      this.#validUntilMs = performance.now() + validMs;
    }
    const isStored: boolean[] = [];
    for (const [i, { digest, size, part }] of this.#pieces.entries()) {
      // The parts of an unfinished download may be dropped at any time.
      const isKnown = part === undefined && this.#isStored[i] === true;
      if (!isKnown) yield 1;
      isStored.push(isKnown || this.#chunked.has(digest, part?.start ?? 0, part?.end ?? size));
    }
    this.#isStored = isStored;
    return isStored;
  }
}
