import { type Author, assert, limits } from "../base/index.ts";
import { type Ref, refKey } from "./block.ts";

/**
 * Blocks that peers advertise and this host has yet to fetch. A block leaves the lists when it is received, admitted or
 * not, so that blocks with invented ancestors cannot keep the others from being fetched.
 */
export class Inventories {
  /** Bound: `inventoryRefsMax` per peer. A ref is removed by the peer's next inventory, its arrival, or the horizon. */
  readonly #advertised = new Map<Author, Map<string, Ref>>();

  /** Replaces the list of `peer`. */
  advertise(refs: readonly Ref[], peer: Author): void {
    const accepted = refs.slice(0, limits.inventoryRefsMax);
    this.#advertised.set(peer, new Map(accepted.map((ref) => [refKey(ref), ref])));
    assert(this.#advertised.size <= limits.committeeWritersMax, "only writers advertise blocks");
  }

  hasPending(peer: Author): boolean {
    return (this.#advertised.get(peer)?.size ?? 0) > 0;
  }

  /** Peers that advertise a block. */
  advertisers(key: string): Author[] {
    const peers: Author[] = [];
    for (const [peer, refs] of this.#advertised) if (refs.has(key)) peers.push(peer);
    return peers;
  }

  /** Returns one list per peer. */
  lists(): Ref[][] {
    return [...this.#advertised.values()].map((refs) => [...refs.values()]);
  }

  arrived(key: string): void {
    for (const refs of this.#advertised.values()) refs.delete(key);
  }

  /** Removes the blocks at or below the new horizon. */
  onHorizon(horizon: number): void {
    for (const refs of this.#advertised.values())
      for (const [key, ref] of refs) if (ref.round <= horizon) refs.delete(key);
  }
}
