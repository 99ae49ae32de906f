import { type Author, assert, limits } from "../base/index.ts";
import { type Ref, refKey } from "./block.ts";

/**
 * The newest dropped block of each author, to be fetched later. This host drops blocks while it is behind, or when the
 * quota for suspended blocks is full.
 */
export class Tips {
  /** Bound: one block per writer; a newer one replaces it. */
  readonly #dropped = new Map<Author, Ref>();

  remember(ref: Ref): void {
    const tip = this.#dropped.get(ref.author);
    if (tip === undefined || ref.round > tip.round) this.#dropped.set(ref.author, ref);
    assert(this.#dropped.size <= limits.committeeWritersMax, "there is one tip per writer");
  }

  has(ref: Ref): boolean {
    const tip = this.#dropped.get(ref.author);
    return tip !== undefined && refKey(tip) === refKey(ref);
  }

  get all(): readonly Ref[] {
    return [...this.#dropped.values()];
  }
}
