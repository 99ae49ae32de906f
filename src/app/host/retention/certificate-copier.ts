import type { Network } from "../../../core/committee/index.ts";
import { every, type Service } from "../../shared/async/index.ts";
import type { HostStore } from "../store/index.ts";
import type { Log } from "../telemetry/index.ts";

/**
 * Interval in milliseconds. It is short enough that one response to a follower covers the batches since the last copy.
 */
const copyEveryMs = 1000;

/**
 * Keeps the copies of commit certificates up to date. A failure is not fatal: only a rebuild of the state needs them.
 */
export function certificateCopier(deps: {
  readonly network: Network;
  readonly store: Pick<HostStore, "copies">;
  readonly log: Log;
}): Service {
  const { copies } = deps.store;
  const stop = new AbortController();
  let running = Promise.resolve();
  let isFailing = false;
  const copy = async (): Promise<void> => {
    try {
      await copies.update(deps.network);
      isFailing = false;
    } catch (error) {
      if (!isFailing)
        deps.log.warn({ reason: String(error) }, "cannot copy certificates; retrying");
      isFailing = true;
    }
  };
  return {
    start: () => {
      running = every(copyEveryMs, stop.signal, copy);
    },
    stop: async () => {
      stop.abort();
      await running;
      await copy();
      await copies.close();
    },
  };
}
