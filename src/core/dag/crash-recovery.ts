import { type Author, assert } from "../base/index.ts";
import type { Ref } from "./block.ts";

/** What one peer reports about the rounds that this host may have signed. */
interface Claim {
  /** The newest block of this host that the peer has. */
  readonly mine: Ref | undefined;
  /** The peer's own newest block. */
  readonly theirs: Ref | undefined;
}

/**
 * Decides when a writer may sign again after it lost its disk or its guard (the last-signed record), or was restored
 * from an old copy: it may have signed rounds that it does not remember. It only follows until a parent quorum of other
 * writers have reported what they have, and then signs two rounds above all of that. A correct one among them has
 * referenced every block that this host released (`dag.md` §12).
 */
export class CrashRecovery {
  readonly #needed: number;
  /** Bound: one per writer. */
  readonly #claims = new Map<Author, Claim>();
  #isRecovering: boolean;

  constructor(needed: number, isRecovering: boolean) {
    assert(needed >= 1, "recovery needs a report from a peer");
    this.#needed = needed;
    this.#isRecovering = isRecovering;
  }

  /** Whether recovery is in progress, so that this host must not sign. */
  get isRecovering(): boolean {
    return this.#isRecovering;
  }

  /** Number of peers that have reported, and number of reports needed. */
  get progress(): { readonly answers: number; readonly needed: number } {
    return { answers: this.#claims.size, needed: this.#needed };
  }

  restart(): void {
    this.#isRecovering = true;
  }

  /** Records a peer's report, replacing its previous one. */
  claim(peer: Author, claim: Claim): void {
    assert((claim.theirs?.author ?? peer) === peer, "a peer reports its own newest block");
    this.#claims.set(peer, claim);
  }

  /**
   * Returns the first round that is safe to sign, once enough peers have reported whose own newest blocks this host has
   * seen. A peer whose newest block never arrives, because it invented the round, does not count. A block of this host
   * that a peer reports counts at once, since only this host can have signed it.
   */
  resume(hasSeen: (ref: Ref) => boolean): number | undefined {
    if (!this.#isRecovering) return undefined;
    const claims = [...this.#claims.values()];
    const confirmed = claims.filter(({ theirs }) => theirs === undefined || hasSeen(theirs));
    if (confirmed.length < this.#needed) return undefined;
    this.#isRecovering = false;
    const ownRounds = claims.map(({ mine }) => mine?.round ?? 0);
    return Math.max(0, ...ownRounds, ...confirmed.map(({ theirs }) => theirs?.round ?? 0)) + 2;
  }
}
