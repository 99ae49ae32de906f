import { AsyncLocalStorage } from "node:async_hooks";
import { RateLimiter } from "./rate-limiter.ts";

/** The limits on received and on sent bytes. */
export interface Bandwidth {
  readonly inbound: RateLimiter;
  readonly outbound: RateLimiter;
}

/** Returns limits of so many bytes per second. 0 means no limit. */
export function createBandwidth(inbound: number, outbound: number): Bandwidth {
  return { inbound: new RateLimiter(inbound), outbound: new RateLimiter(outbound) };
}

/** Whether either direction has a limit. */
export function isLimited({ inbound, outbound }: Bandwidth): boolean {
  return inbound.bytesPerSecond > 0 || outbound.bytesPerSecond > 0;
}

const unlimited = createBandwidth(0, 0);
/** The limits follow the work and not the process, which several hosts may share. */
const scope = new AsyncLocalStorage<Bandwidth>();

/** Runs `work`, and limits the bodies of all requests that it makes, and of their responses. */
export function withBandwidth<T>(bandwidth: Bandwidth | undefined, work: () => T): T {
  // The first scope slows down every promise of the process.
  if (bandwidth === undefined || !isLimited(bandwidth)) return work();
  return scope.run(bandwidth, work);
}

/** Returns the limits of the enclosing {@link withBandwidth}. */
export function currentBandwidth(): Bandwidth {
  return scope.getStore() ?? unlimited;
}

/** Returns a monotonic clock, in milliseconds, that stops while the current limit holds back a download. */
export function transferClock(): () => number {
  const { inbound } = currentBandwidth();
  return () => performance.now() - inbound.heldMs;
}

/** Calls `run` after `ms` milliseconds in which no current limit held back a transfer. Returns a function that cancels. */
export function setTransferTimeout(run: () => void, ms: number): () => void {
  const { inbound, outbound } = currentBandwidth();
  let timer: NodeJS.Timeout;
  const wait = (remainingMs: number): void => {
    const inMs = inbound.heldMs;
    const outMs = outbound.heldMs;
    timer = setTimeout(() => {
      const heldMs = Math.max(inbound.heldMs - inMs, outbound.heldMs - outMs);
      if (heldMs >= 1) wait(Math.min(remainingMs, Math.ceil(heldMs)));
      else run();
    }, remainingMs);
  };
  wait(ms);
  return () => clearTimeout(timer);
}

const unitPowers = "bkmg";

/**
 * Parses a rate as rsync's `--bwlimit` does, into bytes per second: `500` and `500K` are KiB/s, `1.5M` and `1.5MiB` are
 * MiB/s, `2MB` is 2 000 000. 0 means no limit. Returns `undefined` if it is malformed, or less than 512 bytes.
 */
export function parseRate(text: string): number | undefined {
  const [, count, unit = "k", suffix] =
    /^(\d{1,12}(?:\.\d{1,6})?)(?:([kmg])(i?b)?|b)?$/.exec(text.toLowerCase()) ?? [];
  if (count === undefined) return undefined;
  const power = /\db$/i.test(text) ? 0 : unitPowers.indexOf(unit);
  const rate = Number(count) * (suffix === "b" ? 1000 : 1024) ** power;
  return rate === 0 || rate >= 512 ? Math.round(rate) : undefined;
}
