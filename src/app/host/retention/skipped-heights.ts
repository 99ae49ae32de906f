import { encode, list, natural, read } from "../../../core/codec/index.ts";
import { stateKeys } from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { decodeRetained, isHeightRetained, type RetainedHeights } from "./retention.ts";

/** The heights from `from` to `to`, exclusive, of which a host did not fetch content that it would soon drop. */
export interface SkippedHeights {
  readonly from: number;
  readonly to: number;
}

/** The heights whose content a host must have: those that it has neither dropped nor skipped. */
export interface KeptHeights {
  readonly retained: RetainedHeights;
  readonly skipped: SkippedHeights | undefined;
}

const key = "meta/skipped-heights";

/** Whether a host must have the content of a height. */
export function isHeightKept({ retained, skipped }: KeptHeights, height: number): boolean {
  const isSkipped = skipped !== undefined && height >= skipped.from && height < skipped.to;
  return isSkipped ? retained.more.has(height) : isHeightRetained(retained, height);
}

/** Reads the kept heights from a host's state. */
export function readKeptHeights(state: Pick<StateStore, "get">): KeptHeights {
  const stored = state.get(key);
  const decoded = stored && read(stored, list(natural(), 2), key);
  const [from = 0, to = 0] = decoded?.ok ? decoded.value : [];
  const retained = decodeRetained(state.get(stateKeys.retainedHeights));
  return { retained, skipped: from < to ? { from, to } : undefined };
}

/** Stores the skipped heights. */
export function writeSkippedHeights(state: StateStore, skipped: SkippedHeights | undefined): void {
  state.write([[key, skipped && encode([skipped.from, skipped.to])]]);
}
