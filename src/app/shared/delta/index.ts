/**
 * Finds what a new file shares with an older one, so that only the difference is sent. Start with `overlap.ts`.
 *
 * `find-copies.ts` finds moved ranges, and `renamed-bases.ts` the older version of a file with a new name.
 */

export { fetchCuts, findCopies, totalLength } from "./find-copies.ts";
export { claimedOverlap, findOverlap, mayShareMore, type ReadLocal } from "./overlap.ts";
export { findingRenamedBases, findRenamedBases, renamedBases } from "./renamed-bases.ts";
