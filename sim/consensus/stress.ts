import type { Prng } from "../../src/core/base/index.ts";
import type { LineRates } from "../kernel/lines.ts";
import { drawLimits, type LimitOverrides } from "../kernel/small-limits.ts";

/** The conditions of a real network that a seed adds to its faults. None of them ends when the network heals. */
export interface Stress {
  readonly limits: LimitOverrides;
  /** Host → its line, if that is slow. */
  readonly lines: ReadonlyMap<string, Partial<LineRates>>;
  /** Bytes of large messages that clients send at once, through one writer. */
  readonly bulkBytes: number;
  /** For how long clients send ten messages a second from then on, milliseconds. */
  readonly busyMs: number;
  /** Hosts ignore all signs that they lag, and rely on their regular visits alone. */
  readonly ignoresHints: boolean;
  /** What the slow lines add to the time for ordering, milliseconds. */
  readonly transferMs: number;
  /** What they and lying sources add to the time for catching up, milliseconds. */
  readonly slackMs: number;
}

/** Rates of slow lines, kB/s. */
const rates = [64, 64, 128, 256, 1250];
/** A reader may need a pause of its sync loop, and a timeout, to get past a silent source. Milliseconds. */
const lyingSourceMs = 40_000;

const pick = <T>(random: Prng, items: readonly T[]): T => items[random.below(items.length)] as T;

/** Draws the stress for a world with `writers` and `readers`. `mayBeSlow` is false if adversaries send bulk data. */
export function drawStress(
  random: Prng,
  { writers, readers, mayBeSlow }: { writers: number; readers: number; mayBeSlow: boolean },
): Stress {
  // With real limits, bulk data would use up the time of a seed before it reaches a quota.
  const limits = drawLimits(random, { areAllSmall: !mayBeSlow });
  const hosts = [
    ...Array.from({ length: writers }, (_, i) => `w${i}`),
    ...Array.from({ length: readers }, (_, i) => `r${i}`),
  ];
  const slowCount = mayBeSlow ? pick(random, [0, 0, 1, 1, 2]) : 0;
  const rate = pick(random, rates);
  const directions = [{ up: rate }, { down: rate }, { up: rate, down: rate }];
  const slow = random.shuffled(hosts).slice(0, slowCount);
  const lines = new Map(slow.map((id) => [id, pick(random, directions)]));
  const bulkBytes = pick(random, [0, 100_000, 200_000, 400_000]);
  // A writer sends its payload to each other host, and then serves the batches to those that missed it.
  const transferMs = slow.length === 0 ? 0 : (4 * hosts.length * (bulkBytes + 100_000)) / rate;
  return {
    limits,
    lines,
    bulkBytes,
    busyMs: pick(random, [0, 0, 5000, 20_000]),
    ignoresHints: random.chance(0.25),
    transferMs,
    slackMs: lyingSourceMs + transferMs,
  };
}

/** Describes the stress in a few phrases. */
export function describeStress({
  limits,
  lines,
  bulkBytes,
  busyMs,
  ignoresHints,
}: Stress): string[] {
  const slow = [...lines].flatMap(([id, line]) =>
    Object.entries(line).map(([direction, rate]) => `${id} ${rate} kB/s ${direction}`),
  );
  return [
    Object.keys(limits).length > 0 ? "small limits" : "",
    slow.join(", "),
    bulkBytes > 0 ? `${bulkBytes / 1000} kB at once` : "",
    busyMs > 0 ? `busy for ${busyMs / 1000} s` : "",
    ignoresHints ? "hints are ignored" : "",
  ].filter((phrase) => phrase !== "");
}
