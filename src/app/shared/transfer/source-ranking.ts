import { BoundedMap } from "../../../core/base/index.ts";
import { PeerBackoff, ServerError } from "../http/index.ts";
import { Meter } from "./meter.ts";
import { avoidedRank, type Fault, type Penalty, type RankingPolicy } from "./policies.ts";

/** How a request to a source ended. */
export type Outcome = "ok" | Fault;

/** The number of sources whose measurements are remembered. */
const metersMax = 256;

/** Classifies the error of a request. A 4xx status is a valid response: the source does not have the content. */
export function outcomeOf(error: unknown): "missing" | "failed" {
  const isRefusal = error instanceof ServerError && error.status >= 400 && error.status < 500;
  return isRefusal ? "missing" : "failed";
}

/** Ranks untrusted sources by their behaviour. It orders them, and never excludes one. */
export class SourceRanking {
  readonly #now: () => number;
  /** Bound: one entry per kind of fault. */
  readonly #penalties = new Map<string, Penalty & { readonly sources: PeerBackoff }>();
  readonly #meters = new BoundedMap<string, Meter>(metersMax, "least-recent");

  constructor(policy: RankingPolicy, now: () => number = () => performance.now()) {
    this.#now = now;
    for (const [fault, penalty] of Object.entries(policy))
      this.#penalties.set(fault, { ...penalty, sources: new PeerBackoff(penalty, now) });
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

  /** Whether a source has recently failed, or sent invalid data. */
  isAvoided(source: string): boolean {
    return this.#rankOf(source) >= avoidedRank;
  }

  /** Whether another source has lately proved much faster. */
  isSlow(source: string): boolean {
    return this.#penalties.get("slow")?.sources.has(source) === true;
  }

  /** Records how a request ended. Concurrent requests that find a source slow count once. */
  record(source: string, outcome: Outcome): void {
    if (outcome === "slow" && this.isSlow(source)) return;
    for (const [fault, { sources, isForgiven }] of this.#penalties)
      if (fault === outcome) sources.recordFailure(source);
      else if (outcome === "ok" && isForgiven) sources.recordSuccess(source);
  }

  /** Returns the measured rate and round trip of a source, and its window. */
  meterOf(source: string): Meter {
    const meter = this.#meters.get(source) ?? new Meter(this.#now);
    this.#meters.set(source, meter);
    return meter;
  }
}
