import { limits } from "../../../core/base/index.ts";
import { isIndexPath } from "../copy/index.ts";

/** An empty file `expedited/TREE/HEIGHT` ends the wait of a tree up to that height. Every host has all directories. */
export const expeditedTree = "expedited";

/** A view advances in this many steps per period, and at least once an hour. */
const stepsPerPeriod = 168;
const stepMsMax = 3_600_000;
/** How long, and for how many states, a view still serves a file that it has dropped. */
const graceMs = 86_400_000;
const earlierStatesMax = 24;
/** Writers renew their lease every minute. */
const unconfirmedMsMax = 120_000;

/** The past of a network, up to its newest known state. Times are POSIX milliseconds. */
export interface History {
  readonly newest: { readonly height: number; readonly tsMs: number; readonly leaseS: number };
  /** Returns the last height at or before a time, or 0. */
  heightAt(tsMs: number): Promise<number> | number;
  timeOf(height: number): Promise<number> | number;
  /** Returns the names in `expedited/TREE` of the newest state. */
  expedited(tree: string): Promise<readonly string[]> | readonly string[];
}

/** Returns the earliest time whose state a view may still serve at `nowMs`. */
export function oldestNeededMs(periodMs: number, nowMs: number): number {
  return nowMs - periodMs - graceMs - 2 * stepMsMax;
}

/** The heights that one waiting period selects at one moment. */
export class DelayedView {
  readonly #history: History;
  readonly #stepMs: number;
  readonly #cutoffMs: number;

  constructor(history: History, periodMs: number, nowMs = Date.now()) {
    this.#history = history;
    this.#stepMs = Math.min(stepMsMax, Math.ceil(periodMs / stepsPerPeriod));
    // Order time stands still in an idle network, but the lease does not. It bounds a clock that is ahead, and stops
    // the view of a mirror that no longer receives takedowns.
    const confirmedMs = Math.max(history.newest.tsMs, history.newest.leaseS * 1000);
    // The writers' clocks may be ahead too, and must not end a period either.
    const latestMs = Math.min(confirmedMs + unconfirmedMsMax, nowMs + limits.clockAheadMs);
    const boundedMs = Math.min(Math.max(nowMs, confirmedMs), latestMs);
    this.#cutoffMs = this.#startOfStep(boundedMs - periodMs);
  }

  /** Returns the height of a tree, or of the list of trees for `""`. It is 0 if the network is younger than the period. */
  async heightOf(tree: string): Promise<number> {
    return Math.max(await this.#history.heightAt(this.#cutoffMs), ...(await this.#expedited(tree)));
  }

  /**
   * Returns the heights, newest first, at which to look for a file that the view lacks: a client may have read its
   * index before the view advanced. An index itself comes only from the current height.
   */
  async earlierHeights(tree: string, path: string): Promise<readonly number[]> {
    if (isIndexPath(path)) return [];
    let height = await this.#history.heightAt(this.#cutoffMs);
    const shown = [height];
    while (height > 0 && shown.length <= earlierStatesMax) {
      const beforeMs = this.#startOfStep((await this.#history.timeOf(height)) - 1);
      if (beforeMs < this.#cutoffMs - graceMs) break;
      height = await this.#history.heightAt(beforeMs);
      shown.push(height);
    }
    const expedited = (await this.#expedited(tree)).filter((other) => other > height);
    return [...new Set([...shown, ...expedited])].filter(Boolean).sort(descending).slice(1);
  }

  async #expedited(tree: string): Promise<readonly number[]> {
    const names = tree === "" ? [] : await this.#history.expedited(tree);
    return names
      .filter((name) => /^\d{1,15}$/.test(name))
      .map(Number)
      .filter((height) => height <= this.#history.newest.height)
      .sort(descending)
      .slice(0, earlierStatesMax);
  }

  #startOfStep(tsMs: number): number {
    return Math.max(0, Math.floor(tsMs / this.#stepMs) * this.#stepMs);
  }
}

const descending = (a: number, b: number): number => b - a;
