import { CodedError, type Fault, limits } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { hasLaterCommit } from "../store/index.ts";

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
