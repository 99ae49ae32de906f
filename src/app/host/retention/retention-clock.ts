import { bigEndian, concatBytes, readBigEndian } from "../../../core/base/index.ts";
import { stateKeys, timeResets } from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";

/** How far the local clock is believed beyond other evidence, milliseconds. Leases are renewed more often. */
const slackMs = 600_000;
/** How much faster than the monotonic clock a paced clock may run. */
const catchUpFactor = 2;

/**
 * The time from which retention periods count. A local clock that is far ahead must not make heights expire, so it is
 * limited by the time that a quorum has signed. A host that signs that time alone limits the pace of its clock instead,
 * and so catches up gradually after a downtime.
 */
export class RetentionClock {
  readonly #state: StateStore;
  readonly #isPaced: boolean;
  readonly #initialMs: () => number | undefined;
  #elapsedMs = performance.now();

  /** `initialMs` returns a time that has certainly passed; `undefined` while none is known. */
  constructor(
    state: StateStore,
    options: { readonly isPaced: boolean; readonly initialMs: () => number | undefined },
  ) {
    this.#state = state;
    this.#isPaced = options.isPaced;
    this.#initialMs = options.initialMs;
  }

  /** Returns POSIX milliseconds. `signedMs` is the latest time that a quorum has signed. */
  now(signedMs: number): number {
    const pacedMs = this.advance();
    return Math.min(Date.now(), Math.min(signedMs, pacedMs) + slackMs);
  }

  /** Follows the local clock as far as the pace allows. Stores and returns the result. */
  advance(): number {
    const stored = this.#state.get(stateKeys.retentionClock);
    if (!this.#isPaced) {
      if (stored !== undefined) this.#state.write([[stateKeys.retentionClock, undefined]]);
      return Number.POSITIVE_INFINITY;
    }
    const resets = timeResets((key) => this.#state.get(key));
    const lastMs = stored === undefined ? this.#initialMs() : sinceResets(stored, resets);
    if (lastMs === undefined) return 0;
    const elapsedMs = performance.now();
    const pacedMs = lastMs + catchUpFactor * (elapsedMs - this.#elapsedMs);
    const timeMs = Math.floor(Math.min(pacedMs, Math.max(Date.now(), lastMs)));
    this.#elapsedMs = elapsedMs;
    const count = resets.length === 0 ? [] : [bigEndian(resets.length, 6)];
    this.#state.write([[stateKeys.retentionClock, concatBytes([bigEndian(timeMs, 6), ...count])]]);
    return timeMs;
  }
}

/** Reads the stored time. A reset of order time since then has made heights older, so this clock goes back with it. */
function sinceResets(stored: Uint8Array, resets: ReturnType<typeof timeResets>): number {
  const later = resets.slice(readBigEndian(stored.subarray(6)));
  return Math.min(readBigEndian(stored.subarray(0, 6)), ...later.map(({ tsMs }) => tsMs));
}
