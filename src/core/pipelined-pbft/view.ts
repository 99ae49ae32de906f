import { type Author, assert } from "../base/index.ts";
import type { BatchPoint } from "../consensus/index.ts";
import type { Ballots } from "./ballots.ts";
import { type Batch, follows } from "./batch.ts";
import type { Chain, FindRequest, Wanted } from "./chain.ts";
import { isNear, window } from "./config.ts";
import type { ViewState } from "./records.ts";
import type { RestoredState } from "./restored.ts";
import { highestTip, type NewView } from "./view-change.ts";
import type { Slot, Tip, Vote, VoteCertificate } from "./vote.ts";

/** The primary of a view: the role rotates among the `n` writers. */
export function primaryOf(view: number, n: number): Author {
  assert(n > 0, "a committee has writers");
  return (view % n) as Author;
}

/** A host's current view: its primary, the batch it builds on, and what was proposed and prepared in it. */
export class View {
  readonly number: number;
  /** False during a view change, until the new view starts. */
  readonly isActive: boolean;
  /** Proves the base of the view; `undefined` in the first view, and during a view change. */
  readonly newView: NewView | undefined;
  /** The batch on which the view builds. */
  readonly base: Tip;
  /**
   * Whether this host has the base from the primary itself, or may have voted in the view. Then it never takes another
   * base: on two of them, the votes of one quorum could accept two orders.
   */
  isBaseFinal = false;
  /**
   * Index → the first proposal for it. Bound: 32 indexes beyond the last accepted batch; acceptance removes those up to
   * it, and a new view all.
   */
  readonly proposed: Map<number, Batch> = new Map();
  /** Index → certificate of prepare votes. Bound: the same indexes as in `proposed`. */
  readonly prepared: Map<number, VoteCertificate> = new Map();

  constructor(state: Pick<ViewState, "view" | "isActive" | "newView"> & { readonly base: Tip }) {
    assert(
      (state.newView !== undefined) === (state.isActive && state.view > 0),
      "every active view except the first has a new-view message",
    );
    assert(
      (state.newView?.view ?? state.view) === state.view,
      "a view has its own new-view message",
    );
    assert(
      state.base.certificate !== undefined || state.base.view === 0,
      "the base of a view is proven",
    );
    this.number = state.view;
    this.isActive = state.isActive;
    this.newView = state.newView;
    this.base = state.base;
  }

  /** Restores the view from the log, with the proposals that this host voted for in it. */
  static restored({ state, base, proposals }: RestoredState): View {
    const view = new View({ ...state, base });
    view.isBaseFinal = true;
    for (const vote of state.votes) {
      const batch = proposals.get(vote.digest);
      if (vote.view !== view.number || vote.phase !== "prepare" || batch === undefined) continue;
      assert(batch.index === vote.index, "a vote names the index of its batch");
      view.proposed.set(vote.index, batch);
    }
    return view;
  }

  /**
   * Whether to enter a view with this new-view message. Another quorum of view changes may justify another base, and a
   * Byzantine writer may send that to some hosts. Proposals build on the base of the primary, so its message replaces
   * others until this host votes.
   */
  acceptsNewView({ view, changes }: NewView, isFromPrimary: boolean): boolean {
    if (view !== this.number || !this.isActive) return view >= this.number;
    return isFromPrimary && !this.isBaseFinal && highestTip(changes)?.digest !== this.base.digest;
  }

  /** Stores the first proposal for an index, here and in the chain. */
  keepProposal(batch: Batch, chain: Chain, find?: FindRequest): void {
    assert(this.isActive, "proposals are made in active views");
    if (this.proposed.has(batch.index)) return;
    this.proposed.set(batch.index, batch);
    chain.add(batch, find);
  }

  /** The primary's proposals, each with its vote. */
  proposals(
    ballots: Ballots,
    n: number,
  ): readonly { readonly batch: Batch; readonly vote: Vote }[] {
    return [...this.proposed.values()].flatMap((batch) => {
      const slot = { phase: "prepare", view: this.number, index: batch.index } as const;
      const vote = ballots.get(primaryOf(this.number, n), slot);
      return vote?.digest === batch.digest ? [{ batch, vote }] : [];
    });
  }

  /**
   * Returns the batch that the next proposal has to follow: the last one that this host voted for, or else the later of
   * the accepted one and the base. `undefined` while the base is missing.
   */
  last(chain: Chain, isVotedFor: (slot: Slot) => boolean): Batch | undefined {
    const { accepted } = chain;
    let last = this.#first(chain);
    for (let next = last; next !== undefined;) {
      last = next;
      const slot = { phase: "prepare", view: this.number, index: last.index + 1 } as const;
      next = isVotedFor(slot) ? this.proposed.get(slot.index) : undefined;
    }
    assert(
      last === undefined || last.index >= Math.max(accepted.index, this.base.index),
      "a view builds on its base and the accepted batches",
    );
    return last;
  }

  /** The batch that the first proposal in flight has to follow. */
  #first(chain: Chain): Batch | undefined {
    const { accepted } = chain;
    return accepted.index >= this.base.index ? accepted : chain.batch(this.base.digest);
  }

  /** The batches to complete. State transfer brings those that are further ahead. */
  wanted(chain: Chain, committed: BatchPoint | undefined): Wanted {
    const accepted = chain.accepted.index;
    const points = [...(committed ? [committed] : []), this.base, ...this.prepared.values()];
    const proposed: Batch[] = [];
    for (let last = this.#first(chain); last !== undefined;) {
      const next = this.proposed.get(last.index + 1);
      if (!next || !follows(next, last) || !this.isInWindow(next.index, accepted)) break;
      proposed.push(next);
      last = next;
    }
    return { certified: points.filter(({ index }) => isNear(index, accepted)), proposed };
  }

  /** Whether a new batch may be voted for. If the base already fills the window, one more is allowed, to accept it. */
  isInWindow(index: number, accepted: number): boolean {
    assert(index > accepted, "no writer votes for an accepted batch");
    return index <= Math.max(accepted + window, this.base.index + 1);
  }

  /** Drops proposals and certificates up to the last accepted batch. */
  forget(accepted: number): void {
    for (const byIndex of [this.proposed, this.prepared])
      for (const index of byIndex.keys()) if (index <= accepted) byIndex.delete(index);
  }
}
