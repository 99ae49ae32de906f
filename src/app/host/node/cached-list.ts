import { isDeepStrictEqual } from "node:util";

/**
 * Caches a list for `forMs`. A recomputed list that is equal stays the same object, so cached responses that contain it
 * stay valid.
 */
export function cachedList(
  forMs: number,
  compute: () => readonly string[],
): () => readonly string[] {
  let list: readonly string[] = [];
  let untilMs: number = Number.NEGATIVE_INFINITY;
  return () => {
    const nowMs = performance.now();
    if (nowMs < untilMs) return list;
    const fresh = compute();
    if (!isDeepStrictEqual(fresh, list)) list = fresh;
    untilMs = nowMs + forMs;
    return list;
  };
}
