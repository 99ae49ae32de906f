import { setTimeout as sleep } from "node:timers/promises";
import type { Digest } from "../../../core/base/index.ts";
import { anySourceHas } from "./slow-source-budget.ts";

/** Interval between the checks of a long attempt, milliseconds. */
const checkEveryMs = 15_000;
/** An attempt that is slower than this, 4 MB/s, may be worth another source; bytes per millisecond. */
const ampleBytesPerMs = 4000;

/**
 * Limits the attempts of one fetch. A faulty source could otherwise keep a large transfer for hours, at just the minimum
 * rate. The limit doubles whenever it ends an attempt, so that a slow link changes its source only a few times.
 */
export class AttemptLimit {
  readonly #sources: () => readonly string[];
  readonly #isWanted: () => boolean;
  #factor = 1;

  constructor(sources: () => readonly string[], isWanted: () => boolean) {
    this.#sources = sources;
    this.#isWanted = isWanted;
  }

  /**
   * Resolves once nobody wants the content, or once `source` is overdue and another one claims to have what is missing.
   * Rejects when `signal` aborts.
   */
  async untilReached(
    source: string,
    missing: ReadonlyMap<Digest, number>,
    signal: AbortSignal,
  ): Promise<void> {
    let limitMs: number | undefined;
    for (let elapsedMs = checkEveryMs; ; elapsedMs += checkEveryMs) {
      await sleep(checkEveryMs, undefined, { signal, ref: false });
      if (!this.#isWanted()) return;
      limitMs ??= this.#factor * (checkEveryMs + totalOf(missing) / ampleBytesPerMs);
      const [digest] = missing.keys();
      const others = this.#sources().filter((other) => other !== source);
      if (
        elapsedMs >= limitMs &&
        digest !== undefined &&
        (await anySourceHas(others, digest, signal))
      )
        break;
    }
    this.#factor *= 2;
  }
}

function totalOf(sizes: ReadonlyMap<Digest, number>): number {
  let bytes = 0;
  for (const size of sizes.values()) bytes += size;
  return bytes;
}
