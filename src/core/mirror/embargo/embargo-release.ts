import { defined, type PublicKey } from "../../base/index.ts";
import type { Executing, MirrorConfig } from "../execution.ts";
import type { Ledger } from "../ledger.ts";
import type { PendingUpdate } from "../state.ts";
import { isTooLong } from "../update/commit-budget.ts";
import type { PendingUpdates } from "../update/pending-updates.ts";
import { mayWrite } from "../update/policy.ts";
import type { SignedUpdate } from "../update/update.ts";
import { mayRelease } from "./embargo-terms.ts";
import type { DecryptedEmbargo, Embargoes } from "./embargoes.ts";

interface EmbargoReleaseDeps {
  readonly ledger: Ledger;
  readonly config: MirrorConfig;
  readonly pending: PendingUpdates;
  readonly embargoes: Embargoes;
  readonly publishIfReady: (pending: PendingUpdate) => Executing<void>;
}

/** Turns the decrypted updates of an ended embargo into pending updates, one at a time, and publishes them. */
export class EmbargoRelease {
  readonly #deps: EmbargoReleaseDeps;

  constructor(deps: EmbargoReleaseDeps) {
    this.#deps = deps;
  }

  /** Releases the next update of each decrypted embargo whose previous update is no longer pending. */
  releaseNext(): void {
    const { embargoes, pending } = this.#deps;
    for (const released of embargoes.releasable((id) => pending.has(id))) this.#release(released);
  }

  #release({ embargo, updates, approvedBy }: DecryptedEmbargo): void {
    const { ledger, embargoes, pending } = this.#deps;
    const owner = defined(
      ledger.state.embargoes.get(embargo),
      "an embargo that releases something",
    );
    for (const wire of updates) {
      const update = pending.verify(wire);
      if (
        !update.ok ||
        !mayRelease(owner, update.value.record) ||
        isTooLong(update.value, ledger.state)
      )
        return embargoes.invalidate(embargo);
      if (pending.isKnown(update.value.id)) continue;
      embargoes.recordRelease(embargo, update.value.id);
      pending.add(update.value, { heldBy: [], approvedBy });
      ledger.events.push({ type: "accepted", update: update.value, author: undefined });
      return;
    }
    embargoes.recordRelease(embargo, undefined);
  }

  /** Retries released updates that exceeded an earlier commit's budget, or whose publisher lacked permission. */
  *publishReleased(): Executing<void> {
    const { ledger, config, pending, publishIfReady } = this.#deps;
    for (const embargo of ledger.state.embargoes.values()) {
      const { policy, tsMs } = ledger.state;
      const update = embargo.releasedUpdate && pending.get(embargo.releasedUpdate);
      if (!update || update.heldBy.size < config.heldQuorum) continue;
      if (!mayWrite(policy, embargo, tsMs)) continue;
      yield* pending.runUnit(update, () => publishIfReady(update));
    }
  }

  /**
   * Begins, reschedules or withdraws the embargo on the tree of a published update. A withdrawal refuses the update that
   * the embargo had already released.
   */
  onPublished(
    update: SignedUpdate,
    {
      approvedBy,
      treeExists,
    }: { readonly approvedBy: Iterable<PublicKey>; readonly treeExists: boolean },
  ): void {
    const { embargoes, pending } = this.#deps;
    const releasedId = embargoes.onPublished(update, { approvedBy, treeExists });
    const withdrawn = releasedId && pending.get(releasedId);
    if (withdrawn) pending.finish(pending.decode(withdrawn), "refused");
  }
}
