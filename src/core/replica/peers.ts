import { Allowance, type Author, assert, type LinkName, limits } from "../base/index.ts";

/** A writer that is linked to this host. */
export interface Peer {
  readonly author: Author;
  readonly link: LinkName;
  /** Whether it has completed the handshake. If so, it receives broadcasts. */
  greeted: boolean;
}

/** Time after which one fault is forgiven, milliseconds. */
const forgivenMs = 5000;

/** The linked writers, whether each has completed the handshake, and how many faults it committed. */
export class Peers {
  /** Bound: one per writer; a lost link or too many faults remove it. */
  readonly #peers = new Map<Author, Peer>();
  /** Counted for the author, not for its link: a reconnect clears nothing. */
  readonly #faults = new Allowance<Author>({ everyMs: forgivenMs, atOnce: limits.peerFaultsMax });

  up(peer: Author, session: number): void {
    this.#peers.set(peer, { author: peer, link: { peer, session }, greeted: false });
    assert(this.#peers.size < limits.committeeWritersMax, "peers are the other writers");
  }

  down(peer: Author): void {
    this.#peers.delete(peer);
  }

  get(peer: Author): Peer | undefined {
    return this.#peers.get(peer);
  }

  get greeted(): Set<Author> {
    const authors = new Set<Author>();
    for (const { greeted, author } of this.#peers.values()) if (greeted) authors.add(author);
    return authors;
  }

  /** Links to some of the peers. */
  linksTo(peers: Iterable<Author>): readonly LinkName[] {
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
