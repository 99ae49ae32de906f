export { AuditReports } from "./audit-reports.ts";
export { Auditor } from "./auditor.ts";
export { Challenger } from "./challenger.ts";
export { EvidenceDesk } from "./evidence-desk.ts";
export { accountabilityRoutes } from "./evidence-routes.ts";
export { ExposureScan } from "./exposure-scan.ts";
export { MirrorList } from "./mirror-list.ts";
export { countConvictions, Offences } from "./offences.ts";
export { PossessionDesk } from "./possession-desk.ts";
