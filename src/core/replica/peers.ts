import { type Author, assert, KeyedRateLimiter, type LinkId, limits } from "../base/index.ts";

/** A writer that is linked to this host. */
export interface Peer {
  readonly author: Author;
  readonly link: LinkId;
  /**
   * Whether it has completed the handshake. If so, it receives broadcasts. A block pushed earlier would arrive out of
   * order, and the peer would ban this host for it.
   */
  isReady: boolean;
}

/** Time after which one fault is forgiven, milliseconds. */
const forgivenMs = 5000;

/** The linked writers, whether each has completed the handshake, and how many faults it committed. */
export class Peers {
  /** Bound: one per writer; a lost link or too many faults remove it. */
  readonly #peers = new Map<Author, Peer>();
  /** Counted for the author, not for its link: a reconnect clears nothing. */
  readonly #faults = new KeyedRateLimiter<Author>({
    everyMs: forgivenMs,
    burst: limits.peerFaultsMax,
  });

  up(peer: Author, session: number): void {
    this.#peers.set(peer, { author: peer, link: { peer, session }, isReady: false });
    assert(this.#peers.size < limits.committeeWritersMax, "peers are the other writers");
  }

  down(peer: Author): void {
    this.#peers.delete(peer);
  }

  get(peer: Author): Peer | undefined {
    return this.#peers.get(peer);
  }

  get ready(): Set<Author> {
    const authors = new Set<Author>();
    for (const { isReady, author } of this.#peers.values()) if (isReady) authors.add(author);
    return authors;
  }

  /** Links to some of the peers. */
  linksTo(peers: Iterable<Author>): readonly LinkId[] {
    return [...peers].flatMap((peer) => this.#peers.get(peer)?.link ?? []);
  }

  /**
   * Counts a fault. Returns true if it is severe or exceeds the limit: the peer is then removed, and its queued frames
   * are ignored.
   */
  countFault({ author }: Peer, isSevere: boolean, nowMs: number): boolean {
    assert(this.#peers.has(author), "faults are counted while there is a link");
    if (this.#faults.take(author, nowMs) && !isSevere) return false;
    this.#peers.delete(author);
    return true;
  }
}
