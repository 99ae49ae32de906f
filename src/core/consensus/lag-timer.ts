/** Decides when an algorithm reports that it lags: once live messages have had their time, and then ever more rarely. */
export class LagTimer {
  readonly #graceMs: number;
  #lag: { readonly index: number; readonly sinceMs: number; dueMs: number } | undefined;

  constructor(graceMs: number) {
    this.#graceMs = graceMs;
  }

  /** Returns whether to report the lag now. `index` is this host's last batch, and `others` the last one of its peers. */
  poll({ index, others }: Readonly<Record<"index" | "others", number>>, nowMs: number): boolean {
    if (others <= index) this.#lag = undefined;
    else if (this.#lag?.index !== index)
      this.#lag = { index, sinceMs: nowMs, dueMs: nowMs + this.#graceMs };
    if (this.#lag === undefined || nowMs < this.#lag.dueMs) return false;
    this.#lag.dueMs = nowMs + (nowMs - this.#lag.sinceMs);
    return true;
  }

  /** When to call {@link poll} again; infinite while this host does not lag. */
  get wakeAtMs(): number {
    return this.#lag?.dueMs ?? Number.POSITIVE_INFINITY;
  }
}
