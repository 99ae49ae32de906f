/**
 * What a host finds out about its own health and that of its network. Start with `writer-probe.ts`.
 * `node/symptoms.ts` turns the results into the symptoms of `app/shared/health`.
 */

export { backupSymptoms } from "./backup-age.ts";
export { CachedTask } from "./cached-task.ts";
export type { DiskUse } from "./disk-trend.ts";
export { DiskTrend, fullestVolume } from "./disk-trend.ts";
export { FindingLog } from "./finding-log.ts";
export { descriptorSymptoms, inodeSupply } from "./machine-limits.ts";
export { storeAccessError } from "./store-access.ts";
export { StoreParts } from "./store-parts.ts";
export { WriterProbe } from "./writer-probe.ts";
