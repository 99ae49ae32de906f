import { Author, assert, limits, Round } from "../base/index.ts";
import type { Pace, PayloadQueue } from "../consensus/index.ts";
import { encodePayload, type Pacing, type Submission } from "../consensus/index.ts";
import { sha256 } from "../crypto/index.ts";
import { abstainingRounds, blockTime } from "./abstention.ts";
import {
  type Block,
  blockSigningBytes,
  type CommitVote,
  type DagConfig,
  encodeHeader,
  genesisRef,
  type Header,
  headerDigest,
  type Ref,
  type VerifiedBlock,
  wireOf,
} from "./block.ts";
import { BlockLoad } from "./block-load.ts";
import type { Entry } from "./entry.ts";
import { type Graph, leadersOf } from "./graph.ts";
import { JoinBudget, type LeaderWaitPolicy, type RoundClock } from "./pacing.ts";

/** Signs the blocks of this writer. Only {@link Proposer} calls it. */
export interface DagSigner {
  readonly author: Author;
  sign(message: Uint8Array): Uint8Array;
}

/** A missing leader counts as skipping a round only if its newest block is at most this many rounds old. */
const skippedRoundsMax = 16;
assert(skippedRoundsMax < limits.gcRounds, "the newest block of such a leader is in the graph");

/**
 * With fewer Byzantine writers, the blocks of the other honest ones suffice to commit leaders, even if some skip
 * rounds.
 */
const roundJumpFaultsMin = 3;
/** Limit on the missed rounds for which a late writer still makes blocks. It makes them all at once. */
const backfilledRoundsMax = 64;

/**
 * Undecided rounds after which the order counts as stalled. A faulty writer can complete each round's quorum with blocks
 * that vote for no leader, so that the votes of a slower honest writer always come too late. Without any stall, the
 * slots of silent writers can be decided through a chain of anchors that takes three rounds for each of them.
 */
const stalledRounds = ({ f, c }: DagConfig["rule"]): number => 8 + 4 * (f + c);
/** In a stall, the wait for all writers doubles after a few timeouts, since a faulty one can delay the others' blocks. */
const stalledWait = { timeoutsPerDoubling: 3, maxMs: 16_000 };
/** Each round of a stall lasts this much longer than the one before, milliseconds. Undecided rounds stay in memory. */
const stalledSlowdownMs = 10;

/** Minimum gap between own blocks under back-pressure, milliseconds. */
const throttledGapMs = 1000;

/** Time without an own block after which the clocks of its parents may be old, milliseconds. */
const pauseMs = 60_000;

/** How long a pending commit vote waits for a block with payload to carry it, milliseconds. */
const voteDelayMs = 20;

export interface ProposerDeps {
  readonly config: DagConfig;
  readonly pacing: Pacing;
  readonly hasAbstentions: boolean;
  readonly signer: DagSigner;
  readonly graph: Graph<Entry>;
  readonly clock: RoundClock;
  readonly leaderWait: LeaderWaitPolicy;
  readonly queue: PayloadQueue;
}

/** A signed block to release, or the reason why there is none yet. */
export type Proposal =
  | {
      readonly kind: "block";
      readonly block: VerifiedBlock;
      readonly submissions: readonly Submission[];
    }
  | { readonly kind: "wait"; readonly untilMs: number }
  /** The current round is below the first one that is safe to sign. */
  | { readonly kind: "stuck" };

/** Decides when this writer proposes a block and on which parents, and never signs a round twice (`dag.md` §6, §12). */
export class Proposer {
  readonly #deps: ProposerDeps;
  /**
   * Writers proven to be Byzantine. This host references their blocks only if it lacks a parent quorum without them.
   * Bound: the writers.
   */
  #convicted: ReadonlySet<Author> = new Set();
  /** Author → round of its newest block that an own block references. Bound: one round per writer. */
  readonly #included = new Map<Author, number>();
  #lastOwn: { readonly ref: Ref; readonly atMs: number } | undefined;
  #signedRound: number;
  /** First round that is safe to sign; infinite while signing is suspended. */
  #minRound: number;
  #reachable = 0;
  #isNudged = false;
  #pace: Pace = "full";
  /** The round in which the last pause ended. */
  #resumedIn = Number.NEGATIVE_INFINITY;
  /** The last round in which a wanted block waited for missing leaders. */
  #waitedIn = 0;
  /** The undecided rounds beyond `stalledRounds`. */
  #stalledFor = 0;
  /** The rounds of this stall in which the wait for all writers timed out. */
  #stalledTimeouts = 0;
  #votePendingSinceMs: number | undefined;
  readonly #joins = new JoinBudget();
  readonly #load = new BlockLoad();

  constructor(
    deps: ProposerDeps,
    recovered: { readonly signedRound: number; readonly maySign: boolean },
  ) {
    assert(deps.signer.author < deps.config.rule.n, "a proposer is a writer of the committee");
    this.#deps = deps;
    this.#signedRound = recovered.signedRound;
    this.#minRound = recovered.maySign ? 1 : Number.POSITIVE_INFINITY;
  }

  get isSigning(): boolean {
    return Number.isFinite(this.#minRound);
  }

  /** Whether the current round is below the first one that is safe to sign. */
  get isAhead(): boolean {
    return this.#deps.clock.round < this.#minRound;
  }

  /** Highest round that this writer is known to have signed. */
  get signedRound(): number {
    return this.#signedRound;
  }

  set reachable(count: number) {
    this.#reachable = count;
  }

  /** Joins the current round at the request of a recovering writer, within the join budget. */
  nudge(): void {
    this.#isNudged = true;
  }

  throttle(pace: Pace): void {
    this.#pace = pace;
  }

  /** Adds credit to the join budget, because payload was ordered. */
  earnJoins(): void {
    this.#joins.earn();
  }

  /** Replaces the set of convicted writers. Returns those that this pardons. */
  setConvicted(convicted: ReadonlySet<Author>): ReadonlySet<Author> {
    const pardoned = [...this.#convicted].filter((author) => !convicted.has(author));
    this.#convicted = convicted;
    this.#deps.leaderWait.convict(convicted);
    return new Set(pardoned);
  }

  isConvicted(author: Author): boolean {
    return this.#convicted.has(author);
  }

  suspend(): void {
    this.#minRound = Number.POSITIVE_INFINITY;
  }

  /**
   * Resumes signing at `minRound`, or above the highest known own round if that is higher. The next block builds on the
   * newest own block in the graph.
   */
  resume(minRound: number): void {
    const known = this.#deps.graph.newestOf(
      this.#deps.signer.author,
      Number.POSITIVE_INFINITY,
    )?.ref;
    if (known !== undefined) this.learnOwn(known);
    this.#minRound = Math.max(minRound, this.#signedRound + 1);
    assert(this.#minRound > this.#signedRound, "signing resumes above every signed round");
    this.#assertInvariants();
  }

  /** Records the round of an own block that the log or a peer returned. Returns whether it was unknown. */
  noticeOwn(round: number): boolean {
    const isUnknown = round > this.#signedRound;
    this.#signedRound = Math.max(this.#signedRound, round);
    return isUnknown;
  }

  /** Records an own block that is in the graph. The next block builds on the newest of them. */
  learnOwn(ref: Ref): void {
    assert(ref.author === this.#deps.signer.author, "a writer builds on its own blocks");
    if (ref.round > (this.#lastOwn?.ref.round ?? 0))
      this.#lastOwn = { ref, atMs: Number.NEGATIVE_INFINITY };
    this.#signedRound = Math.max(this.#signedRound, ref.round);
    this.#assertInvariants();
  }

  /**
   * Proposes a block, or returns what it waits for; `undefined` if there is nothing to propose. `isWanted`: payload
   * waits for another round. A round that others began is joined in any case, within the join budget.
   */
  next(
    state: {
      readonly isWanted: boolean;
      readonly hasPendingVote: boolean;
      /** Round of the newest decided slot. */
      readonly decidedRound: number;
      readonly orderedRound: number;
      readonly votes: () => readonly CommitVote[];
    },
    now: { monotonicMs: number; wallMs: number },
  ): Proposal | undefined {
    const { clock, config } = this.#deps;
    this.#stalledFor = Math.max(0, clock.round - state.orderedRound - stalledRounds(config.rule));
    if (this.#stalledFor === 0) this.#stalledTimeouts = 0;
    const round = state.isWanted ? this.#nextRound(state.decidedRound) : clock.round;
    // Others may need this writer for their next quorum, so it does not wait for payload.
    if (round < this.#minRound) return this.isSigning ? { kind: "stuck" } : undefined;
    if (round <= this.#signedRound || !this.#mayPropose) return undefined;
    // No leader is awaited for a round that is over.
    if (round < clock.round) return this.#sign(Round(round), state.votes(), now);
    const wait = this.#waitReason(state, now.monotonicMs);
    if (wait === "idle") return undefined;
    if (wait !== undefined) return wait;
    if (this.#stalledFor > 0 && this.#lacksBlocks(round - 1)) this.#stalledTimeouts++;
    return this.#sign(Round(round), state.votes(), now);
  }

  /** What a block of the current round waits for, if anything; `idle` if no block is needed. */
  #waitReason(
    state: { readonly isWanted: boolean; readonly hasPendingVote: boolean },
    monotonicMs: number,
  ): "idle" | { readonly kind: "wait"; readonly untilMs: number } | undefined {
    const { clock } = this.#deps;
    const voteDue = this.#voteDueMs(state, monotonicMs);
    const isWanted = state.isWanted || monotonicMs >= voteDue;
    if (!isWanted && !clock.isBegun && !this.#isNudged)
      return Number.isFinite(voteDue) ? { kind: "wait", untilMs: voteDue } : "idle";
    const untilMs = this.#pauseUntilMs(clock.round, isWanted, monotonicMs);
    return untilMs === undefined ? undefined : { kind: "wait", untilMs };
  }

  /**
   * The round of the next block while something is to be ordered. A writer that fell behind also makes the blocks of
   * the rounds that have passed, unless the round two below is decided: they are votes for leaders. If honest writers
   * jumped over rounds, three Byzantine writers of ten could keep all leaders from being committed forever [QXS].
   */
  #nextRound(decidedRound: number): number {
    const { clock, config } = this.#deps;
    if (config.rule.f < roundJumpFaultsMin && this.#stalledFor === 0) return clock.round;
    // The round of the newest decided slot may have others that are not decided yet.
    const first = Math.max(this.#signedRound + 1, this.#minRound, decidedRound + 2);
    return Math.min(clock.round, Math.max(first, clock.round - backfilledRoundsMax));
  }

  /**
   * Returns until when the block must wait: for the minimum gap between this host's blocks, for missing leaders, or, if
   * nothing needs the round, for credit in the join budget.
   */
  #pauseUntilMs(round: number, isWanted: boolean, monotonicMs: number): number | undefined {
    const { clock, pacing } = this.#deps;
    const slowdownMs = Math.min(stalledWait.maxMs, this.#stalledFor * stalledSlowdownMs);
    const gapMs = Math.max(
      pacing.minRoundMs,
      slowdownMs,
      this.#pace === "slow" ? throttledGapMs : 0,
    );
    const earliest = (this.#lastOwn?.atMs ?? Number.NEGATIVE_INFINITY) + gapMs;
    if (monotonicMs < earliest) return earliest;
    const deadlineMs = clock.advancedAtMs + this.#leaderTimeoutMs;
    if (this.#waitsForLeaders(round, isWanted, monotonicMs < deadlineMs)) return deadlineMs;
    const stalledUntilMs = clock.advancedAtMs + this.#stalledWaitMs;
    if (monotonicMs < stalledUntilMs && this.#lacksBlocks(round - 1)) return stalledUntilMs;
    const join = isWanted ? undefined : this.#joins.take(monotonicMs);
    return join?.ok === false ? join.atMs : undefined;
  }

  get #stalledWaitMs(): number {
    if (this.#stalledFor === 0) return 0;
    const doublings = Math.floor(this.#stalledTimeouts / stalledWait.timeoutsPerDoubling);
    return Math.min(stalledWait.maxMs, this.#leaderTimeoutMs * 2 ** doublings);
  }

  get #leaderTimeoutMs(): number {
    const { clock, pacing } = this.#deps;
    const quorumMs = clock.advancedAtMs - (this.#lastOwn?.atMs ?? clock.advancedAtMs);
    return this.#load.leaderTimeoutMs(pacing.leaderTimeoutMs, quorumMs);
  }

  /**
   * Whether to wait for missing leaders of the round before. A leader that delayed a needed block until the leader
   * timeout is not awaited again for a while.
   */
  #waitsForLeaders(round: number, isWanted: boolean, isBeforeDeadline: boolean): boolean {
    const missing = this.#missingLeaders(round - 1);
    if (isBeforeDeadline && missing.length > 0) {
      if (isWanted) this.#waitedIn = round;
      return true;
    }
    if (this.#waitedIn === round) for (const author of missing) this.#missed(author, round - 1);
    return false;
  }

  /** Reports a leader that skipped a round, unless its last block is so old that it may be offline or catching up. */
  #missed(author: Author, round: number): void {
    const newest = this.#deps.graph.newestOf(author, Number.POSITIVE_INFINITY)?.ref.round ?? 0;
    const areLinksFull = this.#leaderTimeoutMs > 2 * this.#deps.pacing.leaderTimeoutMs;
    // Short backoffs end while a writer still hangs.
    if (areLinksFull || round - newest <= skippedRoundsMax)
      this.#deps.leaderWait.missed(author, round, { areLinksFull });
  }

  /** Others build on the next block only if a parent quorum is linked. */
  get #mayPropose(): boolean {
    return this.#pace !== "paused" && this.#reachable >= this.#deps.config.rule.parentQuorum - 1;
  }

  /**
   * When a pending vote alone justifies a block; infinite without one. The vote waits a little, since a block with
   * payload may carry it at no cost.
   */
  #voteDueMs(
    state: { readonly isWanted: boolean; readonly hasPendingVote: boolean },
    monotonicMs: number,
  ): number {
    if (!state.hasPendingVote) this.#votePendingSinceMs = undefined;
    else this.#votePendingSinceMs ??= monotonicMs;
    return this.#votePendingSinceMs === undefined
      ? Number.POSITIVE_INFINITY
      : this.#votePendingSinceMs + voteDelayMs;
  }

  /** Whether a writer that can still vote has no block in `round` yet. */
  #lacksBlocks(round: number): boolean {
    const { graph, leaderWait } = this.#deps;
    return leaderWait.present.some(
      (author) => (graph.newestOf(author, Number.POSITIVE_INFINITY)?.ref.round ?? 0) < round,
    );
  }

  /** Awaited leaders that have no block in `round` yet. */
  #missingLeaders(round: number): Author[] {
    if (round < 1) return [];
    const { config, graph, leaderWait, signer } = this.#deps;
    const leaders = leadersOf(round, config.rule.n, config.leadersPerRound);
    const authors = leaders.map(({ author }) => author);
    return authors.filter((author) => {
      if (author === signer.author) return false;
      // A writer that already has a block in a later round never makes one for this round.
      const newest = graph.newestOf(author, Number.POSITIVE_INFINITY)?.ref.round ?? 0;
      return newest < round && leaderWait.isAwaited(author, round);
    });
  }

  #sign(
    round: Round,
    votes: readonly CommitVote[],
    now: { monotonicMs: number; wallMs: number },
  ): Proposal {
    assert(round > this.#signedRound, "no round is signed twice");
    assert(round >= this.#minRound, "no round is signed that may have been signed before");
    assert(
      votes.every(({ index }, i) => index > (votes[i - 1]?.index ?? 0)),
      "commit votes have rising indexes",
    );
    const { config, signer, queue, hasAbstentions } = this.#deps;
    const submissions = this.#mayBeBackdated(round, now.monotonicMs)
      ? []
      : queue.take(this.#load.targetBytes(queue.payloadBytes, now.monotonicMs));
    const segments = submissions.map((submission) => submission.segment);
    const payload = encodePayload(segments);
    assert(payload.length <= limits.payloadBytesMax, "a payload is within its limit");
    const header: Header = {
      group: config.group,
      epoch: config.epoch,
      author: signer.author,
      round,
      tsMs: hasAbstentions
        ? blockTime(now.wallMs, round <= this.#resumedIn + abstainingRounds)
        : now.wallMs,
      parents: this.#parents(round),
      payload: { digest: sha256(payload), bytes: payload.length, segments: segments.length },
      commitVotes: votes,
    };
    const bytes = encodeHeader(header);
    assert(bytes.length <= limits.headerBytesMax, "a header is within its limit");
    const digest = headerDigest(header, bytes);
    const signed = { bytes, signature: signer.sign(blockSigningBytes(digest)) };
    const block: Block = {
      ref: { round, author: signer.author, digest },
      header,
      signed,
      payload,
      segments,
      wire: wireOf(signed, payload),
    };
    this.#signedRound = round;
    this.#load.onSigned(payload.length, now.monotonicMs);
    this.#isNudged = false;
    this.#lastOwn = { ref: block.ref, atMs: now.monotonicMs };
    for (const parent of header.parents) this.#included.set(parent.author, parent.round);
    this.#assertInvariants();
    return { kind: "block", block: block as VerifiedBlock, submissions };
  }

  /**
   * Whether the order may backdate a block to before a pause: the time of a leader is that of its parents. Anything
   * with a deadline would then expire as soon as order time is correct again.
   */
  #mayBeBackdated(round: number, monotonicMs: number): boolean {
    const { clock, pacing } = this.#deps;
    const sinceMs = monotonicMs - (this.#lastOwn?.atMs ?? Number.NEGATIVE_INFINITY);
    if (sinceMs > pauseMs + 2 * pacing.minRoundMs) this.#resumedIn = clock.round;
    // Some may have made their blocks of this round before the pause.
    return round <= this.#resumedIn + 1;
  }

  /** The newest own block, then in author order the newest block of every other author that none references yet. */
  #parents(round: number): Ref[] {
    const { config, signer } = this.#deps;
    const own = this.#lastOwn?.ref ?? genesisRef(config, signer.author);
    const candidates: Ref[] = [];
    for (let i = 0; i < config.rule.n; i++) {
      const parent = i === signer.author ? undefined : this.#parentOf(Author(i), round);
      if (parent !== undefined) candidates.push(parent);
    }
    const isDirect = (ref: Ref): boolean => ref.round === round - 1;
    const honest = candidates.filter((ref) => !this.#convicted.has(ref.author));
    const needed = config.rule.parentQuorum - Number(isDirect(own));
    const chosen = honest.filter(isDirect).length >= needed ? honest : candidates;
    assert(chosen.filter(isDirect).length >= needed, "a block names a quorum of parents");
    assert(own.round < round, "a block builds on an earlier own one");
    assert(
      chosen.every((ref) => ref.round < round),
      "parents are of earlier rounds",
    );
    return [own, ...chosen];
  }

  #parentOf(author: Author, round: number): Ref | undefined {
    const { config, graph } = this.#deps;
    if (round === 1) return genesisRef(config, author);
    const newest = graph.newestOf(author, round)?.ref;
    if (newest === undefined || newest.round <= (this.#included.get(author) ?? 0)) return undefined;
    return round - newest.round > config.gcRounds ? undefined : newest;
  }

  #assertInvariants(): void {
    const ownRound = this.#lastOwn?.ref.round ?? 0;
    assert(ownRound <= this.#signedRound, "the newest own block counts as signed");
    assert(this.#waitedIn <= this.#deps.clock.round, "a block waits only in a round that began");
    assert(this.#included.size <= this.#deps.config.rule.n, "only writers are referenced");
    for (const round of this.#included.values())
      assert(round < ownRound, "own blocks reference earlier rounds");
  }
}
