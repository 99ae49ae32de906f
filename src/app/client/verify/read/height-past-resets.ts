import { lineageOf, type Network } from "../../../../core/committee/index.ts";
import type { VerifiedHead } from "../../../../core/proof/index.ts";

interface History {
  readonly network: Network;
  readonly newest: VerifiedHead;
  readonly head: (height: number) => Promise<VerifiedHead>;
}

/**
 * Returns the last height at or before a time, given a state that is later. That is the height before this state, unless
 * order time has been reset since: then an epoch after the state began at or before the time.
 */
export async function heightPastResets(
  tsMs: number,
  later: VerifiedHead,
  history: History,
): Promise<number> {
  for (const { startMs, parent } of lineageOf(history.network).toReversed()) {
    const firstLeaf = parent?.at.size ?? 0;
    if (startMs > tsMs || firstLeaf <= (later.leafIndex ?? 0)) continue;
    const found = await searchFrom(firstLeaf, { tsMs, above: later.height }, history);
    if (found !== undefined) return found;
  }
  return later.height - 1;
}

/** Returns the last height at or before a time among those from a leaf of the log on. */
async function searchFrom(
  firstLeaf: number,
  { tsMs, above }: { readonly tsMs: number; readonly above: number },
  { newest, head }: History,
): Promise<number | undefined> {
  let found: number | undefined;
  for (let [low, high] = [above, newest.height]; low < high;) {
    const middle = await head(Math.ceil((low + high) / 2));
    if ((middle.leafIndex ?? 0) < firstLeaf) low = middle.height;
    else if (middle.tsMs <= tsMs) [low, found] = [middle.height, middle.height];
    else high = middle.height - 1;
  }
  return found;
}
