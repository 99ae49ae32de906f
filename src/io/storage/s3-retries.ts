import { setTimeout as sleep } from "node:timers/promises";
import { Backoff, messageOf } from "../../core/base/index.ts";
import { BucketError } from "../ports/index.ts";
import { S3Error, UnsupportedError } from "./s3-responses.ts";

interface RetryPolicy {
  readonly attemptsMax: number;
  readonly firstMs: number;
  readonly maxMs: number;
}

/** About four seconds: a client of the host may be waiting. */
const brief: RetryPolicy = { attemptsMax: 5, firstMs: 400, maxMs: 3200 };
/** About three minutes, for requests whose failure would discard the parts that are uploaded. */
export const patient: RetryPolicy = { attemptsMax: 24, firstMs: 400, maxMs: 12_800 };

const transientStatuses: readonly number[] = [408, 425, 429, 500, 502, 503, 504];
/** Amazon reports these with a status of 4xx. `BadDigest` is damage in transit. */
const transientCodes: readonly string[] = [
  "RequestTimeout",
  "ConditionalRequestConflict",
  "BadDigest",
  "XAmzContentSHA256Mismatch",
];

/** Runs a request until it succeeds. Throws BucketError. */
export type Retry = <T>(work: () => Promise<T>, policy?: RetryPolicy) => Promise<T>;

/** Retries transient errors with jittered exponential backoff, so that hosts that failed together spread out. */
export function retrying(address: string, signal: AbortSignal): Retry {
  return (work, policy = brief) => withRetries(work, { address, signal, policy });
}

async function withRetries<T>(
  work: () => Promise<T>,
  { address, signal, policy }: { address: string; signal: AbortSignal; policy: RetryPolicy },
): Promise<T> {
  const backoff = new Backoff(policy);
  for (let attempt = 1; ; attempt++) {
    try {
      return await work();
    } catch (error) {
      if (error instanceof BucketError) throw error;
      if (attempt >= attemptsFor(error, policy) || signal.aborted)
        throw new BucketError(address, messageOf(error), error);
      const ms = ((1 + Math.random()) * backoff.next()) / 2;
      await sleep(ms, undefined, { signal }).catch(() => undefined);
    }
  }
}

function attemptsFor(error: unknown, { attemptsMax }: RetryPolicy): number {
  if (error instanceof UnsupportedError) return 1;
  // A file that was removed during its upload.
  if ((error as NodeJS.ErrnoException).code === "ENOENT") return 1;
  if (!(error instanceof S3Error)) return attemptsMax;
  const { status, serviceCode } = error;
  if (status === 200) return serviceCode === "SlowDown" ? attemptsMax : brief.attemptsMax;
  return transientStatuses.includes(status) || transientCodes.includes(serviceCode)
    ? attemptsMax
    : 1;
}
