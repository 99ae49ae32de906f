/**
 * Order times from which a network at protocol version 1 applies six changed rules, POSIX milliseconds. Released hosts
 * have these dates, so they stay. Version 2 applies all six rules at once. Never add a date: a changed rule belongs to a
 * protocol version (`protocol-version.ts`).
 */
export const flagDays = {
  /** Planned changes that became impossible are deferred, instead of blocking the end of an epoch. 2027-03-01. */
  impossibleChangesWaitMs: 1_803_859_200_000,
  /** Receipts name the last refounding that their host knows of, and prove nothing across one. 2027-03-01. */
  receiptsNameRefoundingMs: 1_803_859_200_000,
  /** The sequence numbers of evicted clients cannot be used again. 2027-03-01. */
  forgottenNumbersMs: 1_803_859_200_000,
  /** A committee of three tolerates one crash also if the network began with fewer writers, or split. 2027-03-01. */
  threeBearCrashMs: 1_803_859_200_000,
  /** Updates may be embargoed. A genesis can enable this from the start. 2027-03-01. */
  embargoesMs: 1_803_859_200_000,
  /** Writers may hold threshold keys. A genesis can enable this from the start. 2027-03-01. */
  jointKeysMs: 1_803_859_200_000,
} as const;
