import { assert, limits, type PublicKey } from "../../base/index.ts";

/** The total size of some change lists. */
interface Usage {
  readonly bytes: number;
  readonly changes: number;
}

const none: Usage = { bytes: 0, changes: 0 };

/**
 * Bounds what one commit publishes: per publisher as much as the longest change list may hold, and twice that in total.
 * A commit executes as a whole, in memory. A publisher that accumulates updates for one commit delays only its own:
 * those beyond the bound are refused as `busy`. A queue would need rounds of its own in an idle network, and under a
 * limit on pending updates one honest list of the maximum size would lock out all others.
 */
export class PublishingBudget {
  /** Bound: one entry per publisher with updates in the batch. */
  readonly #byPublisher = new Map<PublicKey, Usage>();
  #total = none;

  /** Reserves budget for a list of `bytes` before it is read. Returns false if too little is left. */
  takeBytes(publisher: PublicKey, bytes: number): boolean {
    return this.#take(publisher, { bytes, changes: 0 });
  }

  /** Reserves budget for the changes of a list. Returns false if too little is left. */
  takeChanges(publisher: PublicKey, changes: number): boolean {
    return this.#take(publisher, { bytes: 0, changes });
  }

  #take(publisher: PublicKey, more: Usage): boolean {
    assert(more.bytes >= 0 && more.changes >= 0, "budget is never returned");
    const own = sum(this.#byPublisher.get(publisher) ?? none, more);
    const total = sum(this.#total, more);
    assert(
      own.bytes <= total.bytes && own.changes <= total.changes,
      "the total includes each publisher's usage",
    );
    if (!fits(own, 1) || !fits(total, 2)) return false;
    this.#byPublisher.set(publisher, own);
    this.#total = total;
    return true;
  }
}

function sum(a: Usage, b: Usage): Usage {
  return { bytes: a.bytes + b.bytes, changes: a.changes + b.changes };
}

function fits({ bytes, changes }: Usage, times: number): boolean {
  return bytes <= times * limits.changeListBytesMax && changes <= times * limits.changesMax;
}
