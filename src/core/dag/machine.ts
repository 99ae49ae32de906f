import { Author, assert, type Digest, limits, MonotonicClock } from "../base/index.ts";
import { fitsPayload, PayloadQueue, type Submission } from "../consensus/index.ts";
import { Admission } from "./admission.ts";
import { type DagConfig, type Ref, refKey, type VerifiedBlock } from "./block.ts";
import type { CertifiedCommit, CertifiedRange } from "./commit-range.ts";
import { type CommitCertificate, CommitVotes } from "./commit-votes.ts";
import type { DagEffect, DagInput, DagSizes } from "./effects.ts";
import { createEntry, type Entry } from "./entry.ts";
import { Graph } from "./graph.ts";
import { KnownBlocks } from "./known-blocks.ts";
import type { DagOptions, DagRecovery } from "./options.ts";
import { Ordering, type OrderingOutcome } from "./ordering.ts";
import { LeaderWaitPolicy, RoundClock } from "./pacing.ts";
import { Proposer } from "./proposer.ts";
import { SuspendedBlocks } from "./suspended-blocks.ts";
import { Tips } from "./tips.ts";

/** Interval at which a writer that needs a round requests one, milliseconds. */
const stuckMs = 250;

interface Arrival {
  readonly block: VerifiedBlock;
  readonly from: Author;
}

/** Number of rounds that {@link DagMachine.newestBlocks} returns, for inspecting the undecided ones. */
const newestRounds = 8;

/** Consensus on an uncertified DAG (`dag.md` §§3–9). References between blocks are the votes. */
export class DagMachine {
  readonly #config: DagConfig;
  readonly #hasAbstentions: boolean;
  readonly #self: Author | undefined;
  readonly #graph = new Graph<Entry>();
  readonly #suspended: SuspendedBlocks;
  readonly #time = new MonotonicClock();
  readonly #clock: RoundClock;
  readonly #leaderWait: LeaderWaitPolicy;
  readonly #votes: CommitVotes;
  readonly #queue = new PayloadQueue();
  readonly #ordering: Ordering;
  readonly #proposer: Proposer | undefined;
  readonly #tips = new Tips();
  readonly admission: Admission;
  /** The blocks in memory, which peers may request. */
  readonly blocks: KnownBlocks;
  #isPaused = false;
  /** Whether the graph has grown since the last decision. */
  #hasGrown = true;
  /** The certificate with which this host last compared its own commits. */
  #compared: CommitCertificate | undefined;
  /** Bound: the effects of one input. */
  #effects: DagEffect[] = [];

  constructor(options: DagOptions) {
    const { config, recovery, signer, pacing, hasAbstentions = false } = options;
    assert(config.keys.length === config.rule.n, "the rule fits the committee");
    this.#config = config;
    this.#hasAbstentions = hasAbstentions;
    this.#self = signer?.author;
    this.#suspended = new SuspendedBlocks(config.rule.n, (ref) => this.#tips.remember(ref));
    this.#clock = new RoundClock(config.rule.parentQuorum);
    this.#leaderWait = new LeaderWaitPolicy(config.rule.n, config.rule.f + config.rule.c);
    this.#votes = new CommitVotes(config.rule.n, config.rule.f + 1);
    this.#ordering = new Ordering(config, this.#graph, this.#votes);
    this.admission = new Admission({
      graph: this.#graph,
      suspended: this.#suspended,
      tips: this.#tips,
      clock: this.#clock,
      votes: this.#votes,
      ordering: this.#ordering,
    });
    this.blocks = new KnownBlocks({
      self: this.#self,
      graph: this.#graph,
      suspended: this.#suspended,
      ordering: this.#ordering,
    });
    const deps = {
      config,
      pacing,
      hasAbstentions,
      graph: this.#graph,
      clock: this.#clock,
      leaderWait: this.#leaderWait,
      queue: this.#queue,
    };
    this.#proposer = signer && new Proposer({ ...deps, signer }, recovery);
    this.#recover(recovery);
  }

  /** Index and digest of the last commit that this host made or adopted. */
  get lastCommit(): { readonly index: number; readonly digest: Digest } {
    return this.#ordering.last;
  }

  /** A restart needs no block of this round or below. */
  get forgottenRound(): number {
    return Math.min(this.#ordering.prunedRound, this.#ordering.pruned.lowestRound - 1);
  }

  /** No further block of this round or below is needed. */
  get horizon(): number {
    return this.#ordering.horizon;
  }

  /** The round to propose in. */
  get round(): number {
    return this.#clock.round;
  }

  /** Highest round that this identity has signed, as far as this host knows. */
  get signedRound(): number {
    return this.#proposer?.signedRound ?? 0;
  }

  get isSigning(): boolean {
    if (this.#ordering.violation !== undefined) return false;
    return this.#proposer?.isSigning === true && !this.#proposer.isAhead;
  }

  /** Whether payload waits to be ordered. */
  get wantsRound(): boolean {
    return !this.#queue.isEmpty || this.#ordering.hasOpenPayload;
  }

  get isPaused(): boolean {
    return this.#isPaused;
  }

  /** Highest commit index that f+1 writers have reached by their votes, and so an honest one. */
  get endorsedIndex(): number {
    return this.#votes.endorsedIndex;
  }

  /** The newest commit with f+1 votes. */
  get certified(): CommitCertificate | undefined {
    return this.#votes.certified;
  }

  get sizes(): DagSizes {
    return {
      graph: this.#graph.size,
      suspended: this.#suspended.size,
      fullness: this.#suspended.fullness,
      pendingBytes: this.#queue.bytes,
      votes: this.#votes.size,
    };
  }

  /** Round of the newest decided slot. */
  get decidedRound(): number {
    return this.#ordering.decidedRound;
  }

  /** The blocks of the newest rounds. */
  newestBlocks(): readonly VerifiedBlock[] {
    const { highestRound } = this.#graph;
    const newest = this.#graph.between(highestRound - newestRounds, highestRound + 1);
    return newest.map(({ block }) => block);
  }

  block(ref: Ref): VerifiedBlock | undefined {
    return this.#graph.get(refKey(ref))?.block;
  }

  step(input: DagInput, nowMs: number): readonly DagEffect[] {
    this.#effects = [];
    if (this.#ordering.violation === undefined) {
      const monotonicMs = this.#time.read(nowMs);
      this.#dispatch(input, monotonicMs);
      this.#order(monotonicMs);
      this.#propose({ monotonicMs, wallMs: nowMs });
      assert(this.round <= this.#graph.highestRound + 1, "a round follows one with blocks");
    }
    return this.#effects;
  }

  #dispatch(input: DagInput, monotonicMs: number): void {
    switch (input.type) {
      case "block":
        return this.#onBlock(input, monotonicMs);
      case "certified":
        return this.#onCertified(input, monotonicMs);
      case "submit":
        assert(fitsPayload(input.segment), "a submission fits a block");
        return this.#queue.push(input);
      case "reachable": {
        const others = this.#config.keys
          .map((_, i) => Author(i))
          .filter((author) => author !== this.#self);
        if (this.#proposer !== undefined) this.#proposer.reachable = input.authors.size;
        return this.#leaderWait.update(input.authors, others);
      }
      case "standing":
        // The unordered payload of a pardoned writer justifies a round again.
        this.#ordering.reopen(this.#proposer?.setConvicted(input.corrupt) ?? new Set());
        return this.#leaderWait.suspect(input.shunned);
      case "throttle":
        return this.#proposer?.throttle(input.pace);
      case "resume":
        return this.#proposer?.resume(input.minRound);
      case "suspend":
        return this.#proposer?.suspend();
      case "pause":
        this.#isPaused = input.isPaused;
        return;
      case "inventory":
        return this.#onInventory(input);
      case "nudge":
        return this.#proposer?.nudge();
      case "start":
      case "tick":
        return;
    }
  }

  /** Reads the votes in a block, then accepts or drops it (§4). */
  #onBlock(
    { block, from, delivery }: Extract<DagInput, { type: "block" }>,
    monotonicMs: number,
  ): void {
    // Votes are read before any drop, else lag would go unnoticed (pitfall 18).
    this.#votes.observe(block);
    this.#detectAmnesia(block.ref);
    const { code, twin } = this.admission.judge(block, delivery);
    assert(
      (code === "TWIN_PUSHED") === (twin !== undefined),
      "a refused twin has a conflicting block",
    );
    if (twin !== undefined) this.#reportTwins(twin, block);
    if (code === undefined) return this.#insert([{ block, from }], monotonicMs);
    this.#effects.push({ type: "dropped", code, from });
    const refusedParent = code === "ON_REFUSED" ? block.header.parents[0] : undefined;
    if (code === "TWIN_PUSHED" || refusedParent !== undefined)
      this.#suspended.refuse({ ref: block.ref, refusedParent });
    if (code !== "COMMIT_LAG" && code !== "FAR_FUTURE") return;
    this.#tips.remember(block.ref);
  }

  /** Stops signing if this host does not remember one of its own blocks: there may be more of them (§12). */
  #detectAmnesia(ref: Ref): void {
    if (ref.author !== this.#self || this.#proposer === undefined) return;
    const wasSigning = this.#proposer.isSigning;
    if (!this.#proposer.noticeOwn(ref.round)) return;
    assert(this.signedRound >= ref.round, "the round of an own block counts as signed");
    this.#proposer.suspend();
    if (wasSigning) this.#effects.push({ type: "amnesia", round: ref.round });
  }

  #reportTwins(existing: VerifiedBlock, incoming: VerifiedBlock): void {
    const { author, round } = incoming.ref;
    assert(existing.ref.author === author && existing.ref.round === round, "twins share a slot");
    assert(existing.ref.digest !== incoming.ref.digest, "a block is not its own twin");
    const first = existing.signed;
    const second = incoming.signed;
    this.#effects.push({ type: "equivocation", first, second, author, round });
  }

  #onInventory({ refs, from }: Extract<DagInput, { type: "inventory" }>): void {
    const lastRound = Math.max(this.round, this.horizon) + limits.roundsAheadMax;
    const missing = refs.filter((ref) => this.admission.isMissing(ref) && ref.round <= lastRound);
    this.#suspended.advertise(missing, from);
    if (missing.length > 0) this.#effects.push({ type: "missing", refs: missing, from });
  }

  /** Adds blocks whose parents are present, with the descendants that this completes. Suspends the others (§5). */
  #insert(arrivals: readonly Arrival[], monotonicMs: number): void {
    const queue = [...arrivals];
    for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
      const { block, from } = next;
      const key = refKey(block.ref);
      if (this.#graph.get(key) !== undefined || block.ref.round <= this.horizon) continue;
      const missing = block.header.parents.filter((parent) => this.admission.isMissing(parent));
      if (missing.length > 0) {
        const newlyMissing = this.#suspended.suspend(block, missing);
        // Also without new ones: another writer may now claim a block that is missing already.
        this.#effects.push({ type: "missing", refs: newlyMissing, from });
        continue;
      }
      this.#add(block, monotonicMs);
      this.#effects.push({ type: "persist-block", block });
      for (const ready of this.#suspended.arrived(key)) queue.unshift({ block: ready, from });
    }
  }

  #add(block: VerifiedBlock, monotonicMs: number, submissions: readonly Submission[] = []): Entry {
    const { ref } = block;
    const [twin] = this.#graph.atSlot(ref.round, ref.author);
    if (twin !== undefined) this.#reportTwins(twin.block, block);
    const entry = createEntry(block, submissions, this.#hasAbstentions);
    assert(!this.#suspended.has(entry.key), "a block in the graph is not suspended");
    this.#graph.add(entry);
    // One of this host's blocks that it lost with its disk, and got back from others.
    if (ref.author === this.#self) this.#proposer?.learnOwn(ref);
    // Payload of a Byzantine writer justifies no round. That of a first twin does: the other twin is not known yet.
    const isByzantine = twin !== undefined || this.#proposer?.isConvicted(ref.author) === true;
    this.#ordering.trackPayload(entry, !isByzantine);
    this.#hasGrown = true;
    this.#leaderWait.onBlock(ref.author, this.#clock.lateness(ref.round, monotonicMs));
    this.#clock.observe(ref.round, ref.author, monotonicMs);
    return entry;
  }

  /** Orders what the graph decides (§§8–9), and compares the order with the newest certificate (§11). */
  #order(monotonicMs: number): void {
    if (this.#ordering.violation !== undefined) return;
    if (this.#hasGrown || this.#ordering.isCommitDue) {
      this.#hasGrown = false;
      this.#applyOutcome(this.#ordering.decide(), monotonicMs);
    }
    const { certified } = this.#votes;
    if (certified === this.#compared || this.#ordering.violation !== undefined) return;
    this.#compared = certified;
    if (certified !== undefined) this.#applyOutcome(this.#ordering.compare(certified), monotonicMs);
  }

  #applyOutcome({ effects, lost, hasNewHorizon }: OrderingOutcome, monotonicMs: number): void {
    this.#effects.push(...effects);
    if (effects.some((effect) => effect.type === "accept" && effect.batch.payloads.length > 0))
      this.#proposer?.earnJoins();
    // Own blocks below the horizon are never ordered any more, so their payload is proposed again (pitfall 34).
    assert(lost.length === 0 || this.#proposer !== undefined, "only a writer loses payload");
    if (lost.length > 0) this.#queue.unshift(lost);
    const released = hasNewHorizon ? this.#suspended.onHorizon(this.horizon) : [];
    this.#unsuspend(released, monotonicMs);
  }

  /** Inserts blocks that were suspended. */
  #unsuspend(blocks: readonly VerifiedBlock[], monotonicMs: number): void {
    const arrivals = blocks.map((block) => ({ block, from: block.ref.author }));
    this.#insert(arrivals, monotonicMs);
  }

  #onCertified({ commits, certificate }: CertifiedRange, monotonicMs: number): void {
    this.#hasGrown = true;
    this.#votes.restartAt(certificate);
    for (const certified of commits) {
      if (certified.commit.index > this.#ordering.last.index) this.#adopt(certified, monotonicMs);
      if (this.#ordering.violation !== undefined) return;
    }
    assert(this.lastCommit.index >= (commits.at(-1)?.commit.index ?? 0), "all commits are adopted");
  }

  #adopt({ commit, blocks }: CertifiedCommit, monotonicMs: number): void {
    const ordered: Entry[] = [];
    for (const block of blocks) {
      const key = refKey(block.ref);
      this.#detectAmnesia(block.ref);
      this.#suspended.remove(key);
      const known = this.#graph.get(key);
      if (known !== undefined) {
        ordered.push(known);
        continue;
      }
      ordered.push(this.#add(block, monotonicMs));
      this.#effects.push({ type: "persist-block", block });
      this.#unsuspend(this.#suspended.arrived(key), monotonicMs);
    }
    this.#applyOutcome(this.#ordering.adopt(commit, ordered), monotonicMs);
  }

  /** Releases the blocks that the proposer signs now, or schedules the next attempt (§6). */
  #propose(now: { readonly monotonicMs: number; readonly wallMs: number }): void {
    const proposer = this.#proposer;
    if (proposer === undefined || this.#isPaused) return;
    // A single writer is its own quorum: it continues until nothing is left to order.
    while (this.#ordering.violation === undefined) {
      // A commit that was cut short can move the horizon past the parents of the current round.
      if (this.horizon > 0 && this.round <= this.horizon + 1) return;
      const isWanted = this.wantsRound;
      const { hasPendingVote, decidedRound, orderedRound } = this.#ordering;
      const proposal = proposer.next(
        {
          isWanted,
          hasPendingVote,
          decidedRound,
          orderedRound,
          votes: () => this.#ordering.takeVotes(),
        },
        now,
      );
      if (proposal === undefined) return;
      if (proposal.kind === "stuck") {
        this.#effects.push({ type: "needs-round" });
        return void this.#effects.push({
          type: "wake",
          atMs: this.#time.toCaller(now.monotonicMs + stuckMs),
        });
      }
      if (proposal.kind === "wait") {
        assert(proposal.untilMs >= now.monotonicMs, "a writer does not wait for the past");
        return void this.#effects.push({
          type: "wake",
          atMs: this.#time.toCaller(proposal.untilMs),
        });
      }
      this.#release(proposal.block, proposal.submissions, now.monotonicMs);
      this.#order(now.monotonicMs);
    }
  }

  /** Adds one of this host's blocks and sends it. The effects make block and guard durable first. */
  #release(block: VerifiedBlock, submissions: readonly Submission[], monotonicMs: number): void {
    assert(
      block.header.parents.every((parent) => !this.admission.isMissing(parent)),
      "an own block has all its parents in the graph",
    );
    this.#effects.push({ type: "persist-block", block });
    this.#effects.push({ type: "guard", round: block.ref.round, digest: block.ref.digest });
    this.#add(block, monotonicMs, submissions);
    this.#votes.observe(block);
    this.#effects.push({ type: "broadcast", block });
    // A Byzantine writer that guessed the digest may have sent blocks that are suspended on this one.
    this.#unsuspend(this.#suspended.arrived(refKey(block.ref)), monotonicMs);
  }

  /** Restores graph, order and own blocks from the log (§12). */
  #recover({ blocks, commits }: DagRecovery): void {
    this.#ordering.recover(commits);
    this.#ordering.pruned.add(
      blocks.map(({ ref }) => ref).filter(({ round }) => round <= this.horizon),
    );
    this.#votes.startAt(Math.max(0, this.#ordering.last.index - limits.commitLagMax));
    for (const block of blocks) {
      if (block.ref.round <= this.horizon || this.#graph.get(refKey(block.ref)) !== undefined)
        continue;
      const isOwn = block.ref.author === this.#self;
      this.#add(block, 0, isOwn ? block.segments.map((segment) => ({ ticket: 0, segment })) : []);
      this.#votes.observe(block);
    }
    for (const commit of commits) this.#ordering.recoverOrdered(commit);
    this.#effects = [];
  }
}
