import { type Author, assert, type Digest, defined, limits } from "../base/index.ts";
import type { AcceptedPayload, Submission } from "../consensus/index.ts";
import { type CommitVote, type DagConfig, refKey, sameRef } from "./block.ts";
import { type Commit, commitDigest, encodeCommit, genesisCommitDigest } from "./commit.ts";
import type { CommitVotes } from "./commit-votes.ts";
import { decideFrom } from "./decide.ts";
import type { DagEffect } from "./effects.ts";
import type { Entry } from "./entry.ts";
import { type Graph, isNextSlot, leadersOf, type SlotPosition } from "./graph.ts";
import { horizonAfter, linearize, medianTime } from "./linearize.ts";
import { PrunedBlocks } from "./pruned-blocks.ts";

/** Digests of own commits that are kept, to compare them with those that others vote for. */
const digestsKept = 2000;
assert(digestsKept >= limits.commitVotesMax, "the digests of all pending votes are kept");
/**
 * Most commits that a host makes beyond its newest certificate. The end of a stall decides any number of slots at once,
 * but a lagging host can fetch only commits that are near a certificate. One block can vote for all of them.
 */
const uncertifiedMax = limits.commitVotesMax;
assert(uncertifiedMax < limits.commitLagMax, "a host that drops blocks can fetch commits instead");
assert(
  limits.payloadBytesMax + limits.headerBytesMax + 256 <= limits.commitBytesMax,
  "the largest block fits a commit",
);

/** The result of a call, for the state machine to act on. */
export interface OrderingOutcome {
  readonly effects: readonly DagEffect[];
  /** Own submissions whose blocks fell below the horizon unordered. They must be proposed again. */
  readonly lost: readonly Submission[];
  readonly hasNewHorizon: boolean;
}

/** Turns decisions into commits (`dag.md` §§8–9). The order grows only here. */
export class Ordering {
  readonly pruned: PrunedBlocks = new PrunedBlocks();
  readonly #config: DagConfig;
  readonly #graph: Graph<Entry>;
  readonly #votes: CommitVotes;
  /** Commit index → digest. Bound: the newest `digestsKept` (2000) commits. */
  readonly #digests = new Map<number, Digest>();
  /** The newest decided slot. */
  #cursor: SlotPosition = { round: 1, rank: -1 };
  /** The committed leaders whose commits await a certificate, oldest first. Bound: the leader slots in the graph. */
  readonly #waiting: Entry[] = [];
  #last: {
    readonly index: number;
    readonly digest: Digest;
    readonly round: number;
    readonly tsMs: number;
  };
  /** The newest commit that this host has voted for since its start. */
  #votedIndex = 0;
  #hasPendingPayloadVote = false;
  #openPayloads = 0;
  #violation: string | undefined;
  /** Bound: the effects of one call. */
  #effects: DagEffect[] = [];
  /**
   * This host's submissions in blocks that fell below the horizon. Bound: one call, which returns them to the queue.
   */
  #lost: Submission[] = [];
  #reportedHorizon = 0;

  constructor(config: DagConfig, graph: Graph<Entry>, votes: CommitVotes) {
    const { n, f, parentQuorum } = config.rule;
    assert(2 * parentQuorum > n + f, "two parent quorums share a correct writer");
    assert(config.gcRounds > 1, "the parents of the next leader are above the horizon");
    this.#config = config;
    this.#graph = graph;
    this.#votes = votes;
    this.#last = {
      index: config.commitsBefore ?? 0,
      digest: genesisCommitDigest(config.group, config.epoch),
      round: 0,
      tsMs: config.genesisTimeMs,
    };
  }

  get last(): { readonly index: number; readonly digest: Digest } {
    return { index: this.#last.index, digest: this.#last.digest };
  }

  /**
   * No further block of this round or below is needed. It follows the decisions, not the commits: certificates need
   * new rounds, so admitting blocks must never wait for one.
   */
  get horizon(): number {
    return horizonAfter(this.#waiting.at(-1)?.ref.round ?? this.#last.round, this.#config.gcRounds);
  }

  /** The horizon of the last commit. Blocks up to this round have left the graph. */
  get prunedRound(): number {
    return horizonAfter(this.#last.round, this.#config.gcRounds);
  }

  /** The round up to which all decisions have become commits. */
  get orderedRound(): number {
    return this.#waiting[0]?.ref.round ?? this.#cursor.round;
  }

  /** Round of the newest decided slot. */
  get decidedRound(): number {
    return this.#cursor.round;
  }

  /** Why this host halted: it must not order or sign anything any more. */
  get violation(): string | undefined {
    return this.#violation;
  }

  /** Whether the graph has unordered payload that justifies another round. */
  get hasOpenPayload(): boolean {
    return this.#openPayloads > 0;
  }

  /**
   * Whether the next commit waits for votes on the earlier ones. A host may always go as far as an honest writer is, so
   * f+1 of them meet at one commit, even if a restart has lost their certificates.
   */
  get #awaitsCertificate(): boolean {
    const certified = this.#votes.certified?.index ?? this.#config.commitsBefore ?? 0;
    return this.#last.index >= Math.max(certified + uncertifiedMax, this.#votes.endorsedIndex);
  }

  /** Whether ordered payload or the next commit needs this host's vote. That justifies a round, after a short delay. */
  get hasPendingVote(): boolean {
    return this.#hasPendingPayloadVote || this.#awaitsCertificate;
  }

  /** Counts the payload of a block as open if it is worth another round. */
  trackPayload(entry: Entry, isWorthRound: boolean): void {
    assert(!entry.isOpen && !entry.ordered, "payload is opened once, before it is ordered");
    entry.isOpen = isWorthRound && !entry.isEmpty;
    if (entry.isOpen) this.#openPayloads++;
  }

  /** Makes the unordered payload of these authors justify another round from now on. */
  reopen(authors: ReadonlySet<Author>): void {
    if (authors.size === 0) return;
    for (const entry of this.#graph.vertices())
      if (!entry.ordered && !entry.isOpen && authors.has(entry.ref.author))
        this.trackPayload(entry, true);
  }

  #close(entry: Entry): void {
    if (entry.isOpen) this.#openPayloads--;
    entry.isOpen = false;
    assert(this.#openPayloads >= 0, "only open payload is closed");
  }

  /** Takes the commit votes for the next own block. They are repeated only while the order awaits a certificate. */
  takeVotes(): readonly CommitVote[] {
    const last = this.#last.index;
    const voted = this.#awaitsCertificate ? 0 : this.#votedIndex;
    const votes: CommitVote[] = [];
    for (let index = Math.max(voted, last - limits.commitVotesMax) + 1; index <= last; index++) {
      const digest = this.#digests.get(index);
      if (digest !== undefined) votes.push({ index, digest });
    }
    this.#votedIndex = last;
    this.#hasPendingPayloadVote = false;
    assert(votes.length <= limits.commitVotesMax, "the pending votes fit a header");
    return votes;
  }

  /** Whether {@link decide} would make a commit even without a new block. */
  get isCommitDue(): boolean {
    return this.#waiting.length > 0 && !this.#awaitsCertificate;
  }

  /** Decides all slots that it can, and makes their commits as far as certificates allow. Idempotent. */
  decide(): OrderingOutcome {
    const { rule, leadersPerRound } = this.#config;
    for (const decision of decideFrom(
      { graph: this.#graph, rule, leadersPerRound },
      this.#cursor,
    )) {
      if (decision.kind === "violation") {
        this.#halt(`slot ${decision.slot.round}/${decision.slot.author} has two committed blocks`);
        break;
      }
      assert(isNextSlot(this.#cursor, decision.slot, leadersPerRound), "no slot is left out");
      // Skips move the cursor too; otherwise trailing ones would be decided again forever (pitfall 9).
      this.#cursor = decision.slot;
      if (decision.kind === "commit") this.#waiting.push(decision.block);
    }
    while (this.isCommitDue && this.#violation === undefined)
      this.#deliver(defined(this.#waiting.shift(), "a waiting leader"));
    return this.#outcome();
  }

  /** Adopts a certified commit with its order and its time, which are not computed again (pitfall 7). */
  adopt(commit: Commit, ordered: readonly Entry[]): OrderingOutcome {
    if (commit.index !== this.#last.index + 1 || commit.prev !== this.#last.digest) {
      this.#halt(`the certified commit ${commit.index} does not continue this host's history`);
    } else if (new Set(ordered.filter((entry) => !entry.ordered)).size < ordered.length) {
      this.#halt(`the certified commit ${commit.index} orders a block twice`);
    } else if (!sameRef(commit.leader, this.#waiting[0]?.ref ?? commit.leader)) {
      this.#halt(`the certified commit ${commit.index} has another leader than this host decided`);
    } else {
      if (this.#waiting.shift() === undefined) this.#cursor = this.#slotOf(commit);
      this.#apply(commit, ordered);
    }
    return this.#outcome();
  }

  /** Halts if f+1 writers certified another commit than this host has at the same index (pitfall 8). */
  compare(certified: { readonly index: number; readonly digest: Digest }): OrderingOutcome {
    assert(this.#violation === undefined, "a halted host compares no commits");
    const localDigest = this.#digests.get(certified.index);
    if (localDigest !== undefined && localDigest !== certified.digest) {
      this.#halt(
        `commit ${certified.index} is ${localDigest} on this host but certified as ${certified.digest}`,
      );
    }
    return this.#outcome();
  }

  /** Restores the end of the order from the logged commits, oldest first. */
  recover(commits: readonly Commit[]): void {
    const lastCommit = commits.at(-1);
    if (lastCommit === undefined) return;
    assert(this.#digests.size === 0, "commits are recovered before any is made");
    for (const commit of commits) this.#remember(commit.index, commitDigest(encodeCommit(commit)));
    const digest = defined(this.#digests.get(lastCommit.index), "the last digest");
    this.#last = {
      index: lastCommit.index,
      digest,
      round: lastCommit.leader.round,
      tsMs: lastCommit.tsMs,
    };
    this.#cursor = this.#slotOf(lastCommit);
  }

  /** Marks the blocks of a recovered commit as ordered. Those above the horizon must be in the graph. */
  recoverOrdered(commit: Commit): void {
    for (const ref of commit.blocks) {
      if (ref.round <= this.prunedRound) continue;
      const entry = defined(
        this.#graph.get(refKey(ref)),
        "an ordered block above the horizon is in the log",
      );
      if (entry.ordered) continue;
      entry.ordered = true;
      entry.submissions = [];
      if (entry.isEmpty) continue;
      this.#close(entry);
      // All writers may have stopped before they voted for it. Then only votes after the restart can certify it.
      if (commit.index > this.#votes.endorsedIndex) this.#hasPendingPayloadVote = true;
    }
  }

  /** Returns and resets what has changed since the last call. */
  #outcome(): OrderingOutcome {
    this.#assertInvariants();
    const hasNewHorizon = this.horizon > this.#reportedHorizon;
    const outcome = { effects: this.#effects, lost: this.#lost, hasNewHorizon };
    this.#effects = [];
    this.#lost = [];
    this.#reportedHorizon = this.horizon;
    return outcome;
  }

  #assertInvariants(): void {
    const { index, digest } = this.#last;
    const newest = this.#digests.get(index);
    assert(newest === digest || this.#digests.size === 0, "the last commit has its digest");
    assert(this.#votedIndex <= index, "a host votes only for commits that it has");
    assert(!this.#hasPendingPayloadVote || this.#votedIndex < index, "a pending vote can be cast");
  }

  #halt(detail: string): void {
    this.#violation = detail;
    this.#effects.push({ type: "violation", detail });
  }

  #slotOf({ leader }: Commit): SlotPosition {
    const slots = leadersOf(leader.round, this.#config.rule.n, this.#config.leadersPerRound);
    return defined(
      slots.find((slot) => slot.author === leader.author),
      "a commit's leader leads its round",
    );
  }

  #remember(index: number, digest: Digest): void {
    this.#digests.set(index, digest);
    this.#digests.delete(index - digestsKept);
  }

  #deliver(leader: Entry): void {
    const ordered = linearize(this.#graph, leader, {
      horizon: this.prunedRound,
      isOrdered: (key) => this.#graph.get(key)?.ordered === true,
      bytesOf: (entry) => entry.block.wire.length,
      blocksMax: limits.commitBlocksMax,
      bytesMax: limits.commitBytesMax,
    });
    assert(leader.ref.round >= this.#last.round, "leaders are committed in order of rounds");
    const commit: Commit = {
      index: this.#last.index + 1,
      prev: this.#last.digest,
      leader: leader.ref,
      blocks: ordered.map((entry) => entry.ref),
      tsMs: medianTime(this.#graph, leader, this.#last.tsMs),
    };
    assert(commit.tsMs >= this.#last.tsMs, "order time never goes back");
    assert(ordered.length > 0, "a commit orders a block at least");
    this.#apply(commit, ordered);
  }

  /** Appends a commit to the order, whether this host decided or adopted it. */
  #apply(commit: Commit, ordered: readonly Entry[]): void {
    assert(commit.index === this.#last.index + 1, "commits have no gaps");
    assert(commit.prev === this.#last.digest, "a commit names the one before it");
    assert(ordered.length === commit.blocks.length, "a commit is applied with all its blocks");
    assert(!ordered.some((entry) => entry.ordered), "no block is ordered twice");
    const bytes = encodeCommit(commit);
    const digest = commitDigest(bytes);
    if (this.#conflicts(commit.index, digest)) return;
    this.#remember(commit.index, digest);
    this.#last = { index: commit.index, digest, round: commit.leader.round, tsMs: commit.tsMs };
    this.#effects.push({ type: "persist-commit", commit, bytes });
    const payloads = ordered.flatMap((entry) => this.#order(entry));
    if (payloads.length > 0) this.#hasPendingPayloadVote = true;
    this.#effects.push({
      type: "accept",
      batch: { index: commit.index, digest, tsMs: commit.tsMs, payloads },
    });
    this.#prune();
  }

  /** Marks a block as ordered and returns its payload, if any. */
  #order(entry: Entry): AcceptedPayload[] {
    entry.ordered = true;
    if (entry.isEmpty) return [];
    this.#close(entry);
    const tickets = entry.submissions.map((submission) => submission.ticket);
    entry.submissions = [];
    return [{ author: entry.ref.author, segments: entry.block.segments, tickets }];
  }

  /** Halts if f+1 writers voted for another digest: one of them is honest, so this host must stop (pitfall 8). */
  #conflicts(index: number, digest: Digest): boolean {
    const { certified } = this.#votes;
    const conflicts = [...this.#votes.tally(index)].filter(
      ([other, count]) => other !== digest && count > this.#config.rule.f,
    );
    if (certified?.index === index && certified.digest !== digest)
      conflicts.push([certified.digest, certified.voters.length]);
    const [conflict] = conflicts;
    if (conflict === undefined) return false;
    this.#halt(
      `commit ${index} is ${digest} on this host but ${conflict[0]} at ${conflict[1]} writers`,
    );
    return true;
  }

  /** Removes the blocks below the horizon. Collects own payload that was lost with them. */
  #prune(): void {
    const entries = this.#graph.prune(this.prunedRound);
    this.pruned.add(entries.map(({ ref }) => ref));
    for (const entry of entries) {
      assert(!entry.ordered || !entry.isOpen, "ordered payload is closed");
      if (entry.ordered) continue;
      this.#close(entry);
      this.#lost.push(...entry.submissions);
    }
    assert(this.#openPayloads <= this.#graph.size, "open payload is in the graph");
  }
}
