import type { Network } from "../../../core/committee/index.ts";
import { every, type Service } from "../../shared/async/index.ts";
import type { HostStore } from "../store/index.ts";
import type { Log } from "../telemetry/index.ts";

/** Short enough that one answer to a follower bridges the batches since the last copy, milliseconds. */
const copyEveryMs = 1000;

/** Keeps the copies of commit certificates up to date. The host goes on if that fails: they serve only a rebuilding. */
export function certificateCopier(of: {
  readonly network: Network;
  readonly store: Pick<HostStore, "copies">;
  readonly log: Log;
}): Service {
  const { copies } = of.store;
  const stop = new AbortController();
  let running = Promise.resolve();
  let isFailing = false;
  const copy = async (): Promise<void> => {
    try {
      await copies.update(of.network);
      isFailing = false;
    } catch (error) {
      if (!isFailing) of.log.warn({ reason: String(error) }, "cannot copy certificates; retrying");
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
