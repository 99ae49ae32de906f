import { type Author, assert } from "../base/index.ts";
import { window } from "./config.ts";
import { isHigher, type Slot, type Vote, type VoteCertificate } from "./vote.ts";

/** Votes kept per writer: both phases of all batches in flight, in a few views. */
const votesPerWriter = 8 * window;

function slotKey({ phase, view, index }: Slot): string {
  return `${phase} ${view} ${index}`;
}

/** The first vote of each writer for each slot. */
export class Ballots {
  readonly #quorum: number;
  /** Bound: `votesPerWriter` (64) per writer; that of the earliest view and index is dropped. */
  readonly #votes: ReadonlyMap<Author, Map<string, Vote>>;

  constructor(authors: readonly Author[], quorum: number) {
    assert(quorum <= authors.length, "the whole committee is a quorum");
    assert(2 * quorum > authors.length, "two quorums share a writer");
    this.#quorum = quorum;
    this.#votes = new Map(authors.map((author) => [author, new Map<string, Vote>()]));
    assert(this.#votes.size === authors.length, "a quorum consists of different writers");
  }

  get size(): number {
    let size = 0;
    for (const votes of this.#votes.values()) size += votes.size;
    return size;
  }

  get capacity(): number {
    return this.#votes.size * votesPerWriter;
  }

  get(author: Author, slot: Slot): Vote | undefined {
    return this.#votes.get(author)?.get(slotKey(slot));
  }

  /** All stored votes of a writer, oldest first. */
  votesBy(author: Author): Iterable<Vote> {
    return this.#votes.get(author)?.values() ?? [];
  }

  /** The most recently stored vote of a writer. */
  newest(author: Author): Vote | undefined {
    let newest: Vote | undefined;
    for (const vote of this.votesBy(author)) newest = vote;
    assert((newest?.author ?? author) === author, "votes are stored under their author");
    return newest;
  }

  /** Index of a writer's latest commit vote; 0 if there is none. */
  committed(author: Author): number {
    let last = 0;
    for (const { phase, index } of this.votesBy(author)) if (phase === "commit") last = index;
    return last;
  }

  add(vote: Vote): void {
    const votes = this.#votes.get(vote.author);
    if (votes === undefined) return;
    assert((votes.get(slotKey(vote)) ?? vote).digest === vote.digest, "a writer votes once a slot");
    if (votes.size === votesPerWriter && !votes.has(slotKey(vote))) {
      // Anyone can replay a writer's votes of failed views. They must not displace its current ones.
      const earliest = [...votes.values()].reduce((a, b) => (isHigher(a, b) ? b : a));
      votes.delete(slotKey(earliest));
    }
    votes.set(slotKey(vote), vote);
  }

  /** The certificate for the slot and batch of `vote`; `undefined` until a quorum has voted for it. */
  certificate({ author: voter, phase, view, index, digest }: Vote): VoteCertificate | undefined {
    const slot = { phase, view, index };
    assert(this.get(voter, slot)?.digest === digest, "a vote is stored before it is counted");
    const votes = [...this.#votes.keys()].flatMap((author) => {
      const vote = this.get(author, slot);
      return vote?.digest === digest ? [{ author, signature: vote.signature }] : [];
    });
    if (votes.length < this.#quorum) return undefined;
    return { ...slot, digest, votes: votes.slice(0, this.#quorum) };
  }
}
