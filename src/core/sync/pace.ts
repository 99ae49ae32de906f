import { BoundedMap, limits } from "../base/index.ts";
import type { SyncSources } from "./contract.ts";

/** Size of the first response of a download, bytes. Until the line is measured, every slot may receive a copy. */
const firstBytes = 128 * 1024;
/** By how much a response may be larger than the one before. */
const growthMax = 4;
/** The longest that a response should take, milliseconds. */
const responseMs = 2000;
/** How long the open visits run before a further slot starts, milliseconds. */
const hedgeMs = { least: 1000, most: 30_000 };
/** How long a measurement counts for the size of responses, and beyond its own hedge delay for that. Milliseconds. */
const validMs = { size: 600_000, hedge: 30_000 };
const sourcesMax = 32;

/** The size of responses, and the delay before a request is repeated at another source (a hedged request). */
export interface Pace {
  readonly bytesMax: number;
  readonly hedgeMs: number;
  /** Whether the responses are full or slow. More is then likely to follow, and a second copy would cost. */
  readonly isDownloading: boolean;
}

/** A response with batches or pieces. `bytes` is 0 if they had come from elsewhere. `tookMs` is its duration, and `visitMs` that of its visit so far. */
export interface Measurement {
  readonly bytes: number;
  readonly requestedBytes: number;
  readonly tookMs: number;
  readonly visitMs: number;
}

/**
 * Derives the pace for one kind of item from the last response of each source. The best source sets it. The hedge delay
 * grows only once f+1 writers or configured sources have delivered, so it never exceeds what an honest one needs.
 */
export class Pacer {
  readonly #measured = new BoundedMap<
    string,
    Measurement & { readonly source: string; readonly atMs: number }
  >(sourcesMax, "least-recent");

  measure(source: string, measurement: Measurement, nowMs: number): void {
    this.#measured.set(source, { ...measurement, source, atMs: nowMs });
  }

  /** The source's last response was of no use. */
  forget(source: string): void {
    this.#measured.delete(source);
  }

  paceAt(nowMs: number, { committee, configured, faults }: SyncSources): Pace {
    const known = [...this.#measured.values()].filter(({ atMs }) => nowMs < atMs + validMs.size);
    const bytesMax = Math.min(
      limits.syncBytesMax,
      Math.max(firstBytes, ...known.map(fittingBytes)),
    );
    const recent = known.filter(
      ({ atMs, visitMs }) => nowMs < atMs + validMs.hedge + Math.min(hedgeMs.most, 2 * visitMs),
    );
    if (recent.length === 0) return { bytesMax, hedgeMs: hedgeMs.least, isDownloading: false };
    const witnesses = new Set([...committee, ...configured]);
    const needed = Math.max(1, Math.min(faults.f + 1, witnesses.size));
    const isWitnessed = recent.filter(({ source }) => witnesses.has(source)).length >= needed;
    const expectedMs = Math.min(
      ...recent.map((one) => one.visitMs * (isFull(one) ? Math.max(1, bytesMax / one.bytes) : 1)),
    );
    return {
      bytesMax,
      hedgeMs: Math.min(hedgeMs.most, Math.max(hedgeMs.least, isWitnessed ? 2 * expectedMs : 0)),
      isDownloading: recent.every((one) => isFull(one) || 2 * one.tookMs > hedgeMs.least),
    };
  }
}

function isFull({ bytes, requestedBytes }: Measurement): boolean {
  return bytes >= requestedBytes;
}

/** A power of two, so that a source can give one cached response to many hosts. */
function fittingBytes({ bytes, tookMs }: Measurement): number {
  return 2 ** Math.floor(Math.log2(bytes * Math.min(growthMax, responseMs / Math.max(1, tookMs))));
}
