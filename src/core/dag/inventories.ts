import { type Author, assert, limits } from "../base/index.ts";
import { type Ref, refKey } from "./block.ts";

/** Blocks that peers advertise and this host lacks. Of each peer only its last list counts. */
export class Inventories {
  /** Bound: `inventoryRefsMax` per peer; its next inventory, arrival and the horizon remove them. */
  readonly #named = new Map<Author, Map<string, Ref>>();

  /** Replaces the list of `peer`. Returns the refs that fit its bound. */
  advertise(refs: readonly Ref[], peer: Author): readonly Ref[] {
    const kept = refs.slice(0, limits.inventoryRefsMax);
    this.#named.set(peer, new Map(kept.map((ref) => [refKey(ref), ref])));
    assert(this.#named.size <= limits.committeeWritersMax, "only writers advertise blocks");
    return kept;
  }

  /** Peers that advertise a block. */
  advertisers(key: string): Author[] {
    const peers: Author[] = [];
    for (const [peer, refs] of this.#named) if (refs.has(key)) peers.push(peer);
    return peers;
  }

  *entries(): Generator<{ readonly peer: Author; readonly key: string; readonly ref: Ref }> {
    for (const [peer, refs] of this.#named) for (const [key, ref] of refs) yield { peer, key, ref };
  }

  /** Removes a block that is no longer missing. */
  arrived(key: string): void {
    for (const refs of this.#named.values()) refs.delete(key);
  }

  /** Removes the blocks at or below the new horizon. */
  onHorizon(horizon: number): void {
    for (const refs of this.#named.values())
      for (const [key, ref] of refs) if (ref.round <= horizon) refs.delete(key);
  }
}
