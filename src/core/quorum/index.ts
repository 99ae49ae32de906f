export { gridSystem, isPossible, mGridSystem } from "./grid.ts";
export { Probe } from "./probe.ts";
export {
  type Members,
  type QuorumKind,
  type QuorumSystem,
  thresholdSystem,
} from "./system.ts";
