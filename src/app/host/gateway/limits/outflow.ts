import { setImmediate } from "node:timers/promises";
import { limits } from "../../../../core/base/index.ts";
import { originOf } from "../../../../io/dial/index.ts";
import { Limiter } from "../../../shared/async/index.ts";
import { type WriterOrigins, writerOrigins } from "./connections.ts";

/** The more slots are in use, the less a further response holds in memory. */
const tiers = [
  { slotsBelow: 32, bufferBytes: 2 * limits.blobChunkBytes },
  { slotsBelow: 128, bufferBytes: limits.blobChunkBytes },
];
const leastBufferBytes = limits.blobChunkBytes / 4;
const concurrentReads = 8;
/** Responses that a writer gets even when all slots are taken: the pieces of a visit, and some content. */
const reservedPerWriter = 8;
/** A response whose client has read nothing for this long is aborted when its slot is needed, milliseconds. */
const stalledMs = 30_000;

/** The slot of a large response, and how much the response may hold in memory. */
export interface Flow {
  readonly bufferBytes: number;
  /** Records that the client has read a piece. */
  onProgress(): void;
  release(): void;
}

interface ActiveResponse {
  readonly slots: number;
  readonly abort: () => void;
  lastProgressMs: number;
}

/**
 * Bounds the memory of large responses in progress, because clients may read them slowly or not at all. When all slots
 * are taken, a new response gets the slot of a stalled one, preferably from the origin with the most responses.
 */
export class Outflow {
  /** Bound: `httpFlowsMax` slots, and a few responses per writer. A further response evicts one that has stalled for 30 s, or else gets 503. */
  readonly #byOrigin = new Map<string, Set<ActiveResponse>>();
  readonly #slotsMax: number;
  readonly #now: () => number;
  readonly #writers: WriterOrigins;
  #slotsUsed = 0;
  /** Any number may wait, because a response that has started must not be refused. */
  readonly #reads = new Limiter(concurrentReads, Number.POSITIVE_INFINITY);

  constructor(
    slotsMax: number = limits.httpFlowsMax,
    now: () => number = () => performance.now(),
    writers: WriterOrigins = writerOrigins,
  ) {
    this.#writers = writers;
    this.#slotsMax = slotsMax;
    this.#now = now;
  }

  /**
   * Takes a slot for a response. Returns `undefined` if none is free and no response has stalled. `abort` is called to
   * end the response. A response that holds `bytes` in memory throughout takes one slot for each chunk of them.
   * One that needs only its buffer may take a part of a slot.
   */
  enter(ip: string, abort: () => void, bytes: number | "buffer" = 0): Flow | undefined {
    const { bufferBytes = leastBufferBytes } =
      tiers.find(({ slotsBelow }) => this.#slotsUsed < slotsBelow) ?? {};
    const slots =
      bytes === "buffer"
        ? Math.min(1, bufferBytes / limits.blobChunkBytes)
        : Math.max(1, Math.ceil(bytes / limits.blobChunkBytes));
    const origin = originOf(ip);
    const isReserved =
      (this.#byOrigin.get(origin)?.size ?? 0) < reservedPerWriter * this.#writers.countAt(origin);
    while (!isReserved && this.#slotsUsed + slots > this.#slotsMax)
      if (!this.#abortStalled()) return undefined;
    const responses = this.#byOrigin.get(origin) ?? new Set();
    this.#byOrigin.set(origin, responses);
    const response: ActiveResponse = { slots, abort, lastProgressMs: this.#now() };
    responses.add(response);
    this.#slotsUsed += slots;
    return {
      bufferBytes,
      onProgress: () => {
        response.lastProgressMs = this.#now();
      },
      release: () => this.#release(origin, response),
    };
  }

  /** Queues a disk read. Only a few run at once, so that small responses do not wait behind all large ones. */
  queueRead<T>(read: () => Promise<T>): Promise<T> {
    // Neither a cached read nor a write to a fast client lets the event loop run.
    return this.#reads.run(() => setImmediate().then(read));
  }

  #release(origin: string, response: ActiveResponse): void {
    const responses = this.#byOrigin.get(origin);
    if (responses?.delete(response) !== true) return;
    this.#slotsUsed -= response.slots;
    if (responses.size === 0) this.#byOrigin.delete(origin);
  }

  #abortStalled(): boolean {
    const cutoffMs = this.#now() - stalledMs;
    const busiestFirst = [...this.#byOrigin].sort(([, a], [, b]) => b.size - a.size);
    for (const [origin, responses] of busiestFirst) {
      const stalled = [...responses].find(({ lastProgressMs }) => lastProgressMs <= cutoffMs);
      if (stalled === undefined) continue;
      this.#release(origin, stalled);
      stalled.abort();
      return true;
    }
    return false;
  }
}

/** All large responses of this process. */
export const outflow: Outflow = new Outflow();
