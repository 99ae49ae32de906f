/**
 * Byzantine quorum systems (Malkhi and Reiter): which sets of members suffice, and their load and availability.
 *
 * Read `system.ts` first: it defines `QuorumSystem` and the threshold system. `grid.ts` has the grid and the M-Grid.
 * `probe.ts` chooses the members to contact until a quorum has responded.
 */

export { gridSystem, mGridSystem, quorumSystemExists } from "./grid.ts";
export { Probe } from "./probe.ts";
export {
  type Members,
  type QuorumKind,
  type QuorumSystem,
  thresholdSystem,
} from "./system.ts";
