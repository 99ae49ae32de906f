import type { call } from "../../shared/api/index.ts";

/** Time and HTTP, as catching up uses them. The simulator supplies its own. */
export interface SyncPorts {
  readonly clock: {
    /** The wall clock, which may jump. */
    readonly nowMs: () => number;
    /** A monotonic clock. */
    readonly elapsedMs: () => number;
    /** Starts a timer. Returns a function that cancels it. */
    readonly after: (ms: number, callback: () => void) => () => void;
  };
  readonly call: typeof call;
}
