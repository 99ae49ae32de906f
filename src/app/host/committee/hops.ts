import { limits } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import type { VerifiedHop } from "../../client/trees/index.ts";
import { isRefoundingRefused, storeHop } from "../store/index.ts";
import type { Heads } from "../sync/index.ts";
import type { Log } from "../telemetry/index.ts";

/** Whether an epoch began with a refounding whose time is ahead of this host's clock. It would end embargoes early. */
export function isRefoundedInFuture({ parent, startMs }: Network): boolean {
  return parent?.at.refounded !== undefined && startMs > Date.now() + limits.clockAheadMs;
}

/**
 * Stores the hops (epoch-change proofs) that a server sent, up to the first one that this host refuses. Returns whether
 * it stored any.
 */
export function storeHops(
  hops: readonly VerifiedHop[],
  deps: {
    readonly store: { readonly state: StateStore };
    readonly heads: Heads;
    readonly log: Log;
    readonly verifier: Verifier;
  },
): boolean {
  const { store, heads, log, verifier } = deps;
  let hasStored = false;
  for (const { from, to, wire } of hops) {
    if (isRefoundingRefused(to, { state: store.state, note: heads.newest?.note, verifier })) {
      log.warn(
        { epoch: to.epoch },
        "not following the refounded network: its operator refused it, or it lacks what was certified here; to follow it, remove the data directory",
      );
      return hasStored;
    }
    // Only the last hop is checked: a later one shows that a quorum has accepted the time.
    if (to === hops.at(-1)?.to && isRefoundedInFuture(to)) {
      log.warn(
        { epoch: to.epoch },
        "not following a refounding that is dated in the future; check the clocks",
      );
      return hasStored;
    }
    storeHop(store.state, from, wire);
    hasStored = true;
  }
  return hasStored;
}

/** This host continues in a group that split off. It must be restarted with the same home directory. */
export class SplitReachedError extends Error {
  override readonly name = "SplitReachedError";
  readonly code = "SPLIT_REACHED";
  constructor() {
    super("the network has split, and this host continues in the group that its operator chose");
  }
}
