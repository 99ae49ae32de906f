import { bigEndian, readBigEndian } from "../../../core/base/index.ts";
import { stateKeys } from "../../../core/mirror/index.ts";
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
  #last: { readonly timeMs: number; readonly elapsedMs: number };

  constructor(state: StateStore, { isPaced }: { readonly isPaced: boolean }) {
    this.#state = state;
    this.#isPaced = isPaced;
    const stored = state.get(stateKeys.retentionClock);
    const timeMs = stored === undefined ? Date.now() : readBigEndian(stored);
    this.#last = { timeMs, elapsedMs: performance.now() };
  }

  /** Returns POSIX milliseconds. `signedMs` is the latest time that a quorum has signed. */
  now(signedMs: number): number {
    this.advance();
    const pacedMs = this.#isPaced ? this.#last.timeMs : signedMs;
    return Math.min(Date.now(), Math.min(signedMs, pacedMs) + slackMs);
  }

  /** Follows the local clock as far as the pace allows, and stores the result. */
  advance(): void {
    if (!this.#isPaced) {
      if (this.#state.get(stateKeys.retentionClock) !== undefined)
        this.#state.write([[stateKeys.retentionClock, undefined]]);
      return;
    }
    const elapsedMs = performance.now();
    const pacedMs = this.#last.timeMs + catchUpFactor * (elapsedMs - this.#last.elapsedMs);
    const timeMs = Math.floor(Math.min(pacedMs, Math.max(Date.now(), this.#last.timeMs)));
    this.#last = { timeMs, elapsedMs };
    this.#state.write([[stateKeys.retentionClock, bigEndian(timeMs, 6)]]);
  }
}
