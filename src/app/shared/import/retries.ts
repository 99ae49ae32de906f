// The one rule for broken transfers: they go on for as long as they make progress.

import { setTimeout as sleep } from "node:timers/promises";
import { Backoff } from "../../../core/base/index.ts";
import { SourceError, TransientError } from "./source-error.ts";

/** Attempts after which a transfer fails, if none of them made progress. */
const attemptsMax = 4;
/** Longest delay after the first attempt, milliseconds. Jitter shortens each delay by up to half. */
const firstDelayMs = 500;
/** Delays longer than this many milliseconds are reported to the user. */
const reportedDelayMs = 10_000;
/** Longest `Retry-After` that an import accepts, milliseconds. */
const defaultWaitMsMax = 15 * 60_000;

/** Time that a transfer may take whatever its length, milliseconds. */
const graceMs = 60 * 60_000;
/** Minimum average rate after that time, bytes per second. It bounds a source that sends forever. */
export const minBytesPerS = 1024;

/** Whether a transfer has taken so long that it may never end. */
export const isImplausiblySlow = (bytes: number, elapsedMs: number): boolean =>
  elapsedMs > graceMs + (bytes / minBytesPerS) * 1000;

export interface RetryOptions {
  /** Whether the transfer is further than at any earlier call. */
  readonly hasProgressed: () => boolean | Promise<boolean>;
  readonly waitMsMax?: number | undefined;
  readonly onNote?: ((text: string) => void) | undefined;
  /** Ends a delay early. */
  readonly signal?: AbortSignal | undefined;
}

/** Repeats `work` after a {@link TransientError}. The count of attempts restarts whenever it has made progress. */
export async function withRetries<T>(work: () => Promise<T>, options: RetryOptions): Promise<T> {
  const backoff = new Backoff({ firstMs: firstDelayMs, maxMs: defaultWaitMsMax });
  for (let attempt = 1; ; attempt++) {
    try {
      return await work();
    } catch (error) {
      if (!(error instanceof TransientError)) throw error;
      if (await options.hasProgressed()) {
        attempt = 1;
        backoff.reset();
      }
      if (attempt >= attemptsMax) throw error;
      await backOff(error, backoff.next(), options);
    }
  }
}

async function backOff(
  { message, waitMs }: TransientError,
  backoffMs: number,
  { waitMsMax = defaultWaitMsMax, onNote, signal }: RetryOptions,
): Promise<void> {
  const delayMs = waitMs ?? (0.5 + Math.random() / 2) * backoffMs;
  if (delayMs > waitMsMax)
    throw new SourceError(
      `${message}; the server asks to retry in ${Math.ceil(delayMs / 60_000)} minutes`,
    );
  if (delayMs > reportedDelayMs)
    onNote?.(`${message}; trying again in ${Math.ceil(delayMs / 1000)} s`);
  // After an abort, the next attempt fails.
  await sleep(delayMs, undefined, { signal }).catch(() => undefined);
}

/**
 * The progress of all transfers from one source. A server may admit only a few connections at a time, so a transfer that
 * it refuses is not stuck while others advance.
 */
export class SharedProgress {
  #advances = 0;
  /** Bound: the concurrent requests. */
  readonly #receiving = new Set<Promise<unknown>>();

  /** Awaits the receipt of a body. `isFurther` tells afterwards whether it has advanced its transfer. */
  async receive(body: Promise<void>, isFurther: () => boolean): Promise<void> {
    const counted = body.finally(() => {
      this.#receiving.delete(counted);
      this.#advances += Number(isFurther());
    });
    this.#receiving.add(counted);
    await counted;
  }

  /** Returns a function that tells whether any transfer has advanced since its last call. It waits for a running one. */
  watch(): () => Promise<boolean> {
    let seen = this.#advances;
    return async () => {
      if (seen === this.#advances && this.#receiving.size > 0)
        await Promise.race(this.#receiving).catch(() => undefined);
      const hasAdvanced = seen !== this.#advances;
      seen = this.#advances;
      return hasAdvanced;
    };
  }
}
