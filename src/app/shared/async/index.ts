/**
 * Scheduling and concurrency limits for hosts and clients.
 *
 * - Concurrency: `Limiter` (read it first), `FairLimiter`, `LeastServedLimiter`, `FairQueue`, `forEachConcurrent`.
 * - `readAhead` keeps a download running while its consumer works.
 * - Sharing the event loop: `runInSlices`, `yieldIfDue`, `YieldingQueue`, and `FairScheduler` among HTTP clients.
 * - Budgets for each client or publisher: `Quota`, `RecentActions`.
 * - `Notifier` wakes long polls. `Supervisor` starts services in order, and stops them in reverse.
 */

export { FairLimiter } from "./fair-limiter.ts";
export { FairQueue, fetchingBytesMax } from "./fair-queue.ts";
export { FairScheduler } from "./fair-scheduler.ts";
export { forEachConcurrent } from "./for-each-concurrent.ts";
export { LeastServedLimiter } from "./least-served-limiter.ts";
export { BusyError, Limiter } from "./limiter.ts";
export type { Wait } from "./notifier.ts";
export { Notifier } from "./notifier.ts";
export { Quota } from "./quota.ts";
export { type ReadAheadQueue, readAhead } from "./read-ahead.ts";
export { RecentActions } from "./recent-actions.ts";
export { runInSlices } from "./run-in-slices.ts";
export { every, type Service, Supervisor } from "./supervisor.ts";
export { yieldIfDue } from "./yield-if-due.ts";
export { YieldingQueue } from "./yielding-queue.ts";
