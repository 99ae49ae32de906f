/** Remembers for a while what was done, so that nobody makes a host do it again and again. Each cause has its own room. */
export class RecentActions {
  readonly #forMs: number;
  readonly #most: number;
  /**
   * Cause → action → when it was done. Bound: set by the owner: for 10 s, 64 changes of each administrator
   * (`epoch-desk`) and 64 signatures of each publisher (`approval-desk`); further ones get 503; `sourcesMax` (1024)
   * questions for 10 s (`source-keys`).
   */
  readonly #done = new Map<string, Map<string, number>>();

  /** `most`: actions remembered for each cause. The caller bounds the causes. */
  constructor(forMs: number, most: number) {
    this.#forMs = forMs;
    this.#most = most;
  }

  /**
   * Returns `new` if the caller is to act now, `done` if it did so recently, `full` if one more for this cause cannot be
   * remembered.
   */
  begin(what: string, cause = ""): "new" | "done" | "full" {
    const nowMs = performance.now();
    this.#forget(nowMs - this.#forMs);
    const done = this.#done.get(cause) ?? new Map<string, number>();
    if (done.has(what)) return "done";
    if (done.size >= this.#most) return "full";
    this.#done.set(cause, done.set(what, nowMs));
    return "new";
  }

  #forget(beforeMs: number): void {
    for (const [cause, done] of this.#done) {
      // The map is in the order of the times.
      for (const [one, atMs] of done) {
        if (atMs >= beforeMs) break;
        done.delete(one);
      }
      if (done.size === 0) this.#done.delete(cause);
    }
  }
}
