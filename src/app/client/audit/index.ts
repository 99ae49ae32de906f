/**
 * Samples a mirror's files, and collects the writers' durability reports. Start with `audit.ts`.
 */

export { getAsUser, type UserResponse } from "./as-user.ts";
export { type AuditReport, auditMirror } from "./audit.ts";
export { type FileAvailability, sampleAvailability } from "./availability.ts";
export { type DurabilityReport, fetchDurabilityReport } from "./durability.ts";
export { sampleFiles } from "./sample-files.ts";
export { requestSigned } from "./served-receipt.ts";
