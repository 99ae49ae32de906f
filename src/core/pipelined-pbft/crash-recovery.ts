import { type Author, assert } from "../base/index.ts";
import { type PbftConfig, window } from "./config.ts";

/** A position in the order: the view, and the last batch that a quorum prepared. */
interface OrderPosition {
  readonly view: number;
  readonly index: number;
}

/** What a peer reports about the positions at which this host may have voted. */
interface Claim {
  readonly view: number;
  /** The highest prepared batch that it knows. */
  readonly proven: OrderPosition;
  /** The newest vote of this host that it has. Only this host can have signed it, so it is proven too. */
  readonly mine?: OrderPosition | undefined;
}

/** How many views beyond the proven one this host advances for a view that only one peer claims. */
const unprovenViews = 2;

/**
 * Batches beyond the last proven one for which this host may have voted: a window that others prepared, and a window on
 * top of it.
 */
export const votedAheadMax: number = 2 * window + 2;

/**
 * Decides when a host that forgot its votes may vote again. It counts among the f faulty ones for the whole epoch,
 * because what it signed stays valid. It must not vote where it may have voted before: it waits for a view after those
 * that n−f−1 others report, or until the order has passed every batch that may have been in flight. A Byzantine peer can
 * report any view. Then only the second condition can be met, which does not depend on that peer.
 */
export class CrashRecovery {
  readonly #writers: number;
  readonly #needed: number;
  /** Bound: one per writer; only its first one counts. */
  readonly #claims = new Map<Author, Claim>();
  #isRecovering: boolean;

  constructor({ quorum, keys }: Pick<PbftConfig, "quorum" | "keys">, isRecovering: boolean) {
    assert(quorum > 0, "a quorum has writers");
    this.#writers = keys.length;
    // Together with this host they are a quorum. A single writer has no peer that could report.
    this.#needed = Math.max(1, quorum - 1);
    this.#isRecovering = isRecovering;
  }

  get isRecovering(): boolean {
    return this.#isRecovering;
  }

  get progress(): { readonly answers: number; readonly needed: number } {
    return { answers: this.#claims.size, needed: this.#needed };
  }

  restart(): void {
    assert(!this.#isRecovering, "a recovery begins once");
    this.#isRecovering = true;
  }

  /** Records a peer's report. The votes were forgotten before this start of the host, so the first report is enough. */
  claim(peer: Author, claim: Claim): void {
    if (!this.#claims.has(peer)) this.#claims.set(peer, claim);
    assert(this.#claims.size < this.#writers, "only other writers report");
  }

  /** The earliest position at which the host may vote again; `undefined` while too few peers have reported. */
  get floor(): OrderPosition | undefined {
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
        view,
        proven.view,
        mine?.view ?? 0,
      ]),
    );
  }

  /** Whether the host may vote again, now that the order is at `position`. If so, the recovery ends. */
  tryFinish(position: OrderPosition): boolean {
    const { floor } = this;
    if (!this.#isRecovering) return true;
    if (floor === undefined) return false;
    const isBeyond = position.view > this.#highestView || position.index >= floor.index;
    if (isBeyond) this.#isRecovering = false;
    return isBeyond;
  }
}
