import type { FastifyReply, FastifyRequest } from "fastify";
import { limits } from "../../../../core/base/index.ts";
import { originOf } from "../../../../io/dial/index.ts";
import type { Wait } from "../../../shared/async/index.ts";

const waitMsMax = 30_000;

/** Returns how long a long poll asks to wait, in milliseconds, at most {@link waitMsMax}. */
function requestedWaitMs(request: FastifyRequest): number {
  const { wait } = request.query as { wait?: string };
  const seconds = Number(wait ?? 0);
  return Number.isFinite(seconds) && seconds > 0 ? Math.min(seconds * 1000, waitMsMax) : 0;
}

/**
 * Bounds the long polls of one kind. None is refused: when all slots are taken, the oldest wait of the origin with the
 * most waits ends early, as if it had timed out. So many idle requests from one address cost other addresses nothing.
 */
export class Waiters {
  /**
   * Origin → functions that end its waits, oldest first. Bound: `httpWaitersMax` requests; a further one ends the
   * oldest wait of the busiest origin.
   */
  readonly #byOrigin = new Map<string, Set<() => void>>();
  readonly #slotsMax: number;
  #count = 0;

  constructor(slotsMax: number = limits.httpWaitersMax) {
    this.#slotsMax = slotsMax;
  }

  /** Takes a slot and returns the function that releases it. `end` is called if another request needs the slot. */
  enter(ip: string, end: () => void): () => void {
    if (this.#count >= this.#slotsMax) this.#endOldest();
    const origin = originOf(ip);
    const waits = this.#byOrigin.get(origin) ?? new Set();
    this.#byOrigin.set(origin, waits);
    const waiter = (): void => end();
    waits.add(waiter);
    this.#count++;
    return () => this.#release(origin, waiter);
  }

  #release(origin: string, waiter: () => void): void {
    const waits = this.#byOrigin.get(origin);
    if (waits?.delete(waiter) !== true) return;
    this.#count--;
    if (waits.size === 0) this.#byOrigin.delete(origin);
  }

  #endOldest(): void {
    let busiest: [string, Set<() => void>] | undefined;
    for (const entry of this.#byOrigin)
      if (busiest === undefined || entry[1].size > busiest[1].size) busiest = entry;
    if (busiest === undefined) return;
    const [origin, waits] = busiest;
    const [endOldest] = waits;
    if (endOldest === undefined) return;
    this.#release(origin, endOldest);
    endOldest();
  }

  /**
   * Runs `work` with the wait that the request asks for, and holds a slot for it. Ends the wait if the client
   * disconnects.
   */
  async run<T>(
    request: FastifyRequest,
    reply: FastifyReply,
    work: (wait: Wait) => Promise<T>,
  ): Promise<T> {
    const ms = requestedWaitMs(request);
    if (ms === 0) return work({ ms });
    const stop = new AbortController();
    const end = (): void => stop.abort();
    const release = this.enter(request.ip, end);
    reply.raw.once("close", end);
    try {
      return await work({ ms, signal: stop.signal });
    } finally {
      release();
      reply.raw.off("close", end);
    }
  }
}
