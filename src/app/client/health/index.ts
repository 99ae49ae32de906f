/**
 * Finds out what is wrong with a network, and what cures it: its writers, pending updates, keys, embargoes and signing
 * rules. Start with `observe-hosts.ts`; `waiting.ts` explains one pending update.
 */

export { compareCausally, fetchOutcome, fetchTimeline, isDone } from "./causality.ts";
export { checkpointFindings } from "./checkpoint-findings.ts";
export { fetchListedMirrors } from "./listed-mirrors.ts";
export { describeRefusedRelease } from "./lost-releases.ts";
export type { ObservedHosts } from "./observe-hosts.ts";
export { observeHosts } from "./observe-hosts.ts";
export { overrides, ruleFault } from "./rule-faults.ts";
export { findObstacle, matchesNothing } from "./rule-survey.ts";
export type { SecretFinding } from "./secret-findings.ts";
export {
  embargoFindings,
  embargoRemedy,
  embargoText,
  isStillEncrypted,
  keyFindings,
  keyRemedy,
  lostInSplit,
  secretFindings,
} from "./secret-findings.ts";
export type { ReportSources } from "./secret-reports.ts";
export { confirmedRow, fetchEmbargoReports, fetchKeyReports } from "./secret-reports.ts";
export { coded, probed, stateFindings, unreported } from "./state-findings.ts";
export { embargoProblems } from "./stuck-releases.ts";
export { certifiedRules, unusableKeys } from "./unusable-keys.ts";
export type { Explanation, Reason } from "./waiting.ts";
export { explainUpdate, fetchStableReports } from "./waiting.ts";
