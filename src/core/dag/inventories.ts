import { type Author, assert, limits } from "../base/index.ts";
import { type Ref, refKey } from "./block.ts";

/** Blocks that peers advertise and this host lacks. Only the latest list of each peer counts. */
export class Inventories {
  /** Bound: `inventoryRefsMax` per peer. A ref is removed by the peer's next inventory, its arrival, or the horizon. */
  readonly #advertised = new Map<Author, Map<string, Ref>>();

  /** Replaces the list of `peer`. Returns the refs that fit its bound. */
  advertise(refs: readonly Ref[], peer: Author): readonly Ref[] {
    const accepted = refs.slice(0, limits.inventoryRefsMax);
    this.#advertised.set(peer, new Map(accepted.map((ref) => [refKey(ref), ref])));
    assert(this.#advertised.size <= limits.committeeWritersMax, "only writers advertise blocks");
    return accepted;
  }

  /** Peers that advertise a block. */
  advertisers(key: string): Author[] {
    const peers: Author[] = [];
    for (const [peer, refs] of this.#advertised) if (refs.has(key)) peers.push(peer);
    return peers;
  }

  *entries(): Generator<{ readonly peer: Author; readonly key: string; readonly ref: Ref }> {
    for (const [peer, refs] of this.#advertised)
      for (const [key, ref] of refs) yield { peer, key, ref };
  }

  /** Removes a block that is no longer missing. */
  arrived(key: string): void {
    for (const refs of this.#advertised.values()) refs.delete(key);
  }

  /** Removes the blocks at or below the new horizon. */
  onHorizon(horizon: number): void {
    for (const refs of this.#advertised.values())
      for (const [key, ref] of refs) if (ref.round <= horizon) refs.delete(key);
  }
}
