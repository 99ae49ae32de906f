import { type Author, assert } from "../base/index.ts";

/** An interval within the range of the honest clocks, whatever f Byzantine writers claim; milliseconds. */
export interface TimeRange {
  readonly low: number;
  readonly high: number;
}

/**
 * Estimates the time from the clocks of all reachable writers, ignoring the f lowest and the f highest. No single clock
 * needs to be right, and no message is sent for the time alone.
 */
export class NetworkTime {
  readonly #f: number;
  /**
   * How far each writer's clock was ahead of this host's in its last message, milliseconds. Bound: one per writer; a
   * lost link removes it.
   */
  readonly #offsets = new Map<Author, number>();

  constructor(f: number) {
    assert(f >= 0, "f is not negative");
    this.#f = f;
  }

  observe(author: Author, peerMs: number, nowMs: number): void {
    this.#offsets.set(author, peerMs - nowMs);
  }

  forget(author: Author): void {
    this.#offsets.delete(author);
  }

  read(nowMs: number): TimeRange {
    const offsets = [0, ...this.#offsets.values()].sort((a, b) => a - b);
    // Among so few clocks, only the own one is known to be honest.
    const isEnough = offsets.length > 2 * this.#f;
    const [low = 0, high = 0] = isEnough ? [offsets[this.#f], offsets.at(-1 - this.#f)] : [];
    assert(low <= high, "the interval is not reversed");
    return { low: Math.max(0, nowMs + low), high: Math.max(0, nowMs + high) };
  }
}

/**
 * Whether the clocks allow the time of a batch. If the last batch is ahead of them, its time is allowed too: order time
 * never goes back, and stands still until the clocks have passed it.
 */
export function isTimely(
  { tsMs }: { readonly tsMs: number },
  last: { readonly tsMs: number },
  { time, slackMs }: { readonly time: TimeRange; readonly slackMs: number },
): boolean {
  assert(slackMs >= 0, "slack widens the interval");
  return tsMs >= time.low - slackMs && tsMs <= Math.max(last.tsMs, time.high + slackMs);
}

/** How old the time of a proposal may be on arrival, whatever the slack, milliseconds. */
const backdatingMaxMs = 120_000;

/** Whether a proposal that arrives at `time` could give its messages a time long before they existed. */
export function isBackdated({ tsMs }: { readonly tsMs: number }, time: TimeRange): boolean {
  return tsMs < time.low - backdatingMaxMs;
}

/**
 * Returns the time of the next batch. Order time advances by the time since the last accepted batch, within what the
 * clocks allow, so hosts that know different clocks agree on it. The low end may be a slow clock, which backups refuse
 * as backdated. So after failed views the time moves towards the high end, as the slack grows.
 */
export function timeAfter(
  last: { readonly tsMs: number },
  accepted: { readonly tsMs: number },
  {
    sinceMs,
    time,
    slackMs,
  }: { readonly sinceMs: number; readonly time: TimeRange; readonly slackMs: number },
): number {
  assert(time.low <= time.high, "the interval is not reversed");
  const earliest = time.low + Math.max(0, slackMs - backdatingMaxMs);
  const advanced = Math.min(Math.max(accepted.tsMs + sinceMs, earliest), time.high);
  return Math.max(last.tsMs, Math.floor(advanced));
}
