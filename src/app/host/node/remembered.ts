import { isDeepStrictEqual } from "node:util";

/** Makes a list anew after a while. An equal one stays the same object, so that answers that contain it stay valid. */
export function remembered(forMs: number, make: () => readonly string[]): () => readonly string[] {
  let [list, untilMs]: [readonly string[], number] = [[], Number.NEGATIVE_INFINITY];
  return () => {
    const nowMs = performance.now();
    if (nowMs < untilMs) return list;
    const made = make();
    if (!isDeepStrictEqual(made, list)) list = made;
    untilMs = nowMs + forMs;
    return list;
  };
}
