/** Delay before the first resend, the number of resends at that delay, and the longest delay; milliseconds. */
const backoff = { firstMs: 2000, steady: 5, maxMs: 600_000 };

/**
 * Decides when a pending message is submitted again. The delay doubles after a few attempts: execution may ignore the
 * message, and an idle network must not order it every few seconds forever.
 */
export class ResendSchedule {
  /** Bound: one per pending message of this writer; removed when it is no longer pending. */
  #sent = new Map<string, { readonly count: number; readonly nextMs: number }>();

  /** Returns the messages to submit now, of all that are pending. Forgets those that are not pending any more. */
  due<T>(pending: ReadonlyMap<string, T>, nowMs: number): readonly (readonly [string, T])[] {
    this.#sent = new Map([...this.#sent].filter(([name]) => pending.has(name)));
    const due = [...pending].filter(([name]) => nowMs >= (this.#sent.get(name)?.nextMs ?? nowMs));
    for (const [name] of due) {
      const count = (this.#sent.get(name)?.count ?? 0) + 1;
      const delayMs = backoff.firstMs * 2 ** Math.max(0, count - backoff.steady);
      this.#sent.set(name, { count, nextMs: nowMs + Math.min(backoff.maxMs, delayMs) });
    }
    return due;
  }
}
