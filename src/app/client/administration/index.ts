/**
 * What administrators do: propose and sign changes, learn their outcome although f servers lie, and manage threshold
 * keys. Every operation takes `Sources`. Start with `submit-change.ts`; for keys, with `key-creation.ts`.
 */

export {
  fetchEpochReport,
  fetchEpochReports,
  fetchSelectable,
  requestEpochReport,
} from "./epoch-reports.ts";
export {
  awaitKey,
  checkImportable,
  checkKeyName,
  type DecidedRequest,
  generationChange,
  importChange,
  refuseKnownName,
} from "./key-creation.ts";
export { patternJson, patternText, type SigningTerms } from "./key-rules.ts";
export type { KeyRequest } from "./new-key.ts";
export { newestReport } from "./newest-report.ts";
export { fetchPolicy } from "./policy-report.ts";
export { fetchProposals, newRecord, refuseDecided, signProposal } from "./proposals.ts";
export { fetchKeyId, fetchSelfSignature } from "./public-keys.ts";
export { addRules, buildRules, removeRules } from "./rule-changes.ts";
export type { Sources } from "./sources.ts";
export { foundingHeight, provenSplit, type Split } from "./splits.ts";
export { awaitNextEpoch, beginsEpoch, submitChange } from "./submit-change.ts";
export { fetchKeyByName, fetchKeyRows, fetchPolicyKeys } from "./threshold-keys.ts";
