import { fail, type Result } from "../../../core/base/index.ts";

type PositionResult = Result<{ readonly index: number; readonly count: number }>;

/** Tells submitters the position of their messages in the total order. */
export class Tickets {
  /**
   * Bound: one per submission that is not executed yet. These total at most `pendingPayloadBytesMax`, and each counts
   * as at least 512 bytes. Execution removes the entry.
   */
  readonly #waiting = new Map<number, (position: PositionResult) => void>();
  #next = 1;

  /** Returns a ticket to submit with the messages, and a promise of their position. */
  issue(): { readonly ticket: number; readonly position: Promise<PositionResult> } {
    const ticket = this.#next++;
    const position = new Promise<PositionResult>((resolve) => this.#waiting.set(ticket, resolve));
    return { ticket, position };
  }

  /** Resolves the promise of a ticket. */
  settle(ticket: number, position: PositionResult): void {
    this.#waiting.get(ticket)?.(position);
    this.#waiting.delete(ticket);
  }

  /** Resolves all pending promises with the fault STOPPED, other than those of the tickets in `except`. */
  stop(except: ReadonlySet<number> = new Set()): void {
    for (const ticket of [...this.#waiting.keys()])
      if (!except.has(ticket))
        this.settle(
          ticket,
          fail("STOPPED", "the host is stopping; the message may or may not be ordered"),
        );
  }
}
