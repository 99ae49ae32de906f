import { defaultTimeoutMs, minBytesPerMs, slowLink } from "../http/index.ts";

/** What a source did wrong. It was `late` if it was silent while others responded. */
export type Fault = "missing" | "late" | "slow" | "failed" | "invalid";

/** The cost of a fault. It lasts `firstMs` milliseconds, and doubles with each further fault up to `longestMs`. */
export interface Penalty {
  /** Sources are tried in ascending order of rank. A source without a penalty has rank 0. */
  readonly rank: number;
  readonly firstMs: number;
  readonly longestMs: number;
}

/** The thresholds of a `SourceRanking`. */
export interface RankingPolicy {
  /** A fault that is not listed has no penalty. */
  readonly penalties: Readonly<Partial<Record<Fault, Penalty>>>;
  /** Whether a success ends the penalties of a source. */
  readonly isForgiving: boolean;
  /** Idle timeout, and permitted lag behind the minimum rate, while another source may be faster; milliseconds. */
  readonly firstTry: { readonly timeoutMs: number; readonly lagMs: number };
  /** Both of these for a source that is retried, milliseconds. */
  readonly retryMs: number;
  /**
   * Whether a source that was dropped as slow gets the limits of a retry from then on. It may have stalled only once,
   * so that first drop has the penalty of a failure.
   */
  readonly dropsOnce: boolean;
  /** Minimum rates in descending order, bytes per millisecond. The first one applies until it is lowered. */
  readonly minRates: readonly number[];
  /** Milliseconds for which a retried source may send small files below the minimum rate in one response. */
  readonly smallResponseMs: number;
}

/** The lowest rank of a source that is avoided. */
export const avoidedRank = 2;

const fixed = (rank: number, ms: number): Penalty => ({ rank, firstMs: ms, longestMs: ms });

/** Returns the policy of a client whose idle timeout is `timeoutMs` milliseconds. */
export function clientPolicy(timeoutMs: number = defaultTimeoutMs): RankingPolicy {
  return {
    penalties: {
      missing: fixed(1, 30_000),
      late: fixed(1, 30_000),
      failed: fixed(avoidedRank, 30_000),
      slow: fixed(avoidedRank, slowLink.ms),
      invalid: fixed(avoidedRank + 1, Number.MAX_SAFE_INTEGER),
    },
    isForgiving: false,
    firstTry: { timeoutMs, lagMs: 1000 },
    retryMs: timeoutMs,
    dropsOnce: true,
    minRates: [minBytesPerMs, 16, 4, 1],
    smallResponseMs: 2 * timeoutMs + 2048,
  };
}

/** The first delay is short, because every host is slow while many start together. */
const hostBackoff: Penalty = { rank: avoidedRank, firstMs: 1000, longestMs: 30_000 };

/** The policy of a host that fetches the content of updates. */
export const hostPolicy: RankingPolicy = {
  penalties: { slow: hostBackoff, failed: hostBackoff, invalid: hostBackoff },
  isForgiving: true,
  firstTry: { timeoutMs: 700, lagMs: 700 },
  retryMs: defaultTimeoutMs,
  dropsOnce: false,
  minRates: [minBytesPerMs],
  smallResponseMs: 8 * defaultTimeoutMs,
};

/** The policy of a host in a swarm, where a source fails if it does not deliver what it offered. */
export const swarmPolicy: RankingPolicy = {
  ...hostPolicy,
  penalties: { failed: { ...hostBackoff, firstMs: 500 } },
};
