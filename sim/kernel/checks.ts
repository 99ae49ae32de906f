// The names under which a seed can fail. `docs/internals/invariants.md` describes each, and `test/sim/faults` must
// plant a fault for each in every kind of world that has it.

const sharedChecks = [
  "I1",
  "I2",
  "I4",
  "I5",
  "I6",
  "I8",
  "I9",
  "I10",
  "I15",
  "I19",
  "I21",
  "I23",
  "I24",
  "U-retained",
  "U-released",
  "U-heap",
  "U-checks",
  "U-sent",
  "U-requests",
  "U-repeats",
] as const;

/** The checks of a world with one committee. */
export const committeeChecks = [
  ...sharedChecks,
  "I3",
  "I7",
  "I12",
  "I13",
  "I16",
  "I17",
  "I22",
  "I26",
  "L",
  "W",
] as const;

/** The checks of a world with epochs. */
export const epochChecks = [
  ...sharedChecks,
  "E-successor",
  "E-old-keys",
  "E-contest",
  "E-return",
  "E-traffic",
] as const;

/** The checks of a world of registers. */
export const registerChecks = ["I13", "I21", "I24", "R"] as const;

export type RegisterCheck = (typeof registerChecks)[number];
export type SharedCheck = (typeof sharedChecks)[number];
export type CommitteeCheck = (typeof committeeChecks)[number];
export type EpochCheck = (typeof epochChecks)[number];

/** Fails the seed. */
export type Fail<Check = SharedCheck> = (check: Check, detail: string) => void;

/** Describes the error with which a host stopped. */
export function describeError(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}
