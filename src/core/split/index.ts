/**
 * Splits: if writers consider each other dead and no side has a quorum, each side may continue as a group of its own.
 *
 * Start with `split-document.ts`. A `SplitPlan` names both sides, their last common checkpoint and the signed opinions
 * that justify it. A side that all its members have signed is a `SplitGroup`. `split-network.ts` derives that group's
 * network and initial state. Writers agree on a plan in `core/replica`.
 */

export {
  conflictRelation,
  encodeGroup,
  encodePlan,
  groupIdentity,
  isJoinSigned,
  planId,
  readGroup,
  readPlan,
  type SideIndex,
  type SplitGroup,
  type SplitParent,
  type SplitPlan,
  sideOf,
  signJoin,
  splitBody,
} from "./split-document.ts";
export {
  describeGroup,
  type GroupRow,
  groupsOf,
  networkAfterSplit,
  stateAfterSplit,
} from "./split-network.ts";
