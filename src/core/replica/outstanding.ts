import { assert, defined } from "../base/index.ts";
import type { AcceptedBatch, Segment, Submission } from "../consensus/index.ts";

/**
 * Submissions of this host that are not executed yet. Those left over when an epoch ends are submitted again in the next
 * one. The consensus algorithm gets tickets from this class, because the submitters' own are not unique: all
 * submissions that no caller waits for share ticket 0.
 */
export class OutstandingSubmissions {
  /** Bound: `pendingPayloadBytesMax`, plus the blocks in flight or queued for execution, which removes them. */
  readonly #open = new Map<number, { readonly ticket: number; readonly segment: Segment }>();
  /** Batch → its tickets. It is void if an earlier one ends the epoch. Bound: the queue of execution. */
  readonly #queued = new Map<number, readonly number[]>();
  /** The unexecuted batches with submissions, deferred ones too. Bound: the open submissions. */
  readonly #decided = new Set<number>();
  #next = 1;

  /** Records a submission. Returns it with the ticket for the consensus algorithm. */
  add({ ticket, segment }: Submission): Submission {
    const ownTicket = this.#next++;
    this.#open.set(ownTicket, { ticket, segment });
    assert(this.#open.size < this.#next, "every submission has a ticket of its own");
    return { ticket: ownTicket, segment };
  }

  /** Notes a batch of the order, which may reach the queue of execution much later. */
  onDecided({ index, payloads }: AcceptedBatch): void {
    if (payloads.some(({ tickets }) => tickets.length > 0)) this.#decided.add(index);
  }

  /** Notes the submissions that a batch ordered. Returns the batch with the tickets of their submitters. */
  ordered(batch: AcceptedBatch): AcceptedBatch {
    if (batch.payloads.every(({ tickets }) => tickets.length === 0)) return batch;
    const areComplete = batch.payloads.every(
      ({ tickets, segments }) => tickets.length === 0 || tickets.length === segments.length,
    );
    assert(areComplete, "an own payload has a ticket for each segment");
    this.#queued.set(
      batch.index,
      batch.payloads.flatMap(({ tickets }) => tickets),
    );
    const payloads = batch.payloads.map((payload) => ({
      ...payload,
      tickets: payload.tickets.map((ownTicket) =>
        ownTicket === 0 ? 0 : this.#ticketOf(ownTicket),
      ),
    }));
    return { ...batch, payloads };
  }

  #ticketOf(ownTicket: number): number {
    return defined(this.#open.get(ownTicket), "the submission of a ticket").ticket;
  }

  /** Removes the submissions of a batch. */
  executed(index: number): void {
    for (const ownTicket of this.#queued.get(index) ?? []) this.#open.delete(ownTicket);
    this.#queued.delete(index);
    this.#decided.delete(index);
  }

  /**
   * Whether two batches with submissions wait for execution. The budget of a commit bounds one batch, and ordering one
   * takes milliseconds, so further submissions should wait and share a batch. Other writers' batches never count.
   */
  get isBacklogged(): boolean {
    return this.#decided.size >= 2;
  }

  get unordered(): readonly Submission[] {
    const queued = new Set([...this.#queued.values()].flat());
    return [...this.#open].flatMap(([ownTicket, one]) => (queued.has(ownTicket) ? [] : one));
  }

  /** Oldest first. */
  get open(): readonly Submission[] {
    return [...this.#open.values()];
  }
}
