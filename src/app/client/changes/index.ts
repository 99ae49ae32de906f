/**
 * Finds what an update must change: from a directory, a list of paths, a file, or an edit of a tree. Start with
 * `local-changes.ts`; `compared.ts` has what the comparisons share.
 */

export type {
  Compare,
  Compared,
  CompareOptions,
  LocalFlags,
  PublisherSession,
  Remote,
  Sink,
  Warn,
} from "./compared.ts";
export { compareDirectory } from "./directory-changes.ts";
export { refuseUngranted, refuseUngrantedKey, warnOfUnusableKey } from "./early-refusal.ts";
export { compareCopy, compareRemoval, fetchHeadAt } from "./edit-changes.ts";
export { compareFile } from "./file-changes.ts";
export type { Comparison, ImportHooks } from "./import-hooks.ts";
export { collectChanges, type LocalChanges } from "./local-changes.ts";
export { Omissions } from "./omissions.ts";
export { type ChangeKind, collectPlan, planStream, type StreamedPlan } from "./publish-plan.ts";
export { refuseTakenDownRelease } from "./taken-down-changes.ts";
export type { TreeAddress } from "./tree-address.ts";
export { parseAddress, parseSource } from "./tree-address.ts";
