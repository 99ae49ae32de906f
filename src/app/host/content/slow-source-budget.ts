import { setTimeout as sleep } from "node:timers/promises";
import type { Digest } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { ask, drop } from "../../shared/http/index.ts";

/** Interval at which the other sources are asked, and how long each may take to answer, milliseconds. */
const lookMs = 1000;
const firstTurnMs = 1000;

/**
 * Gives slow sources their turns for the content of one update. A slow source may be cheating, and so may one that says it
 * has the content too. Each turn is therefore twice as long as the one before: an honest source soon gets enough time.
 */
export class Turns {
  readonly #blobs: Pick<BlobStore, "has">;
  readonly #sources: () => readonly string[];
  /** Source → length of its last turn that ended early, milliseconds. Bound: one transfer: the sources. */
  readonly #lastMs = new Map<string, number>();
  #turnMs = firstTurnMs;

  constructor(blobs: Pick<BlobStore, "has">, sources: () => readonly string[]) {
    this.#blobs = blobs;
    this.#sources = sources;
  }

  /** Orders sources by when their turn last ended early. Those whose turn never did come first. */
  order(sources: readonly string[]): readonly string[] {
    const lastOf = (source: string): number => this.#lastMs.get(source) ?? 0;
    return sources.toSorted((a, b) => lastOf(a) - lastOf(b));
  }

  /**
   * Resolves once the first of the missing blobs is stored here, or the turn of `source` has passed and another source
   * says that it has that blob. Rejects when `signal` aborts.
   */
  async untilOver(
    source: string,
    missing: ReadonlyMap<Digest, number>,
    signal: AbortSignal,
  ): Promise<void> {
    for (let tookMs = lookMs; ; tookMs += lookMs) {
      await sleep(lookMs, undefined, { signal });
      const [digest] = missing.keys();
      if (digest === undefined || this.#blobs.has(digest)) return;
      const others = tookMs < this.#turnMs ? [] : this.#sources().filter((one) => one !== source);
      if (await isAtAny(others, digest, signal)) break;
    }
    this.#lastMs.set(source, this.#turnMs);
    this.#turnMs *= 2;
  }
}

function isAtAny(
  sources: readonly string[],
  digest: Digest,
  signal: AbortSignal,
): Promise<boolean> {
  const how = { method: "HEAD", timeoutMs: lookMs, signal } as const;
  const claims = sources.map(async (source) => {
    drop((await ask(`${source}/.smalti/blob/sha256/${digest}`, how)).body);
    return true;
  });
  return Promise.any(claims).catch(() => false);
}
