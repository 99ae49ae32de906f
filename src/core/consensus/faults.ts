import { assert, limits } from "../base/index.ts";

/** The faults that a committee of n writers tolerates: f Byzantine, c crash-only, and k slack (`dag.md` §1). */
export interface FaultBudget {
  readonly n: number;
  readonly f: number;
  readonly c: number;
  readonly k: number;
}

/** Largest f with n ≥ 3f+1. */
export function faultsTolerated(n: number): number {
  assert(
    Number.isInteger(n) && n >= 1 && n <= limits.committeeWritersMax,
    "a committee has 1…64 writers",
  );
  return Math.floor((n - 1) / 3);
}

/**
 * Size of a quorum, n − f − c: any two share a correct writer, and one remains while f are Byzantine and c are down.
 */
export function quorumOf({ n, f, c }: FaultBudget): number {
  return n - f - c;
}
