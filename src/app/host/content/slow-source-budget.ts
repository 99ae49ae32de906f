import { setTimeout as sleep } from "node:timers/promises";
import type { Digest } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { blobRoute, callStreaming } from "../../shared/api/index.ts";
import { discardBody } from "../../shared/http/index.ts";

/** Interval at which the other sources are polled, and the timeout of each poll, milliseconds. */
const pollMs = 1000;
const firstBudgetMs = 1000;

/**
 * Limits the time that a slow source gets for the content of one update while other sources claim to have it. Either
 * side may be dishonest. So the budget doubles each time it runs out, and an honest source soon gets enough time.
 */
export class SlowSourceBudget {
  readonly #blobs: Pick<BlobStore, "has">;
  readonly #sources: () => readonly string[];
  /**
   * Source → the last budget that it used up, milliseconds. Bound: one entry per source, for the duration of one fetch.
   */
  readonly #lastBudgetMs = new Map<string, number>();
  #budgetMs = firstBudgetMs;

  constructor(blobs: Pick<BlobStore, "has">, sources: () => readonly string[]) {
    this.#blobs = blobs;
    this.#sources = sources;
  }

  /** Orders sources by when they last used up their budget. Those that never did come first. */
  order(sources: readonly string[]): readonly string[] {
    const lastBudget = (source: string): number => this.#lastBudgetMs.get(source) ?? 0;
    return sources.toSorted((a, b) => lastBudget(a) - lastBudget(b));
  }

  /**
   * Resolves once the first of the missing blobs is stored locally, or once `source` has used up its budget and another
   * source claims to have that blob. Rejects when `signal` aborts.
   */
  async untilExhausted(
    source: string,
    missing: ReadonlyMap<Digest, number>,
    signal: AbortSignal,
  ): Promise<void> {
    for (let elapsedMs = pollMs; ; elapsedMs += pollMs) {
      await sleep(pollMs, undefined, { signal });
      const [digest] = missing.keys();
      if (digest === undefined || this.#blobs.has(digest)) return;
      const others =
        elapsedMs < this.#budgetMs ? [] : this.#sources().filter((other) => other !== source);
      if (await anySourceHas(others, digest, signal)) break;
    }
    this.#lastBudgetMs.set(source, this.#budgetMs);
    this.#budgetMs *= 2;
  }
}

/** Whether any of the sources claims to have a blob. */
export function anySourceHas(
  sources: readonly string[],
  digest: Digest,
  signal: AbortSignal,
): Promise<boolean> {
  const options = { method: "HEAD", timeoutMs: pollMs, signal } as const;
  const claims = sources.map(async (source) => {
    discardBody((await callStreaming(source, blobRoute, { digest }, options)).body);
    return true;
  });
  return Promise.any(claims).catch(() => false);
}
