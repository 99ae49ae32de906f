/** What a source did wrong. It was `late` if it was silent for a moment, and `slow` if another one proved faster. */
export type Fault = "missing" | "late" | "slow" | "failed" | "invalid";

/** The cost of a fault. It lasts `firstMs` milliseconds, and doubles with each further fault up to `longestMs`. */
export interface Penalty {
  /** Sources are tried in ascending order of rank. A source without a penalty has rank 0. */
  readonly rank: number;
  readonly firstMs: number;
  readonly longestMs: number;
  /** Whether a success ends it. */
  readonly isForgiven?: true;
}

/** The penalties of a `SourceRanking`. A fault that is not listed has none. */
export type RankingPolicy = Readonly<Partial<Record<Fault, Penalty>>>;

/** The lowest rank of a source that is avoided. */
export const avoidedRank = 2;

const fixed = (rank: number, ms: number): Penalty => ({ rank, firstMs: ms, longestMs: ms });
const slow: Penalty = { rank: 1, firstMs: 60_000, longestMs: 600_000 };

/** The policy of a client. */
export const clientPolicy: RankingPolicy = {
  missing: fixed(1, 30_000),
  late: fixed(1, 30_000),
  slow,
  failed: fixed(avoidedRank, 30_000),
  invalid: fixed(avoidedRank + 1, Number.MAX_SAFE_INTEGER),
};

/** The first delay is short, because every host is slow while many start together. */
const hostBackoff: Penalty = {
  rank: avoidedRank,
  firstMs: 1000,
  longestMs: 30_000,
  isForgiven: true,
};

/** The policy of a host that fetches the content of updates. */
export const hostPolicy: RankingPolicy = { slow, failed: hostBackoff };

/** The policy of a host in a swarm, where a source fails if it does not deliver what it offered. */
export const swarmPolicy: RankingPolicy = { slow, failed: { ...hostBackoff, firstMs: 500 } };
