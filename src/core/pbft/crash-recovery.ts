import { type Author, assert } from "../base/index.ts";
import { type PbftConfig, window } from "./config.ts";

/** How far the order is: the view, and the last batch that a quorum prepared. */
interface Place {
  readonly view: number;
  readonly index: number;
}

/** What a peer reports of the places for which this host may have voted. */
interface Claim {
  readonly view: number;
  /** The highest prepared batch that it knows. */
  readonly proven: Place;
  /** The newest vote of this host that it has. Only this host can have signed it, so it is proven too. */
  readonly mine?: Place | undefined;
}

/** How far beyond the proven view this host leaves for a view that only one peer claims. */
const unprovenViews = 2;

/**
 * Batches beyond the last proven one for which this host may have voted: a window that others prepared, and a window on
 * top of it.
 */
export const votedAheadMax: number = 2 * window + 2;

/**
 * Decides when a host that forgot its votes may vote again. Until then it counts among the f faulty ones. It must not
 * vote where it may have voted before: it waits for a view after those that n−f−1 others report, or until the order has
 * passed every batch that may have been in flight. A liar can report any view. Then only the second way is open, which
 * needs no liar.
 */
export class CrashRecovery {
  readonly #writers: number;
  readonly #needed: number;
  /** Bound: one per writer; only its first one counts. */
  readonly #claims = new Map<Author, Claim>();
  #isOpen: boolean;

  constructor({ quorum, keys }: Pick<PbftConfig, "quorum" | "keys">, isOpen: boolean) {
    assert(quorum > 0, "a quorum has writers");
    this.#writers = keys.length;
    // Together with this host they are a quorum. A single writer has no peer that could answer.
    this.#needed = Math.max(1, quorum - 1);
    this.#isOpen = isOpen;
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  get progress(): { readonly answers: number; readonly needed: number } {
    return { answers: this.#claims.size, needed: this.#needed };
  }

  reopen(): void {
    assert(!this.#isOpen, "a recovery begins once");
    this.#isOpen = true;
  }

  /** Takes a peer's report. The votes were forgotten before this start of the host, so the first report is enough. */
  claim(peer: Author, claim: Claim): void {
    if (!this.#claims.has(peer)) this.#claims.set(peer, claim);
    assert(this.#claims.size < this.#writers, "only other writers report");
  }

  /** Where the host may vote again at the earliest; `undefined` while too few peers have answered. */
  get floor(): Place | undefined {
    if (this.#claims.size < this.#needed) return undefined;
    const claims = [...this.#claims.values()];
    const provenView = Math.max(
      ...claims.flatMap(({ proven, mine }) => [proven.view, mine?.view ?? 0]),
    );
    return {
      view: Math.max(provenView, Math.min(this.#highestView, provenView + unprovenViews)),
      index: Math.max(...claims.map(({ proven }) => proven.index)) + votedAheadMax,
    };
  }

  /** The highest view that a peer reports, or from which it has a vote of this host. */
  get #highestView(): number {
    return Math.max(
      ...[...this.#claims.values()].flatMap(({ view, proven, mine }) => [
        ...[view, proven.view],
        mine?.view ?? 0,
      ]),
    );
  }

  /** Whether the host may vote again, with the order `at` this place. */
  isBack(at: Place): boolean {
    const { floor } = this;
    if (!this.#isOpen) return true;
    if (floor === undefined) return false;
    const isBeyond = at.view > this.#highestView || at.index >= floor.index;
    if (isBeyond) this.#isOpen = false;
    return isBeyond;
  }
}
