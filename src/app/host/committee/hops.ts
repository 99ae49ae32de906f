import { CodedError, type Fault, limits } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import type { VerifiedHop } from "../../client/verify/index.ts";
import { hasLaterCommit, isRefoundingRefused, storeHop } from "../store/index.ts";
import type { Heads } from "../sync/index.ts";
import type { Log } from "../telemetry/index.ts";

/** Returns why this host must not follow a refounding that enough administrators signed, if there is a reason. */
export function refoundingFault(next: Network, state: StateStore): Fault | undefined {
  const { parent, startMs } = next;
  if (parent?.at.refounded === undefined) return undefined;
  if (startMs > Date.now() + limits.clockAheadMs)
    return {
      code: "BAD_CHANGE",
      detail:
        "the document is dated in the future, which would end embargoes early; set the clock, remove the file and the data of any host that accepted it, and refound again with an empty --state directory",
    };
  if (hasLaterCommit(state, parent))
    return {
      code: "WRONG_PROOF",
      detail:
        "the document does not name the last commit under its checkpoint; remove the file, and refound again from this host",
    };
  return undefined;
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
    // Only the last hop is checked: the signers of a later one have accepted this one.
    const fault = to === hops.at(-1)?.to ? refoundingFault(to, store.state) : undefined;
    if (fault !== undefined) {
      log.warn({ epoch: to.epoch }, `not following a refounding: ${fault.detail}`);
      return hasStored;
    }
    storeHop(store.state, from, wire);
    hasStored = true;
  }
  return hasStored;
}

/** This host continues in a group that split off. It must be restarted with the same home directory. */
export class SplitReachedError extends CodedError {
  override readonly name = "SplitReachedError";
  declare readonly code: "SPLIT_REACHED";
  constructor() {
    super(
      "SPLIT_REACHED",
      "the network has split, and this host continues in the group that its operator chose",
    );
  }
}
