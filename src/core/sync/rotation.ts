import type { Prng } from "../base/index.ts";

/**
 * The turns of one class of sources. A source that appears goes to the back, so no number of new ones can keep an older
 * one from its turn.
 */
export class Rotation {
  readonly #random: Prng;
  /** Bound: the current sources of this class. */
  #queue: string[] = [];
  /** Visits that start without a pause. */
  #credit = 0;
  /** When the pause began; `undefined` while the newest visit is open. */
  #pausedAtMs: number | undefined = Number.NEGATIVE_INFINITY;
  #newest: string | undefined;
  /** Varies the pause, so that hosts do not visit in step. */
  #jitter = 1;

  constructor(random: Prng) {
    this.#random = random;
  }

  /** Whether the next visit follows progress, a hint or an unfinished visit, and not merely a pause. */
  get isUrgent(): boolean {
    return this.#credit > 0 || this.#pausedAtMs === undefined;
  }

  /** When the next visit may start. */
  dueMs(pauseMs: number): number {
    if (this.#credit > 0 || this.#pausedAtMs === undefined) return Number.NEGATIVE_INFINITY;
    return this.#pausedAtMs + pauseMs * this.#jitter;
  }

  /** Lets the next `visits` start without a pause. */
  hurry(visits: number): void {
    this.#credit = Math.max(this.#credit, visits);
  }

  /** Begins a pause. */
  pause(nowMs: number): void {
    this.#credit = 0;
    this.#newest = undefined;
    this.#pausedAtMs = nowMs;
    this.#jitter = 1 - this.#random.below(250) / 1000;
  }

  /** Returns the available source that has waited longest, and counts its visit as open. */
  take(sources: readonly string[], isAvailable: (source: string) => boolean): string | undefined {
    const known = this.#queue.filter((source) => sources.includes(source));
    const added = sources.filter((source) => !known.includes(source));
    this.#queue = [...known, ...this.#random.shuffled(added)];
    const source = this.#queue.find(isAvailable);
    if (source === undefined) return undefined;
    this.#queue = [...this.#queue.filter((other) => other !== source), source];
    this.#credit = Math.max(0, Math.min(this.#credit, sources.length) - 1);
    this.#newest = source;
    this.#pausedAtMs = undefined;
    return source;
  }

  onVisitEnded(source: string, nowMs: number): void {
    if (source !== this.#newest) return;
    const credit = this.#credit;
    this.pause(nowMs);
    this.#credit = credit;
  }
}
