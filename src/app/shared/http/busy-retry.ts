import { setTimeout as sleep } from "node:timers/promises";
import { type FanOutOptions, type FanOutResult, fanOut, OrderedSelector } from "./fan-out.ts";
import { ServerError } from "./request.ts";

const retriesMs = [500, 1000, 2000, 4000];

/** Whether a server asks for the same request later. */
export function isBusy(error: unknown): boolean {
  return error instanceof ServerError && error.code === "BUSY";
}

/** Tries one server after another until one responds. Starts again, with backoff, while at least half of them are busy. */
export async function failOver<T>(
  servers: readonly string[],
  options: Omit<FanOutOptions<string, T>, "selector">,
): Promise<FanOutResult<string, T>> {
  for (let attempt = 0; ; attempt++) {
    const result = await fanOut({ ...options, selector: new OrderedSelector(servers) });
    const busy = [...result.errors.values()].filter(isBusy).length;
    const isOverloaded = busy > 0 && 2 * busy >= result.errors.size;
    if (result.isEnough || !isOverloaded || attempt === retriesMs.length) return result;
    // The next fan-out reports a cancellation.
    await sleep(retriesMs[attempt], undefined, { signal: options.signal }).catch(() => undefined);
  }
}
