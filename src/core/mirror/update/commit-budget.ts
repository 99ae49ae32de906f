import { assert, limits, type PublicKey } from "../../base/index.ts";

/** The total size of some change lists. */
interface Lists {
  readonly bytes: number;
  readonly changes: number;
}

const none: Lists = { bytes: 0, changes: 0 };

/**
 * Bounds what one commit publishes: of one publisher as much as the longest change list may hold, of all together twice
 * that. A commit executes as a whole, in memory. A publisher that saves up updates for one commit delays only its own:
 * those beyond the bound are refused as `busy`.
 */
export class PublishingBudget {
  /** Bound: one batch: the publishers with updates in it. */
  readonly #byPublisher = new Map<PublicKey, Lists>();
  #all = none;

  /** Reserves room for a list of `bytes` before it is read. Returns false if there is none. */
  takeBytes(publisher: PublicKey, bytes: number): boolean {
    return this.#take(publisher, { bytes, changes: 0 });
  }

  /** Reserves room for the changes of a list. Returns false if there is none. */
  takeChanges(publisher: PublicKey, changes: number): boolean {
    return this.#take(publisher, { bytes: 0, changes });
  }

  #take(publisher: PublicKey, more: Lists): boolean {
    assert(more.bytes >= 0 && more.changes >= 0, "room is taken and never given back");
    const own = sum(this.#byPublisher.get(publisher) ?? none, more);
    const all = sum(this.#all, more);
    assert(own.bytes <= all.bytes && own.changes <= all.changes, "all have what each has");
    if (!fits(own, 1) || !fits(all, 2)) return false;
    this.#byPublisher.set(publisher, own);
    this.#all = all;
    return true;
  }
}

function sum(a: Lists, b: Lists): Lists {
  return { bytes: a.bytes + b.bytes, changes: a.changes + b.changes };
}

function fits({ bytes, changes }: Lists, times: number): boolean {
  return bytes <= times * limits.changeListBytesMax && changes <= times * limits.changesMax;
}
