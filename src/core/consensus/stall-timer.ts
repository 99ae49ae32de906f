import { assert } from "../base/index.ts";

/** Measures how long no batch has been accepted although payload is waiting to be ordered. */
export class StallTimer {
  #index = -1;
  #sinceMs: number | undefined;

  /** Records the state after each input. `atMs` is by the monotonic clock. */
  observe(state: { readonly lastCommit: number; readonly isWanted: boolean }, atMs: number): void {
    assert(state.lastCommit >= this.#index, "accepted batches stay accepted");
    if (state.lastCommit !== this.#index || !state.isWanted) this.#sinceMs = undefined;
    this.#index = state.lastCommit;
    if (state.isWanted) this.#sinceMs ??= atMs;
  }

  /** Start of the stall by the monotonic clock; `undefined` while batches are accepted or no payload is waiting. */
  get sinceMs(): number | undefined {
    return this.#sinceMs;
  }

  /** Duration of the stall, milliseconds; 0 while batches are accepted or no payload is waiting. */
  durationMs(atMs: number): number {
    return this.#sinceMs === undefined ? 0 : Math.max(0, atMs - this.#sinceMs);
  }
}
