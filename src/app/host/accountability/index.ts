/**
 * Detects and reports misbehaviour of other hosts. Start with `EvidenceService`, which serves opinions and proofs.
 *
 * `Challenger` challenges a host to prove possession of content, and `PossessionService` responds to such challenges.
 * `Auditor` challenges all mirrors regularly, `AuditReports` exchanges the results, and `MirrorList` lists the mirrors with
 * their problems. `ExposureScan` finds the threshold keys and embargoes that an ordered complaint may have exposed.
 */

export { AuditReports } from "./audit-reports.ts";
export { Auditor } from "./auditor.ts";
export { Challenger } from "./challenger.ts";
export { accountabilityRoutes } from "./evidence-routes.ts";
export { EvidenceService } from "./evidence-service.ts";
export { ExposureScan } from "./exposure-scan.ts";
export { MirrorList } from "./mirror-list.ts";
export { countConvictions, Offences } from "./offences.ts";
export { PossessionService } from "./possession-service.ts";
