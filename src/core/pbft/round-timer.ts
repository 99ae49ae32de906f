import type { Author } from "../base/index.ts";
import type { Pacing } from "../consensus/index.ts";

/** A round takes four message delays, and each may take as long as the wait for a leader. */
const delaysPerRound = 4;
/** The timeout also grows during an outage, and a faulty leader can use it up afterwards. */
const doublingsMax = 5;

/** The timeout of a round before any doubling, milliseconds. */
export const baseTimeoutMs = ({ leaderTimeoutMs }: Pacing): number =>
  delaysPerRound * leaderTimeoutMs;

/**
 * The timeout of a round. It doubles once f+1 different leaders have failed, and halves once f+1 have been quick, at
 * whatever heights. One of them is honest. So faulty leaders can neither lengthen the timeout, nor keep it too short for
 * honest ones. It doubles only after this writer has spent a whole timeout in failed rounds, because faulty writers can
 * end rounds early while an honest one is away.
 */
export class RoundTimer {
  readonly #f: number;
  readonly #pacing: Pacing;
  /** Bound: the writers. Those whose last round as leader has failed. */
  readonly #failed = new Set<Author>();
  /** Bound: f+1 leaders, whose round took less than a quarter of the timeout. */
  readonly #quick = new Set<Author>();
  /** The time in failed rounds since the last doubling. */
  #failedMs = 0;
  #doublings = 0;
  #startMs: number | undefined;

  constructor(f: number, pacing: Pacing) {
    this.#f = f;
    this.#pacing = pacing;
  }

  get timeoutMs(): number {
    return baseTimeoutMs(this.#pacing) * 2 ** this.#doublings + this.#pacing.minRoundMs;
  }

  get isRunning(): boolean {
    return this.#startMs !== undefined;
  }

  /** Starts the timer of the current round, unless it is running. */
  start(nowMs: number): void {
    this.#startMs ??= nowMs;
  }

  /** When the round ends; infinite before {@link start}. A hopeless one gets only the time for a link to return. */
  endMs({ isHopeless }: { readonly isHopeless: boolean }): number {
    const timeoutMs = isHopeless ? this.#pacing.leaderTimeoutMs : this.timeoutMs;
    return (this.#startMs ?? Number.POSITIVE_INFINITY) + timeoutMs;
  }

  /** `leaders` led the round that this writer leaves, and those that it skips. */
  onFailed(leaders: readonly Author[], nowMs: number): void {
    this.#failedMs += nowMs - (this.#startMs ?? nowMs);
    this.#startMs = undefined;
    for (const leader of leaders) this.#failed.add(leader);
    if (this.#failed.size > this.#f && this.#failedMs >= this.timeoutMs) this.#adjust(1);
  }

  /** `leader` led the deciding round. It is undefined if this writer was in another round, and so has not timed it. */
  onDecided(leader: Author | undefined, nowMs: number): void {
    const tookMs = nowMs - (this.#startMs ?? Number.NEGATIVE_INFINITY);
    this.#startMs = undefined;
    if (leader === undefined) return;
    this.#failed.delete(leader);
    if (tookMs < this.timeoutMs / 4 && this.#quick.add(leader).size > this.#f) this.#adjust(-1);
  }

  #adjust(doublings: 1 | -1): void {
    this.#doublings = Math.min(doublingsMax, Math.max(0, this.#doublings + doublings));
    this.#quick.clear();
    if (doublings < 0) return;
    this.#failed.clear();
    this.#failedMs = 0;
  }
}
