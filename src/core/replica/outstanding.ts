import { assert, defined } from "../base/index.ts";
import type { AcceptedBatch, Segment, Submission } from "../consensus/index.ts";

/**
 * Submissions of this host that are not ordered yet. Those left over when an epoch ends are submitted again in the next
 * one. The consensus algorithm gets tickets from this class, because the submitters' own are not unique: all
 * submissions that no caller waits for share ticket 0.
 */
export class OutstandingSubmissions {
  /** Bound: `pendingPayloadBytesMax`, plus the blocks in flight; ordering removes them. */
  readonly #open = new Map<number, { readonly ticket: number; readonly segment: Segment }>();
  #next = 1;

  /** Records a submission. Returns it with the ticket for the consensus algorithm. */
  add({ ticket, segment }: Submission): Submission {
    const ownTicket = this.#next++;
    this.#open.set(ownTicket, { ticket, segment });
    assert(this.#open.size < this.#next, "every submission has a ticket of its own");
    return { ticket: ownTicket, segment };
  }

  /** Removes the submissions that a batch ordered. Returns the batch with the tickets of their submitters. */
  ordered(batch: AcceptedBatch): AcceptedBatch {
    if (batch.payloads.every(({ tickets }) => tickets.length === 0)) return batch;
    const areComplete = batch.payloads.every(
      ({ tickets, segments }) => tickets.length === 0 || tickets.length === segments.length,
    );
    assert(areComplete, "an own payload has a ticket for each segment");
    const payloads = batch.payloads.map((payload) => ({
      ...payload,
      tickets: payload.tickets.map((ownTicket) => (ownTicket === 0 ? 0 : this.#settle(ownTicket))),
    }));
    return { ...batch, payloads };
  }

  #settle(ownTicket: number): number {
    const { ticket } = defined(this.#open.get(ownTicket), "the submission of a ticket");
    this.#open.delete(ownTicket);
    return ticket;
  }

  /** Oldest first. */
  get open(): readonly Submission[] {
    return [...this.#open.values()];
  }
}
