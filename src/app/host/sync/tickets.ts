import { fail, type Result } from "../../../core/base/index.ts";

type Place = Result<{ readonly index: number; readonly count: number }>;

/** Tells submitters where in the total order their messages are. */
export class Tickets {
  /**
   * Bound: one per submission that is not executed: `pendingPayloadBytesMax`, at 512 bytes or more each; execution
   * removes it.
   */
  readonly #waiting = new Map<number, (place: Place) => void>();
  #next = 1;

  /** Returns a ticket to submit with the messages, and a promise of their place. */
  take(): { readonly ticket: number; readonly place: Promise<Place> } {
    const ticket = this.#next++;
    const place = new Promise<Place>((resolve) => this.#waiting.set(ticket, resolve));
    return { ticket, place };
  }

  /** Resolves the promise of a ticket. */
  settle(ticket: number, place: Place): void {
    this.#waiting.get(ticket)?.(place);
    this.#waiting.delete(ticket);
  }

  /** Resolves all open promises with the fault STOPPED, except those of the tickets in `but`. */
  stop(but: ReadonlySet<number> = new Set()): void {
    for (const ticket of [...this.#waiting.keys()])
      if (!but.has(ticket))
        this.settle(
          ticket,
          fail("STOPPED", "the host is stopping; the message may or may not be ordered"),
        );
  }
}
