/**
 * Failure detection. An opinion is one writer's view of another: ok, suspected or dead.
 *
 * Start with `PeerMonitor` in `peer-monitor.ts`, which runs one `FailureDetector` (`detector.ts`) for each other writer.
 * `opinion.ts` signs and verifies opinions, and `matrix.ts` holds the ordered ones. `division.ts` derives the two sides
 * of a split from them. Opinions only decide for whom consensus waits; safety never depends on them.
 */

export type { Observation } from "./detector.ts";
export { divide } from "./division.ts";
export {
  matrixKey,
  matrixOf,
  type OpinionMatrix,
  opinionIn,
  withStatement,
} from "./matrix.ts";
export {
  type Opinion,
  opinions,
  type Reason,
  readStatement,
  reasonText,
  type SignedStatement,
  type Statement,
  signStatement,
  statementShape,
  statementValue,
} from "./opinion.ts";
export { type DetectorChoice, defaultDetector, PeerMonitor } from "./peer-monitor.ts";
