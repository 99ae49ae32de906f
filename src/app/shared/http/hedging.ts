// The one rule for every request to one of several parties (`docs/spec/slow-parties.md`). `fail-over.ts` applies it.

/** A later attempt replaces an earlier one only if it is this many times as fast. */
const margin = 1.25;
/** A party counts as slow if another one is this many times as fast. */
export const slowFactor = 2;
/** Waiting time between two trials of another party, and the pause that ends an operation; milliseconds. */
const trialInterval = { minMs: 8000, maxMs: 64_000, idleMs: 10_000 };

/** What the last parties get beyond twice the time of the others, milliseconds. */
const stragglerGraceMs = 8000;

/**
 * Returns how much longer to wait for the `pending` parties of a request that has run for `elapsedMs`, when no other
 * party is left to try; `undefined` unless most parties are through.
 */
export function stragglerMs(ended: number, pending: number, elapsedMs: number): number | undefined {
  return pending > 0 && ended > pending ? elapsedMs + stragglerGraceMs : undefined;
}

/** What the rule knows of an attempt. */
export interface Runner {
  /** A probe only measures its party, and discards what it receives. */
  readonly isProbe: boolean;
  /** A reserve is spared, so it replaces only a slow party. */
  readonly isReserve: boolean;
  readonly isStalled: boolean;
  readonly hasDelivered: boolean;
  /** Whether `finishMs` is reliable. */
  readonly isMeasured: boolean;
  /** The projected time until it ends. */
  readonly finishMs: number;
}

/** What to do next. The indices are those of the runners. */
export type Decision =
  | { readonly type: "wait" }
  /** Try a further party beside the others. */
  | { readonly type: "start" }
  /** Stop a later attempt, which is no faster than the `leader`. */
  | { readonly type: "keep"; readonly leader: number; readonly loser: number }
  /** Continue with a later attempt. */
  | {
      readonly type: "switch";
      readonly leader: number;
      readonly loser: number;
      readonly isSlow: boolean;
    };

/**
 * Decides about the running attempts of a request, oldest first. A stalled attempt takes no bandwidth and may still
 * finish first, so only one that competes for the link is stopped.
 */
export function decide(runners: readonly Runner[], isTrialDue: boolean): Decision {
  const [first, second] = runners.filter(({ isStalled }) => !isStalled);
  if (first === undefined) return { type: "start" };
  const earlier = runners.indexOf(first);
  if (first.isProbe)
    return first.hasDelivered
      ? { type: "switch", leader: earlier, loser: 0, isSlow: true }
      : { type: "wait" };
  if (second === undefined) return { type: isTrialDue ? "start" : "wait" };
  if (!second.isMeasured) return { type: "wait" };
  const later = runners.indexOf(second);
  const isSlow = slowFactor * second.finishMs < first.finishMs;
  return isSlow || (!second.isReserve && margin * second.finishMs < first.finishMs)
    ? { type: "switch", leader: later, loser: earlier, isSlow }
    : { type: "keep", leader: earlier, loser: later };
}

/**
 * Decides when the party in use is compared with another. All requests of an operation share one, so a party gains
 * nothing by delaying each of them a little. The interval is the time waited before the last comparison: a party that
 * slows down after one at most doubles the time, and a long transfer pays for few trials.
 */
export class TrialSchedule {
  readonly #now: () => number;
  #waitedMs = 0;
  #comparedAtMs: number | undefined;
  #lastMs = Number.NEGATIVE_INFINITY;

  constructor(now: () => number = () => performance.now()) {
    this.#now = now;
  }

  /** Counts waiting time that has just ended. Concurrent requests count once. */
  addWait(ms: number): void {
    const nowMs = this.#now();
    if (nowMs - ms - this.#lastMs > trialInterval.idleMs) this.#reset();
    this.#waitedMs += Math.min(ms, nowMs - this.#lastMs);
    this.#lastMs = nowMs;
  }

  get hasCompared(): boolean {
    return this.#comparedAtMs !== undefined;
  }

  get isDue(): boolean {
    const before = this.#comparedAtMs ?? 0;
    const { minMs, maxMs } = trialInterval;
    return this.#waitedMs - before >= Math.min(maxMs, Math.max(minMs, before));
  }

  /** Records a comparison. After a switch, the new party has earned no long interval. */
  onCompared(hasSwitched: boolean): void {
    if (hasSwitched) this.#waitedMs = 0;
    this.#comparedAtMs = this.#waitedMs;
  }

  #reset(): void {
    this.#waitedMs = 0;
    this.#comparedAtMs = undefined;
  }
}
