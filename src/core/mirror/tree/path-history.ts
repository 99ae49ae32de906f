import { assert, bigEndian, readBigEndian, type Steps } from "../../base/index.ts";
import { hashedPath, stateKeys } from "../keys.ts";
import type { MirrorState } from "../state.ts";
import type { ChangeList } from "./changes.ts";

/**
 * Records when each path of a published list changed. HTTP dates have a resolution of one second, so two changes of a
 * path never get the same second. A client that sends `If-Modified-Since` then misses none.
 */
export function* recordingHistory(
  { tree, changes }: ChangeList,
  {
    get,
    put,
    at: { tsMs, height },
  }: {
    readonly get: (key: string) => Uint8Array | undefined;
    readonly put: (key: string, value: Uint8Array) => void;
    readonly at: Pick<MirrorState, "tsMs" | "height">;
  },
): Steps<void> {
  assert(height > 0, "what is published has a height");
  let stamp = bigEndian(tsMs, 6);
  for (const { path } of changes) {
    yield 1;
    const hashed = hashedPath(tree, path);
    const latest = get(stateKeys.lastChange(hashed));
    const floorMs =
      latest === undefined ? 0 : (Math.floor(readBigEndian(latest) / 1000) + 1) * 1000;
    const atMs = Math.max(tsMs, floorMs);
    assert(
      latest === undefined || readBigEndian(latest) < atMs,
      "each change of a path is later than the previous one",
    );
    // Nearly all paths of a list change at the same time, so they share one stamp.
    if (readBigEndian(stamp) !== atMs) stamp = bigEndian(atMs, 6);
    put(stateKeys.history(hashed, height), stamp);
    put(stateKeys.lastChange(hashed), stamp);
  }
}
