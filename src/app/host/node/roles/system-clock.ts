import { call } from "../../../shared/api/index.ts";
import type { LoopClock } from "../../loop/index.ts";
import type { SyncPorts } from "../../sync/index.ts";

/** This machine's time, for the host loop. */
export const systemClock: LoopClock = {
  nowMs: () => Date.now(),
  elapsedMs: () => performance.now(),
  after: (ms, then) => {
    const timer = setTimeout(then, ms);
    return () => clearTimeout(timer);
  },
  arrived: () => new Promise((resolve) => setImmediate(resolve)),
};

/** Real time and real HTTP, for catching up. */
export const syncPorts: SyncPorts = { clock: systemClock, call };
