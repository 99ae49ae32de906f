/**
 * Order times from which a network at protocol version 1 applies six changed rules, POSIX milliseconds. Released hosts
 * have these dates, so they stay. Version 2 applies all six rules at once. Never add a date: a changed rule belongs to a
 * protocol version (`protocol-version.ts`).
 */
export const flagDays = {
  /** Planned changes that became impossible wait, instead of keeping an epoch from ending. 2027-03-01. */
  impossibleChangesWaitMs: 1_803_859_200_000,
  /** Receipts name the last refounding that their host knows of, and prove nothing across one. 2027-03-01. */
  receiptsNameRefoundingMs: 1_803_859_200_000,
  /** Numbers of forgotten clients stay used. 2027-03-01. */
  forgottenNumbersMs: 1_803_859_200_000,
  /** Three writers of a network that began with fewer, or of a split, bear a crash, too. 2027-03-01. */
  threeBearCrashMs: 1_803_859_200_000,
  /** Updates may be sealed until a later time, as at once in networks whose genesis says so. 2027-03-01. */
  embargoesMs: 1_803_859_200_000,
  /** Writers may hold keys together, as at once in networks whose genesis says so. 2027-03-01. */
  jointKeysMs: 1_803_859_200_000,
} as const;
