import { BoundedMap } from "../../../core/base/index.ts";
import {
  isTooSlow,
  type MinimumRate,
  minBytesPerMs,
  PeerBackoff,
  ServerError,
  type SsrfGuard,
  slowLink,
} from "../http/index.ts";
import { Meter } from "./meter.ts";
import { avoidedRank, type Fault, type RankingPolicy } from "./policies.ts";

/** How a request to a source ended. */
export type Outcome = "ok" | Fault;

/** How long to wait for a source. */
export interface TransferLimits {
  /** Idle timeout, milliseconds. */
  readonly timeoutMs: number;
  readonly minimumRate: MinimumRate;
  /** Milliseconds after which a bulk response is cut off. Only a source that may be very slow has this limit. */
  readonly deadlineMs?: number;
  /** Receives the measurements of the transfer. */
  readonly meter?: Meter | undefined;
  /** Aborts the transfer. */
  readonly signal?: AbortSignal;
  readonly ssrfGuard?: SsrfGuard | undefined;
}

/** The circumstances of a request. */
export interface Attempt {
  /** True if no other source is likely to be faster. */
  readonly isRetry?: boolean;
  /** True for small files, of which a slow link still completes some in every response. */
  readonly isSmall?: boolean;
  /** Replaces both times of the policy's `firstTry`, milliseconds. */
  readonly firstTryMs?: number;
}

/** Minimum rate of small files from a retried source, bytes per millisecond. */
const smallBytesPerMs = 1;
/** The number of sources whose measurements are remembered. */
const metersMax = 256;

/** Classifies the error of a request. A 4xx status is a valid response: the source does not have the content. */
export function outcomeOf(error: unknown): "missing" | "slow" | "failed" {
  if (error instanceof ServerError && error.status >= 400 && error.status < 500) return "missing";
  return isTooSlow(error) ? "slow" : "failed";
}

/** Ranks untrusted sources by their behaviour. It orders them, and never excludes one. */
export class SourceRanking {
  readonly #policy: RankingPolicy;
  readonly #now: () => number;
  /** Bound: one entry per kind of fault. */
  readonly #penalties = new Map<string, { readonly rank: number; readonly sources: PeerBackoff }>();
  /** Sources that were dropped as slow. */
  readonly #dropped: PeerBackoff;
  readonly #meters = new BoundedMap<string, Meter>(metersMax, "least-recent");
  /** The minimum rate after it was lowered, and the time until which it applies. */
  #lowered = { bytesPerMs: minBytesPerMs, untilMs: 0 };

  constructor(policy: RankingPolicy, now: () => number = () => performance.now()) {
    this.#policy = policy;
    this.#now = now;
    this.#dropped = new PeerBackoff({ firstMs: slowLink.ms, longestMs: slowLink.ms }, now);
    for (const [fault, penalty] of Object.entries(policy.penalties))
      this.#penalties.set(fault, { rank: penalty.rank, sources: new PeerBackoff(penalty, now) });
  }

  /** Sorts sources by rank. Those of equal rank keep their order. */
  order(sources: readonly string[]): readonly string[] {
    return sources.toSorted((a, b) => this.#rankOf(a) - this.#rankOf(b));
  }

  #rankOf(source: string): number {
    let highest = 0;
    for (const { rank, sources } of this.#penalties.values())
      if (rank > highest && sources.has(source)) highest = rank;
    return highest;
  }

  /** Whether a source has no penalty. */
  isHealthy(source: string): boolean {
    return this.#rankOf(source) === 0;
  }

  /** Whether a source has recently failed, been too slow, or sent invalid data. */
  isAvoided(source: string): boolean {
    return this.#rankOf(source) >= avoidedRank;
  }

  /** Records how a request ended. `attempt` is what was passed to {@link limitsFor}. */
  record(source: string, outcome: Outcome, attempt: Attempt = {}): void {
    const { isForgiving, dropsOnce } = this.#policy;
    if (outcome === "ok" && isForgiving)
      for (const { sources } of this.#penalties.values()) sources.recordSuccess(source);
    const isFirstDrop = outcome === "slow" && dropsOnce && this.isStrict(source, attempt);
    if (isFirstDrop || (outcome === "slow" && !dropsOnce)) this.#dropped.recordFailure(source);
    this.#penalties.get(isFirstDrop ? "failed" : outcome)?.sources.recordFailure(source);
  }

  /** Whether several sources were slow, so that our own link is the likely cause. */
  get isLinkSlow(): boolean {
    return this.#dropped.count >= slowLink.sources || this.#now() < this.#lowered.untilMs;
  }

  /** Whether a source is dropped as soon as it lags a little, because another one may be faster. */
  isStrict(source: string, { isRetry = false }: Attempt = {}): boolean {
    const isExempt = this.#policy.dropsOnce && this.#dropped.has(source);
    return !isRetry && !isExempt && !this.isLinkSlow;
  }

  /** The current minimum rate, bytes per millisecond. */
  get minBytesPerMs(): number {
    const { bytesPerMs, untilMs } = this.#lowered;
    return this.#now() < untilMs ? bytesPerMs : (this.#policy.minRates[0] ?? minBytesPerMs);
  }

  /**
   * Lowers the minimum rate for ten minutes, after every source has missed `missedBytesPerMs`: a slow transfer is
   * better than none. Returns false if the policy has no lower rate.
   */
  lowerMinimumRate(missedBytesPerMs: number): boolean {
    const bytesPerMs = this.#policy.minRates.find((rate) => rate < missedBytesPerMs);
    if (bytesPerMs === undefined) return false;
    this.#lowered = { bytesPerMs, untilMs: this.#now() + slowLink.ms };
    return true;
  }

  /** Returns the limits of a request to a source. */
  limitsFor(source: string, attempt: Attempt = {}): TransferLimits {
    const { firstTry, retryMs, smallResponseMs } = this.#policy;
    const { isRetry = false, isSmall = false, firstTryMs } = attempt;
    const meter = this.meterOf(source);
    const timeoutMs = isRetry ? retryMs : (firstTryMs ?? firstTry.timeoutMs);
    const isStrict = this.isStrict(source, attempt);
    const lagMs = isStrict ? (firstTryMs ?? firstTry.lagMs) : retryMs;
    if (isStrict || !isSmall)
      return { timeoutMs, meter, minimumRate: { bytesPerMs: this.minBytesPerMs, lagMs } };
    const minimumRate = { bytesPerMs: smallBytesPerMs, lagMs };
    return { timeoutMs, meter, minimumRate, deadlineMs: smallResponseMs };
  }

  /** Returns the measured rate and round trip of a source, and its window. */
  meterOf(source: string): Meter {
    const meter = this.#meters.get(source) ?? new Meter(this.#now);
    this.#meters.set(source, meter);
    return meter;
  }
}
