/**
 * Audits of mirrors, and the count of copies that follows from them.
 *
 * Start with `audit-schedule.ts`, which decides whom a writer audits and when. `draw.ts` picks a random file to request.
 * Each writer signs an `AuditReport` (`report.ts`), and `copies.ts` combines the reports although f may be false.
 * `under-replicated.ts` lets each mirror decide alone which trees with too few copies it should adopt.
 */

export { type AuditOutcome, AuditSchedule } from "./audit-schedule.ts";
export { type AuditedMirror, auditedMirrors, type Copies, countCopies } from "./copies.ts";
export { type DrawnFile, drawFile } from "./draw.ts";
export { type AuditReport, type AuditRow, readReport, signReport } from "./report.ts";
export { treesToAdopt } from "./under-replicated.ts";
