import type { Author } from "../base/index.ts";
import type { Pacing } from "../consensus/index.ts";

/** A round takes four message delays, and each may take as long as the wait for a leader. */
const delaysPerRound = 4;
/** Most doublings of the timeout: in total, and of those that outlast a height. */
const doublingsMax = { total: 12, kept: 5 };

/** The timeout of a round before any doubling, milliseconds. */
export const baseTimeoutMs = ({ leaderTimeoutMs }: Pacing): number =>
  delaysPerRound * leaderTimeoutMs;

/**
 * The timeout of a round. It doubles once f+1 different leaders have failed, and halves once f+1 have been quick, at
 * whatever heights. One of them is honest. So faulty leaders can neither lengthen the timeout, nor keep it too short for
 * honest ones.
 */
export class RoundTimer {
  readonly #f: number;
  readonly #pacing: Pacing;
  /** Bound: f+1 leaders, whose last round has failed. */
  readonly #failed = new Set<Author>();
  /** Bound: f+1 leaders, whose round took less than a quarter of the timeout. */
  readonly #quick = new Set<Author>();
  #doublings = 0;
  #startMs: number | undefined;

  constructor(f: number, pacing: Pacing) {
    this.#f = f;
    this.#pacing = pacing;
  }

  timeoutMs(round: number): number {
    // A writer that has restarted, or skipped rounds, has not counted their failures.
    const doublings = Math.max(this.#doublings, Math.floor(round / (this.#f + 1)));
    const factor = 2 ** Math.min(doublingsMax.total, doublings);
    return baseTimeoutMs(this.#pacing) * factor + this.#pacing.minRoundMs;
  }

  get isRunning(): boolean {
    return this.#startMs !== undefined;
  }

  /** Starts the timer of the current round, unless it is running. */
  start(nowMs: number): void {
    this.#startMs ??= nowMs;
  }

  /** When the round ends; infinite before {@link start}. A hopeless one gets only the time for a link to return. */
  endMs(round: number, { isHopeless }: { readonly isHopeless: boolean }): number {
    const timeoutMs = isHopeless ? this.#pacing.leaderTimeoutMs : this.timeoutMs(round);
    return (this.#startMs ?? Number.POSITIVE_INFINITY) + timeoutMs;
  }

  onFailed(leader: Author): void {
    this.#startMs = undefined;
    if (this.#failed.add(leader).size > this.#f) this.#adjust(1);
  }

  /** `leader` led the deciding round. It is undefined if this writer was in another round, and so has not timed it. */
  onDecided(leader: Author | undefined, nowMs: number): void {
    const tookMs = nowMs - (this.#startMs ?? Number.NEGATIVE_INFINITY);
    this.#startMs = undefined;
    if (leader === undefined) return;
    this.#failed.delete(leader);
    if (tookMs < this.timeoutMs(0) / 4 && this.#quick.add(leader).size > this.#f) this.#adjust(-1);
  }

  #adjust(doublings: 1 | -1): void {
    this.#doublings = Math.min(doublingsMax.kept, Math.max(0, this.#doublings + doublings));
    this.#quick.clear();
    if (doublings > 0) this.#failed.clear();
  }
}
