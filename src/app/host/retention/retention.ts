import { encode, fields, list, natural, read, type Shape } from "../../../core/codec/index.ts";
import { oldestNeededMs } from "../../client/waiting-period/index.ts";
import { parsePin } from "../../shared/api/index.ts";
import type { Config } from "../config/index.ts";

/** The heights that a host retains. */
export interface RetainedHeights {
  /** All heights from this one on are retained. */
  readonly from: number;
  /** Individual heights before `from` that are retained too. */
  readonly more: ReadonlySet<number>;
}

export const retainAll: RetainedHeights = { from: 1, more: new Set() };

/** Whether the content of a height is retained. */
export function isHeightRetained({ from, more }: RetainedHeights, height: number): boolean {
  return height >= from || more.has(height);
}

/** Yields the retained heights from `newest` down. */
export function* heightsNewestFirst(
  { from, more }: RetainedHeights,
  newest: number,
): Generator<number> {
  for (let height = newest; height >= from; height--) yield height;
  yield* [...more].sort((a, b) => b - a);
}

/** The published heights and their times, to which the retention settings are applied. */
export interface HeightTimeline {
  readonly newest: number;
  readonly nowMs: number;
  /** The order time of `newest`. Default: `nowMs`. */
  readonly newestMs?: number;
  /** Returns the newest height at or before a time, or 0. */
  at(tsMs: number): number;
}

const unitMs = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 } as const;
const dayMs = 86_400_000;

/**
 * Returns the first height from which all heights are retained. If the setting is a duration, that is the height which
 * was the newest that long ago.
 */
export function firstRetainedHeight(
  { heights, waiting_period: period }: Config["retain"],
  { newest, nowMs, newestMs = nowMs, at }: HeightTimeline,
): number {
  const [, count = "", unit] = /^(\d+)([smhd])?$/.exec(heights) ?? [];
  if (count === "") return 1;
  const from =
    unit === undefined
      ? newest - Number(count) + 1
      : at(nowMs - Number(count) * unitMs[unit as keyof typeof unitMs]);
  const pin = parsePin(`-${period ?? ""}`);
  // A view stops while the host is cut off from the writers, so the clock must not decide.
  const delayedFrom = pin?.kind === "delay" ? at(oldestNeededMs(pin.periodMs, newestMs)) : newest;
  return Math.max(1, Math.min(from, delayedFrom, newest));
}

/** Returns the retained heights: all recent ones, the last one of each recent day and month, and those with a name. */
export function selectRetainedHeights(
  retain: Config["retain"],
  heights: HeightTimeline & { readonly fromMin?: number },
  named: Iterable<number>,
): RetainedHeights {
  const from = Math.max(firstRetainedHeight(retain, heights), heights.fromMin ?? 1);
  const more = new Set<number>();
  const add = (height: number): void => {
    if (height >= 1 && height < from) more.add(height);
  };
  for (const height of named) add(height);
  // `nowMs` may lag behind the newest height. The days and months in between count too.
  const lastMs = Math.max(heights.nowMs, heights.newestMs ?? 0);
  const today = Math.floor(heights.nowMs / dayMs) * dayMs;
  if (retain.daily > 0)
    for (let ms = today - (retain.daily - 1) * dayMs; ms <= lastMs; ms += dayMs)
      add(heights.at(ms - 1));
  const now = new Date(heights.nowMs);
  const monthMs = (offset: number): number =>
    Date.UTC(now.getUTCFullYear(), now.getUTCMonth() + offset);
  if (retain.monthly > 0)
    for (let offset = 1 - retain.monthly; monthMs(offset) <= lastMs; offset++)
      add(heights.at(monthMs(offset) - 1));
  return { from, more };
}

export function encodeRetained({ from, more }: RetainedHeights): Uint8Array {
  return encode([from, [...more].sort((a, b) => a - b)]);
}

const retainedShape: Shape<RetainedHeights> = (value, what) => {
  const [from, more] = fields(2)(value, what);
  return {
    from: natural()(from, `${what}.from`),
    more: new Set(list(natural(), 1_000_000)(more, `${what}.more`)),
  };
};

/** Decodes what {@link encodeRetained} wrote. Without a valid value, all heights are retained. */
export function decodeRetained(stored: Uint8Array | undefined): RetainedHeights {
  const decoded = stored === undefined ? undefined : read(stored, retainedShape, "kept heights");
  return decoded?.ok === true ? decoded.value : retainAll;
}
