import type { Author } from "../base/index.ts";
import { messageCount, segmentBytes } from "../consensus/index.ts";
import { type Request, segmentsOf } from "./request.ts";

/** While execution lags, all writers together order one signature check in this time, milliseconds. */
const msPerCheck = 0.25;
/** A message may ask for one signature check with this many bytes. */
const bytesPerCheck = 128;

/** Estimates the signature checks that executing a request may cost. Plain messages (kind 0) cost none. */
function checksOf(request: Request): number {
  let checks = 0;
  for (const segment of segmentsOf(request))
    if (segment.kind !== 0) checks += messageCount(segment) + segmentBytes(segment) / bytesPerCheck;
  return checks;
}

/** How long a leader assumes that others lag, once its proposal has failed, milliseconds. */
const refusedMs = 30_000;

/**
 * While execution lags, each writer's request waits as long as its previous one cost. A host that lags refuses a first
 * proposal that names it earlier, so a leader whose proposal has failed lets requests wait too.
 */
export class BackPressure {
  readonly #writers: number;
  /** Bound: one per writer. */
  readonly #paidUntilMs = new Map<Author, number>();
  #refusedUntilMs = Number.NEGATIVE_INFINITY;
  isLagging = false;

  constructor(writers: number) {
    this.#writers = writers;
  }

  onOrdered(request: Request, nowMs: number): void {
    this.#paidUntilMs.set(request.author, nowMs + checksOf(request) * msPerCheck * this.#writers);
  }

  /** A proposal of this host has failed. */
  onRefused(nowMs: number): void {
    this.#refusedUntilMs = nowMs + refusedMs;
  }

  /** From when this host names a writer's next request, or accepts a header that does. */
  readyMs(author: Author, to: "name" | "accept"): number {
    const paidMs = this.#paidUntilMs.get(author) ?? Number.NEGATIVE_INFINITY;
    if (this.isLagging) return paidMs;
    return to === "name" ? Math.min(paidMs, this.#refusedUntilMs) : Number.NEGATIVE_INFINITY;
  }
}
