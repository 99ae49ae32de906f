import type { Heads } from "../sync/index.ts";

/** A host that cannot catch up acts on what it has after this time, milliseconds. */
const waitMsMax = 86_400_000;

/**
 * Keeps a host from erasing by outdated notices. Its state may come from a backup, and a notice may have been lifted
 * since. The gate is closed at each start, and stays open once the enforcer has applied current notices.
 */
export class ErasureGate {
  readonly #heads: Pick<Heads, "newest" | "leaseS">;
  readonly #start: { readonly head: Heads["newest"]; readonly wallS: number; readonly ms: number };
  #isOpen = false;

  constructor(heads: Pick<Heads, "newest" | "leaseS">) {
    this.#heads = heads;
    this.#start = {
      head: heads.newest,
      wallS: Math.floor(Date.now() / 1000),
      ms: performance.now(),
    };
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Whether a quorum has confirmed since the start that no height follows `height`, or the wait for that is over. */
  isCurrent(height: number): boolean {
    const { newest, leaseS } = this.#heads;
    if (performance.now() - this.#start.ms >= waitMsMax) return true;
    if (newest === undefined || newest === this.#start.head) return false;
    return leaseS >= this.#start.wallS && height >= newest.due.height;
  }

  open(): void {
    this.#isOpen = true;
  }
}
