import { type Author, assert, fail, ok, type Result } from "../base/index.ts";
import type { Verifier } from "../crypto/index.ts";
import type { PbftConfig } from "./config.ts";
import {
  highestTip,
  isViewChangeSigned,
  type NewView,
  type ViewChange,
  verifyNewView,
  verifyTip,
  viewChangeBytes,
} from "./view-change.ts";
import type { Tip, VoteCertificate } from "./vote.ts";

/** A view change with the certificate of its tip. */
export type ProvenViewChange = ViewChange & { readonly certificate: VoteCertificate | undefined };

/** The latest view-change message of each writer. */
export class ViewChanges {
  readonly #config: PbftConfig;
  readonly #verifier: Verifier;
  /** Bound: one per writer; a later one replaces it. */
  readonly #changes = new Map<Author, ProvenViewChange>();

  constructor(config: PbftConfig, verifier: Verifier) {
    this.#config = config;
    this.#verifier = verifier;
  }

  get(author: Author): ProvenViewChange | undefined {
    return this.#changes.get(author);
  }

  /** View changes for this view or later ones. */
  from(view: number): readonly ViewChange[] {
    return [...this.#changes.values()].filter((change) => change.view >= view);
  }

  /** Signs and stores a view change of this host. */
  sign(
    { tip, ...target }: { readonly view: number; readonly tip: Tip; readonly isReturning: boolean },
    signer: { readonly self: Author; readonly sign: (message: Uint8Array) => Uint8Array },
  ): ProvenViewChange {
    const { certificate, ...name } = tip;
    const signature = signer.sign(viewChangeBytes(this.#config, { ...target, tip: name }));
    const change = { ...target, tip: name, author: signer.self, signature, certificate };
    this.#changes.set(signer.self, change);
    assert(this.#changes.size <= this.#config.keys.length, "only writers leave views");
    return change;
  }

  /**
   * Verifies and stores a peer's view change. Returns false if a stored one is as new. Error codes: BAD_SIGNATURE,
   * NOT_JUSTIFIED, NO_QUORUM.
   */
  add(change: ProvenViewChange): Result<boolean> {
    const { author, view, certificate } = change;
    if ((this.#changes.get(author)?.view ?? 0) >= view) return ok(false);
    const context = { config: this.#config, verifier: this.#verifier };
    if (!isViewChangeSigned(change, context.config, context.verifier))
      return fail("BAD_SIGNATURE", `writer ${author} did not sign a change to view ${view}`);
    const tip = verifyTip(change.tip, certificate, context);
    if (!tip.ok) return tip;
    this.#changes.set(author, change);
    assert(this.#changes.size <= this.#config.keys.length, "only writers leave views");
    return ok(true);
  }

  /**
   * Returns the new-view message and the base of a view once a quorum has sent view changes for it; `undefined` before.
   */
  newView(view: number): { readonly newView: NewView; readonly base: Tip } | undefined {
    const { quorum } = this.#config;
    assert(view > 0, "the first view has no new-view message");
    const changes = [...this.#changes.values()].filter((change) => change.view === view);
    if (changes.length < quorum) return undefined;
    const chosen = changes.slice(0, quorum);
    const highest = highestTip(chosen);
    const newView = {
      view,
      changes: chosen.map(({ certificate: _, ...change }) => change),
      certificate: chosen.find(({ tip }) => tip === highest)?.certificate,
    };
    const base = verifyNewView(newView, this.#config, this.#verifier);
    assert(base.ok, "verified view changes justify a new view");
    return { newView, base: base.value };
  }
}
