import { setTimeout as sleep } from "node:timers/promises";
import type { Digest } from "../../../core/base/index.ts";
import { linkedAbort } from "../../shared/http/index.ts";
import { anySourceHas } from "./slow-source-budget.ts";

/** Interval between the checks of a long attempt, milliseconds. */
const checkEveryMs = 15_000;
/** An attempt that is slower than this, 4 MB/s, may be worth another source; bytes per millisecond. */
export const ampleBytesPerMs = 4000;

interface LimitOptions {
  readonly sources: () => readonly string[];
  readonly isWanted: () => boolean;
  /** Whether a blob is still worth fetching. A takedown may end that during an attempt. */
  readonly isNeeded: (digest: Digest) => boolean;
  /** Ends the transfers of other callers for which the attempt may be waiting. */
  readonly onOverdue: () => void;
}

interface Attempt {
  readonly source: string;
  readonly missing: ReadonlyMap<Digest, number>;
  readonly signal: AbortSignal;
}

/**
 * Limits the attempts of one fetch. A faulty source could otherwise keep a large transfer for hours, at just the minimum
 * rate. The limit doubles whenever it ends an attempt, so that a slow link changes its source only a few times.
 */
export class AttemptLimit {
  readonly #options: LimitOptions;
  #factor = 1;

  constructor(options: LimitOptions) {
    this.#options = options;
  }

  /** Runs an attempt at `source`, and aborts it when the limit is reached. */
  async run<T>(
    { source, missing, signal: parent }: Attempt,
    work: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const { signal, abort, end } = linkedAbort(parent);
    this.#untilReached({ source, missing, signal }).then(abort, () => undefined);
    try {
      return await work(signal);
    } finally {
      abort();
      end();
    }
  }

  /**
   * Resolves once nobody needs the content, or once `source` is overdue and another one claims to have what is missing.
   * Rejects when `signal` aborts.
   */
  async #untilReached({ source, missing, signal }: Attempt): Promise<void> {
    let limitMs: number | undefined;
    for (let elapsedMs = checkEveryMs; ; elapsedMs += checkEveryMs) {
      await sleep(checkEveryMs, undefined, { signal, ref: false });
      const digest = sampleByBytes(missing);
      if (!this.#options.isWanted() || (digest !== undefined && !this.#options.isNeeded(digest)))
        return;
      limitMs ??= this.#factor * (checkEveryMs + totalOf(missing) / ampleBytesPerMs);
      const others = this.#options.sources().filter((other) => other !== source);
      if (
        elapsedMs >= limitMs &&
        digest !== undefined &&
        (await anySourceHas(others, digest, signal))
      )
        break;
    }
    this.#factor *= 2;
    this.#options.onOverdue();
  }
}

function totalOf(sizes: ReadonlyMap<Digest, number>): number {
  let bytes = 0;
  for (const size of sizes.values()) bytes += size;
  return bytes;
}

/** The blob of a random missing byte. A publisher can choose the first blob, and name one that nobody has. */
function sampleByBytes(sizes: ReadonlyMap<Digest, number>): Digest | undefined {
  let rest = Math.random() * totalOf(sizes);
  for (const [digest, size] of sizes) {
    rest -= size;
    if (rest <= 0) return digest;
  }
  return undefined;
}
