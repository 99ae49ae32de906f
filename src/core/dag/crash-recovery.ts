import { type Author, assert } from "../base/index.ts";
import type { Ref } from "./block.ts";

/** What one peer shows about the rounds that this host may have signed. */
interface Claim {
  /** The newest block of this host that the peer has. */
  readonly mine: Ref | undefined;
  /** The peer's own newest block. */
  readonly theirs: Ref | undefined;
}

/**
 * Decides when a writer may sign again that lost its disk or its guard, or was restored from an old copy: it may have
 * signed rounds that it does not remember. It only follows until a parent quorum of other writers showed what they
 * have, and then signs two rounds above all of that. A correct one among them made a parent of anything that this host
 * released (`dag.md` §12).
 */
export class CrashRecovery {
  readonly #needed: number;
  /** Bound: one per writer. */
  readonly #claims = new Map<Author, Claim>();
  #isOpen: boolean;

  constructor(needed: number, isOpen: boolean) {
    assert(needed >= 1, "no writer clears itself");
    this.#needed = needed;
    this.#isOpen = isOpen;
  }

  /** Whether this host must not sign. */
  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Number of peers that have answered, and number of answers needed. */
  get progress(): { readonly answers: number; readonly needed: number } {
    return { answers: this.#claims.size, needed: this.#needed };
  }

  reopen(): void {
    this.#isOpen = true;
  }

  /** Records what a peer shows, in place of what it showed before. */
  claim(peer: Author, claim: Claim): void {
    assert((claim.theirs?.author ?? peer) === peer, "a peer shows its own newest block");
    this.#claims.set(peer, claim);
  }

  /**
   * Returns the first round that is safe to sign, once enough peers answered whose own newest blocks this host has
   * seen. A peer whose newest block never arrives, because it invented the round, does not count. A block of this host
   * that a peer shows counts at once, since only this host can have signed it.
   */
  resume(hasSeen: (ref: Ref) => boolean): number | undefined {
    if (!this.#isOpen) return undefined;
    const claims = [...this.#claims.values()];
    const seen = claims.filter(({ theirs }) => theirs === undefined || hasSeen(theirs));
    if (seen.length < this.#needed) return undefined;
    this.#isOpen = false;
    const own = claims.map(({ mine }) => mine?.round ?? 0);
    return Math.max(0, ...own, ...seen.map(({ theirs }) => theirs?.round ?? 0)) + 2;
  }
}
