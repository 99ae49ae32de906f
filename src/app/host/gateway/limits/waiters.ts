import { isIPv6 } from "node:net";
import type { FastifyReply, FastifyRequest } from "fastify";
import { limits } from "../../../../core/base/index.ts";
import type { Wait } from "../../../shared/async/index.ts";

const waitMsMax = 30_000;

/** Returns how long a request asks to wait for news, in milliseconds, at most {@link waitMsMax}. */
function waitOf(request: FastifyRequest): number {
  const { wait } = request.query as { wait?: string };
  const seconds = Number(wait ?? 0);
  return Number.isFinite(seconds) && seconds > 0 ? Math.min(seconds * 1000, waitMsMax) : 0;
}

/** Returns the origin to which limits apply: an IPv4 address, or an IPv6 /64, because one subscriber has all of it. */
export function originOf(ip: string): string {
  if (!isIPv6(ip) || ip.includes(".")) return ip;
  const [before = "", after] = ip.split("::");
  const head = before.split(":").filter((group) => group !== "");
  const tail = after?.split(":").filter((group) => group !== "") ?? [];
  const zeros = after === undefined ? 0 : 8 - head.length - tail.length;
  return [...head, ...Array<string>(Math.max(0, zeros)).fill("0"), ...tail].slice(0, 4).join(":");
}

/**
 * Bounds the requests of one kind that wait for news. None is refused: when all places are taken, the oldest wait of
 * the origin with the most waits ends early, as if its time were up. So a crowd of idle requests from one address costs
 * other addresses nothing.
 */
export class Waiters {
  /**
   * Origin → functions that end its waits, oldest first. Bound: `httpWaitersMax` waiting requests of each kind; one
   * more ends the oldest of the busiest origin.
   */
  readonly #byOrigin = new Map<string, Set<() => void>>();
  readonly #most: number;
  #count = 0;

  constructor(most: number = limits.httpWaitersMax) {
    this.#most = most;
  }

  /** Takes a place and returns the function that gives it back. `end` is called if another request needs the place. */
  enter(ip: string, end: () => void): () => void {
    if (this.#count >= this.#most) this.#endOldest();
    const origin = originOf(ip);
    const waits = this.#byOrigin.get(origin) ?? new Set();
    this.#byOrigin.set(origin, waits);
    const own = (): void => end();
    waits.add(own);
    this.#count++;
    return () => this.#leave(origin, own);
  }

  #leave(origin: string, own: () => void): void {
    const waits = this.#byOrigin.get(origin);
    if (waits?.delete(own) !== true) return;
    this.#count--;
    if (waits.size === 0) this.#byOrigin.delete(origin);
  }

  #endOldest(): void {
    let most: [string, Set<() => void>] | undefined;
    for (const entry of this.#byOrigin)
      if (most === undefined || entry[1].size > most[1].size) most = entry;
    if (most === undefined) return;
    const [origin, waits] = most;
    for (const oldest of waits) {
      this.#leave(origin, oldest);
      return oldest();
    }
  }

  /**
   * Runs `work` with the wait that the request asks for, and holds a place for it. Ends it if the client disconnects.
   */
  async run<T>(
    request: FastifyRequest,
    reply: FastifyReply,
    work: (wait: Wait) => Promise<T>,
  ): Promise<T> {
    const ms = waitOf(request);
    if (ms === 0) return work({ ms });
    const stop = new AbortController();
    const end = (): void => stop.abort();
    const leave = this.enter(request.ip, end);
    reply.raw.once("close", end);
    try {
      return await work({ ms, signal: stop.signal });
    } finally {
      leave();
      reply.raw.off("close", end);
    }
  }
}
