import { type Author, assert, type Digest, limits } from "../base/index.ts";
import type { CommitVote, SignedHeader, VerifiedBlock } from "./block.ts";

/** Commit indexes beyond the newest certificate for which votes are kept, one per writer and index. */
export const indexesKept = 2000;
assert(indexesKept > limits.commitLagMax, "a host that lags behind counts the newest votes");

/**
 * Proves that at least f+1 writers endorse a commit, by the signed headers that hold their votes. One of these writers
 * is honest, and an honest writer votes only for commits that it made or adopted. Waiting for more votes could block: f
 * writers may withhold theirs while others are offline. After a fork it is the checkpoint, cosigned by n−f writers,
 * that exposes f+1 Byzantine writers.
 */
export interface CommitCertificate {
  readonly index: number;
  readonly digest: Digest;
  readonly voters: readonly SignedHeader[];
}

/** Collects the commit votes in blocks: they show how far honest writers are, and certify commits (`dag.md` §11). */
export class CommitVotes {
  readonly #validity: number;
  /** By author: the highest index that it voted for. Bound: one index per writer. */
  readonly #highest: number[];
  #endorsedIndex = 0;
  /**
   * Index → digest → author → header. Bound: `indexesKept` (2000) indexes beyond the newest certificate, with one vote
   * per writer and index; a certificate removes those up to it.
   */
  readonly #votes = new Map<number, Map<Digest, Map<Author, SignedHeader>>>();
  #certified: CommitCertificate | undefined;
  /** Votes up to this index are ignored, because this host had these commits when it started. */
  #startIndex = 0;

  /** `validity` is f+1: any set of that many of the `n` writers includes an honest one. */
  constructor(n: number, validity: number) {
    assert(validity >= 1 && validity <= n, "the committee can certify a commit");
    this.#validity = validity;
    this.#highest = new Array<number>(n).fill(0);
  }

  /** Largest index that f+1 writers reached with their votes: an honest writer is that far, whatever f others claim. */
  get endorsedIndex(): number {
    return this.#endorsedIndex;
  }

  /** Number of indexes beyond the newest certificate that have votes. */
  get size(): number {
    return this.#votes.size;
  }

  /** The newest commit with f+1 votes on one digest. */
  get certified(): CommitCertificate | undefined {
    return this.#certified;
  }

  /** Counts the votes in a block. Must see a block before it may be dropped, else lag goes unnoticed (pitfall 18). */
  observe(block: VerifiedBlock): void {
    const { author } = block.ref;
    const before = this.#endorsedIndex;
    for (const vote of block.header.commitVotes) {
      this.#highest[author] = Math.max(this.#highest[author] ?? 0, vote.index);
      this.#record(vote, author, block.signed);
    }
    if (block.header.commitVotes.length > 0)
      this.#endorsedIndex = this.#highest.toSorted((a, b) => b - a)[this.#validity - 1] ?? 0;
    assert(this.#endorsedIndex >= before, "an endorsed index stays endorsed");
    assert(!this.#votes.has(this.#certified?.index ?? 0), "a certified commit needs no votes");
  }

  #record(vote: CommitVote, author: Author, header: SignedHeader): void {
    const newest = Math.max(this.#certified?.index ?? 0, this.#startIndex);
    if (vote.index <= newest || vote.index > newest + indexesKept) return;
    const digests = this.#votes.get(vote.index) ?? new Map<Digest, Map<Author, SignedHeader>>();
    // Only the first vote of a writer for an index counts, so later ones cannot grow the map.
    for (const voters of digests.values()) if (voters.has(author)) return;
    const voters = digests.get(vote.digest) ?? new Map<Author, SignedHeader>();
    voters.set(author, header);
    digests.set(vote.digest, voters);
    this.#votes.set(vote.index, digests);
    assert(this.#votes.size <= indexesKept, "the indexes with votes are bounded");
    assert(voters.size <= this.#highest.length, "a writer votes once for an index");
    if (voters.size >= this.#validity) this.#certify(vote, [...voters.values()]);
  }

  #certify(vote: CommitVote, voters: readonly SignedHeader[]): void {
    assert(vote.index > (this.#certified?.index ?? 0), "certificates only advance");
    this.#certified = { index: vote.index, digest: vote.digest, voters };
    for (const index of this.#votes.keys()) if (index <= vote.index) this.#votes.delete(index);
  }

  /** Ignores votes up to `index`. To be called after a restart, before any vote is counted. */
  startAt(index: number): void {
    assert(this.#votes.size === 0, "no votes are counted before the start");
    this.#startIndex = Math.max(this.#startIndex, index);
  }

  /** Adopts the certificate of a state transfer, if it is newer, and drops the votes up to it. */
  restartAt(certificate: CommitCertificate): void {
    if (certificate.index > (this.#certified?.index ?? 0))
      this.#certify(certificate, certificate.voters);
  }

  /** Returns the digests that have votes for `index`, each with the number of its voters. */
  tally(index: number): ReadonlyMap<Digest, number> {
    const counts = new Map<Digest, number>();
    for (const [digest, voters] of this.#votes.get(index) ?? []) counts.set(digest, voters.size);
    return counts;
  }
}
