/**
 * The model of health that commands, hosts and the console share. `catalogue.ts` defines every finding; read it first.
 * `assess.ts` derives the findings about a network from the reports of its hosts. Nothing here does I/O.
 */

export type { Observations } from "./assess.ts";
export { assessHosts } from "./assess.ts";
export type {
  ConclusionCode,
  FindingCode,
  HealthFinding,
  HealthVerdict,
  Symptom,
  SymptomCode,
} from "./catalogue.ts";
export {
  bySeverity,
  conclusion,
  descriptorCure,
  findingLabel,
  healthVerdict,
  isConclusionCode,
  isSymptomCode,
  kindOfSymptom,
  lostContentCure,
  symptomFinding,
} from "./catalogue.ts";
export type { HostHealth, HostObservation, LocalHost, SelfReport } from "./host-report.ts";
export { observation, oneLine } from "./host-report.ts";
export { curesOfAddress, unreachableCure } from "./unreachable.ts";
