import type { Author } from "../base/index.ts";
import { messageCount, segmentBytes } from "../consensus/index.ts";
import type { Request } from "./request.ts";

/** While execution lags, all writers together order one signature check in this time, milliseconds. */
const msPerCheck = 0.25;
/** A message may ask for one signature check with this many bytes. */
const bytesPerCheck = 128;

/** Estimates the signature checks that executing a request may cost. Plain messages (kind 0) cost none. */
function checksOf({ segments }: Request): number {
  let checks = 0;
  for (const segment of segments)
    if (segment.kind !== 0) checks += messageCount(segment) + segmentBytes(segment) / bytesPerCheck;
  return checks;
}

/** While execution lags, each writer's request waits as long as its previous one cost. It delays no other writer. */
export class BackPressure {
  readonly #writers: number;
  /** Bound: one per writer. */
  readonly #paidUntilMs = new Map<Author, number>();
  isActive = false;

  constructor(writers: number) {
    this.#writers = writers;
  }

  onOrdered(request: Request, nowMs: number): void {
    this.#paidUntilMs.set(request.author, nowMs + checksOf(request) * msPerCheck * this.#writers);
  }

  /** From when a writer's next request may be ordered. */
  readyMs(author: Author): number {
    const readyMs = this.isActive ? this.#paidUntilMs.get(author) : undefined;
    return readyMs ?? Number.NEGATIVE_INFINITY;
  }
}
