import { existsSync } from "node:fs";
import { join } from "node:path";
import { diskSpace } from "../../../io/files/index.ts";
import type { Service } from "../../shared/async/index.ts";
import { every } from "../../shared/async/index.ts";

const hourMs = 3_600_000;
const dayMs = 24 * hourMs;
const samplesMax = 7 * 24;
/** A disk is low below both sizes, or if it fills within this many days. */
const low = { share: 0.1, bytes: 20e9, days: 7 };

/** The space of a file system, and its trend. */
export interface DiskUse {
  readonly freeBytes: number;
  readonly totalBytes: number;
  /** At the mean rate of up to a week. `undefined` in the first hour, and if the free space is not shrinking. */
  readonly daysLeft: number | undefined;
  readonly isLow: boolean;
}

/** Measures free space every hour, to predict when it runs out. */
export class DiskTrend implements Service {
  readonly #measure: () => Pick<DiskUse, "freeBytes" | "totalBytes">;
  /** Bound: `samplesMax`. */
  readonly #samples: { readonly atMs: number; readonly freeBytes: number }[] = [];

  constructor(measure: () => Pick<DiskUse, "freeBytes" | "totalBytes">) {
    this.#measure = measure;
  }

  start(signal: AbortSignal): void {
    void every(hourMs, signal, async () => this.read());
  }

  /** Returns `undefined` if the file system cannot be measured. */
  read(atMs: number = performance.now()): DiskUse | undefined {
    let space: Pick<DiskUse, "freeBytes" | "totalBytes">;
    try {
      space = this.#measure();
    } catch {
      return undefined;
    }
    const { freeBytes, totalBytes } = space;
    const samples = this.#samples;
    const last = samples.at(-1);
    // Space was added, so the earlier samples would hide the trend.
    if (last !== undefined && freeBytes > (samples[0]?.freeBytes ?? 0)) samples.length = 0;
    if (samples.length === 0 || atMs >= (last?.atMs ?? 0) + hourMs)
      samples.push({ atMs, freeBytes });
    if (samples.length > samplesMax) samples.shift();
    const [first = { atMs, freeBytes }] = samples;
    const perDay = ((first.freeBytes - freeBytes) * dayMs) / (atMs - first.atMs);
    const daysLeft = atMs - first.atMs >= hourMs && perDay > 0 ? freeBytes / perDay : undefined;
    const isLow =
      freeBytes < Math.min(low.share * totalBytes, low.bytes) || (daysLeft ?? low.days) < low.days;
    return { freeBytes, totalBytes, daysLeft, isLow };
  }
}

/** Measures the volume of a store that has the least space left. */
export function fullestVolume(dataDirectory: string): Pick<DiskUse, "freeBytes" | "totalBytes"> {
  return ["log", "blobs/large", "blobs/packs"]
    .map((part) => join(dataDirectory, part))
    .filter((path) => existsSync(path))
    .map((path) => diskSpace(path))
    .reduce((a, b) => (b.freeBytes < a.freeBytes ? b : a), diskSpace(dataDirectory));
}
