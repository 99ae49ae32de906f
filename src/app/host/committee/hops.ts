import type { Verifier } from "../../../core/crypto/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import type { FoundHop } from "../../client/trees/index.ts";
import { isRefused, keepHop } from "../store/index.ts";
import type { Heads } from "../sync/index.ts";
import type { Log } from "../telemetry/index.ts";

/**
 * Stores the hops into later epochs that a server showed, up to the first one that this host refuses. Returns whether
 * it stored any.
 */
export function storeHops(
  found: readonly FoundHop[],
  by: {
    readonly store: { readonly state: StateStore };
    readonly heads: Heads;
    readonly log: Log;
    readonly verifier: Verifier;
  },
): boolean {
  const { store, heads, log, verifier } = by;
  let isKept = false;
  for (const { from, to, wire } of found) {
    if (isRefused(to, { state: store.state, note: heads.newest?.note, verifier })) {
      log.warn(
        { epoch: to.epoch },
        "not following the refounded network: its operator refused it, or it lacks what was certified here; to follow it, remove the data directory",
      );
      return isKept;
    }
    keepHop(store.state, from, wire);
    isKept = true;
  }
  return isKept;
}

/** This host continues in a group that split off. It must be started again on the same home. */
export class SplitReachedError extends Error {
  override readonly name = "SplitReachedError";
  readonly code = "SPLIT_REACHED";
  constructor() {
    super("the network has split, and this host continues in the group that its operator chose");
  }
}
