/** Long polls that wait until a register changes. */
export class ChangeWaiters {
  /** Bound: one per waiting request; the gateway's `Waiters` limit their number. */
  readonly #waiting = new Map<string, Set<() => void>>();

  notify(name: string): void {
    for (const wake of this.#waiting.get(name) ?? []) wake();
  }

  /** Resolves when `isNew` returns true, or when the wait is over. */
  async until(
    name: string,
    isNew: () => boolean,
    wait: { readonly ms: number; readonly signal?: AbortSignal },
  ): Promise<void> {
    if (isNew() || wait.ms === 0 || wait.signal?.aborted === true) return;
    await new Promise<void>((resolve) => {
      const waiting = this.#waiting.get(name) ?? new Set();
      this.#waiting.set(name, waiting);
      const end = (): void => {
        clearTimeout(timer);
        wait.signal?.removeEventListener("abort", end);
        waiting.delete(wake);
        if (waiting.size === 0) this.#waiting.delete(name);
        resolve();
      };
      const wake = (): void => {
        if (isNew()) end();
      };
      const timer = setTimeout(end, wait.ms);
      wait.signal?.addEventListener("abort", end);
      waiting.add(wake);
    });
  }
}
