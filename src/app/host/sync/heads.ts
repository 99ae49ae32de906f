import type { Network } from "../../../core/committee/index.ts";
import { leaseOf } from "../../../core/crypto/index.ts";
import type { MirrorState } from "../../../core/mirror/index.ts";
import type { CertifiedHead } from "../store/index.ts";

/** Certified checkpoints remembered while their content is fetched. The oldest are dropped. */
const incompleteMax = 1000;

/** Tracks the newest certified checkpoint, and the newest one with all its content, which clients get as the head. */
export class Heads {
  readonly #quorum: number;
  #newest: CertifiedHead | undefined;
  #served: CertifiedHead | undefined;
  #leaseS = 0;
  /** Height up to which all content is stored locally. */
  #completeHeight: number;
  /**
   * Checkpoints newer than the served one, oldest first. Bound: `incompleteMax` (1000) checkpoints; the oldest is
   * dropped, and each is removed once its content is complete.
   */
  #incomplete: CertifiedHead[] = [];

  /** `stored` are the stored checkpoints, newest first. All content up to height `complete` is stored. */
  constructor(network: Network, stored: Iterable<CertifiedHead>, complete: number) {
    this.#quorum = network.quorum;
    this.#completeHeight = complete;
    for (const head of stored) {
      this.#incomplete.unshift(head);
      if (head.due.height <= complete || this.#incomplete.length > incompleteMax) break;
    }
    const newest = this.#incomplete.at(-1);
    if (newest !== undefined) this.#setNewest(newest);
    this.onComplete(complete);
  }

  get newest(): CertifiedHead | undefined {
    return this.#newest;
  }

  get served(): CertifiedHead | undefined {
    return this.#served;
  }

  /** Newest height that is certified and whose content is all stored locally. */
  get servedHeight(): number {
    return Math.min(this.#completeHeight, this.#newest?.due.height ?? 0);
  }

  /** Whether the epoch has ended and this host has its last certified checkpoint. Nothing follows in this epoch. */
  isOver({ membership, log }: Pick<MirrorState, "membership" | "log">): boolean {
    return membership.next !== undefined && this.#newest?.due.size === log.size;
  }

  /** When a quorum last confirmed that {@link newest} is the newest, POSIX seconds. */
  get leaseS(): number {
    return this.#leaseS;
  }

  #setNewest(head: CertifiedHead): void {
    this.#newest = head;
    this.#leaseS = leaseOf(head.note, this.#quorum);
  }

  /** Records a newly certified checkpoint. */
  onCertified(head: CertifiedHead): void {
    this.#setNewest(head);
    // A checkpoint that is certified again, with a newer lease, replaces the earlier one.
    this.#incomplete = this.#incomplete.filter(({ due }) => due.size !== head.due.size);
    this.#incomplete.push(head);
    if (this.#incomplete.length > incompleteMax) this.#incomplete.splice(0, 1);
    this.onComplete(this.#completeHeight);
  }

  /** Records a checkpoint that is older than the newest, and whose content is complete. */
  onOlderHead(head: CertifiedHead): void {
    if (head.due.size > (this.#served?.due.size ?? 0)) this.#served = head;
  }

  /** Records that all content up to `height` is stored, and serves the newest checkpoint up to that height. */
  onComplete(height: number): void {
    this.#completeHeight = height;
    for (let next = this.#incomplete[0]; next !== undefined; next = this.#incomplete[0]) {
      if (next.due.height > height) return;
      this.#served = next;
      this.#incomplete.shift();
    }
  }
}
