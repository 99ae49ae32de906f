import type { Author } from "../base/index.ts";
import type { Status } from "./messages.ts";
import { compareVotes, type Vote } from "./vote.ts";

/** A linked writer whose handshake has arrived. All of it is claimed, so it decides only whom to ask or wait for. */
export interface Peer {
  readonly author: Author;
  decided: number;
  isRecovering: boolean;
  /** The height at which it waits for a first proposal, if any. */
  waitsAt: number | undefined;
  /** How far its clock was ahead of this host's in its last status, milliseconds. */
  offsetMs: number;
  /** Its last fetch that this host has responded to, and this host's height then. */
  served: { readonly id: number; readonly atMs: number; readonly height: number } | undefined;
}

/** What this writer knows of the others. */
export class Peers {
  /** Bound: one per linked writer; undefined before its first status. */
  readonly #linked = new Map<Author, Peer | undefined>();
  /** Bound: one per writer: its newest vote, unverified. It outlasts the link, for a writer that restarts. */
  readonly #newestVotes = new Map<Author, Vote>();

  get linked(): readonly Author[] {
    return [...this.#linked.keys()];
  }

  /** The peers whose handshake has arrived. */
  get ready(): readonly Peer[] {
    return [...this.#linked.values()].filter((peer) => peer !== undefined);
  }

  isLinked(author: Author): boolean {
    return this.#linked.has(author);
  }

  get(author: Author): Peer | undefined {
    return this.#linked.get(author);
  }

  up(author: Author): void {
    this.#linked.set(author, undefined);
  }

  down(author: Author): void {
    this.#linked.delete(author);
  }

  onStatus(author: Author, status: Status, wallMs: number): Peer {
    const { decided, isRecovering, isWaiting, clockMs } = status;
    const waitsAt = isWaiting ? decided + 1 : undefined;
    const served = this.get(author)?.served;
    const peer = { author, decided, isRecovering, waitsAt, offsetMs: clockMs - wallMs, served };
    this.#linked.set(author, peer);
    return peer;
  }

  onVote(peer: Peer, vote: Vote): void {
    peer.decided = Math.max(peer.decided, vote.height - 1);
    const newest = this.#newestVotes.get(peer.author);
    if (newest === undefined || compareVotes(vote, newest) > 0)
      this.#newestVotes.set(peer.author, vote);
  }

  newestVoteOf(author: Author): Vote | undefined {
    return this.#newestVotes.get(author);
  }

  /** The highest index that at least `count` peers claim to have decided; 0 if there are fewer peers. */
  decidedBy(count: number): number {
    return this.ready.map(({ decided }) => decided).sort((a, b) => b - a)[count - 1] ?? 0;
  }
}
