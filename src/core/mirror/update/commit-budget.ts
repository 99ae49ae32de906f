import { assert, limits, type PublicKey } from "../../base/index.ts";
import type { MirrorState } from "../state.ts";
import type { SignedUpdate } from "./update.ts";

/** The total size of some change lists. */
interface Usage {
  readonly bytes: number;
  readonly changes: number;
  /** The size of the directory nodes that they have written. */
  readonly nodeBytes: number;
}

type Budgeted = Pick<MirrorState, "commitChanges">;

const none: Usage = { bytes: 0, changes: 0, nodeBytes: 0 };

/** The replacement of a file whose path has 80 bytes. */
const listBytesPerChange = 160;
/** A change in a large directory rewrites about this much, if many others are made with it. */
const nodeBytesPerChange = 512;

/** The directory nodes that one publisher can write in a commit, bytes. The largest budget has no such bound. */
function nodeBytesMaxOf({ commitChanges }: Budgeted): number {
  return commitChanges < limits.changesMax
    ? nodeBytesPerChange * commitChanges
    : Number.POSITIVE_INFINITY;
}

/** The longest change list that a network takes, bytes. It is in proportion to the changes. */
export function listBytesMaxOf({ commitChanges }: Budgeted): number {
  return commitChanges < limits.changesMax
    ? listBytesPerChange * commitChanges
    : limits.changeListBytesMax;
}

/** Whether the signed size of a change list exceeds the budget. Such an update never becomes pending, so no host fetches it. */
export function isTooLong({ record }: Pick<SignedUpdate, "record">, state: Budgeted): boolean {
  return record.changes.bytes > listBytesMaxOf(state);
}

/**
 * What a byte of a change list counts for in a host's quotas. They are sized for the largest budget, and shrink with a
 * smaller one.
 */
export function quotaWeightOf({ commitChanges }: Budgeted): number {
  return Math.floor(limits.changesMax / commitChanges);
}

/**
 * Bounds what one commit publishes: per publisher as much as the longest change list may hold, and twice that in total.
 * A commit executes as a whole, in memory. A publisher that accumulates updates for one commit delays only its own:
 * those beyond the bound are refused as `busy`. A queue would need rounds of its own in an idle network, and under a
 * limit on pending updates one honest list of the maximum size would lock out all others.
 */
export class PublishingBudget {
  readonly #max: Usage;
  /** Bound: one entry per publisher with updates in the batch. */
  readonly #byPublisher = new Map<PublicKey, Usage>();
  #total = none;

  constructor(state: Budgeted) {
    this.#max = {
      bytes: listBytesMaxOf(state),
      changes: state.commitChanges,
      nodeBytes: nodeBytesMaxOf(state),
    };
  }

  /** Reserves budget for a list of `bytes` before it is read. Returns false if too little is left. */
  takeBytes(publisher: PublicKey, bytes: number): boolean {
    return this.#take(publisher, { ...none, bytes });
  }

  /** Reserves budget for the changes of a list. Returns false if too little is left. */
  takeChanges(publisher: PublicKey, changes: number): boolean {
    return this.#take(publisher, { ...none, changes });
  }

  /** Returns what a publisher has reserved and not used. */
  refundChanges(publisher: PublicKey, changes: number): void {
    this.#take(publisher, { ...none, changes: -changes });
  }

  /** The bytes of nodes that a publisher can still write, and whether that is its whole budget. */
  nodeBytesLeft(publisher: PublicKey): { readonly bytes: number; readonly isWhole: boolean } {
    const { nodeBytes: max } = this.#max;
    const own = this.#byPublisher.get(publisher) ?? none;
    const bytes = Math.min(max - own.nodeBytes, 2 * max - this.#total.nodeBytes);
    return { bytes, isWhole: bytes === max };
  }

  /** Charges at most {@link nodeBytesLeft}. */
  takeNodeBytes(publisher: PublicKey, nodeBytes: number): void {
    this.#take(publisher, { ...none, nodeBytes });
  }

  #take(publisher: PublicKey, more: Usage): boolean {
    const own = sum(this.#byPublisher.get(publisher) ?? none, more);
    const total = sum(this.#total, more);
    assert(own.changes >= 0, "only what was reserved is returned");
    assert(
      own.bytes <= total.bytes && own.changes <= total.changes,
      "the total includes each publisher's usage",
    );
    if (!this.#fits(own, 1) || !this.#fits(total, 2)) return false;
    this.#byPublisher.set(publisher, own);
    this.#total = total;
    return true;
  }

  #fits({ bytes, changes }: Usage, times: number): boolean {
    return bytes <= times * this.#max.bytes && changes <= times * this.#max.changes;
  }
}

function sum(a: Usage, b: Usage): Usage {
  return {
    bytes: a.bytes + b.bytes,
    changes: a.changes + b.changes,
    nodeBytes: a.nodeBytes + b.nodeBytes,
  };
}
