import { Author, assert, type Digest, limits, MonotonicClock } from "../base/index.ts";
import { fitsPayload, PayloadQueue, type Submission } from "../consensus/index.ts";
import { Admission } from "./admission.ts";
import { type DagConfig, type Ref, refKey, type VerifiedBlock } from "./block.ts";
import type { CertifiedCommit, CertifiedRange } from "./commit-range.ts";
import { type CommitCertificate, CommitVotes } from "./commit-votes.ts";
import type { DagEffect, DagInput, DagSizes } from "./effects.ts";
import { type Entry, entryOf } from "./entry.ts";
import { Graph } from "./graph.ts";
import { KnownBlocks } from "./known-blocks.ts";
import type { DagOptions, DagRecovery } from "./options.ts";
import { Ordering, type OrderingOutcome } from "./ordering.ts";
import { LeaderPatience, RoundClock } from "./pacing.ts";
import { Proposer } from "./proposer.ts";
import { Tips } from "./tips.ts";
import { WaitingRoom } from "./waiting-room.ts";

/** Interval at which a writer that needs a round asks for one, milliseconds. */
const stuckMs = 250;

interface Arrival {
  readonly block: VerifiedBlock;
  readonly from: Author;
}

/** Rounds that are shown to those who want to see the undecided ones. */
const newestRounds = 8;

/** Consensus on an uncertified DAG (`dag.md` §§3–9). References between blocks are the votes. */
export class DagMachine {
  readonly #config: DagConfig;
  readonly #self: Author | undefined;
  readonly #graph = new Graph<Entry>();
  readonly #waiting: WaitingRoom;
  readonly #time = new MonotonicClock();
  readonly #clock: RoundClock;
  readonly #absence: LeaderPatience;
  readonly #votes: CommitVotes;
  readonly #queue = new PayloadQueue();
  readonly #ordering: Ordering;
  readonly #proposer: Proposer | undefined;
  readonly #tips = new Tips();
  readonly admission: Admission;
  /** The blocks in memory, as peers may ask for them. */
  readonly blocks: KnownBlocks;
  #isPaused = false;
  /** Whether the graph has grown since the last decision. */
  #isGrown = true;
  /** The certificate with which this host last compared its own commits. */
  #compared: CommitCertificate | undefined;
  /** Bound: one call: the effects of one input. */
  #effects: DagEffect[] = [];

  constructor(options: DagOptions) {
    const { config, recovery, signer, pacing } = options;
    assert(config.keys.length === config.rule.n, "the rule fits the committee");
    this.#config = config;
    this.#self = signer?.author;
    this.#waiting = new WaitingRoom(config.rule.n, (ref) => this.#tips.remember(ref));
    this.#clock = new RoundClock(config.rule.parentQuorum);
    this.#absence = new LeaderPatience(config.rule.n, config.rule.f + config.rule.c);
    this.#votes = new CommitVotes(config.rule.n, config.rule.f + 1);
    this.#ordering = new Ordering(config, this.#graph, this.#votes);
    this.admission = new Admission({
      n: config.rule.n,
      graph: this.#graph,
      waiting: this.#waiting,
      tips: this.#tips,
      clock: this.#clock,
      votes: this.#votes,
      ordering: this.#ordering,
    });
    this.blocks = new KnownBlocks({
      self: this.#self,
      graph: this.#graph,
      waiting: this.#waiting,
      ordering: this.#ordering,
    });
    const parts = {
      config,
      pacing,
      graph: this.#graph,
      clock: this.#clock,
      absence: this.#absence,
      queue: this.#queue,
    };
    this.#proposer = signer && new Proposer({ ...parts, signer }, recovery);
    this.#recover(recovery);
  }

  /** Index and digest of the last commit that this host made or adopted. */
  get lastCommit(): { readonly index: number; readonly digest: Digest } {
    return this.#ordering.last;
  }

  /** Blocks of this round and below are forgotten. */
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
      waiting: this.#waiting.size,
      fullness: this.#waiting.fullness,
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
      const paceMs = this.#time.read(nowMs);
      this.#take(input, paceMs);
      this.#order(paceMs);
      this.#propose({ paceMs, wallMs: nowMs });
      assert(this.round <= this.#graph.highestRound + 1, "a round follows one with blocks");
    }
    return this.#effects;
  }

  #take(input: DagInput, paceMs: number): void {
    switch (input.type) {
      case "block":
        return this.#onBlock(input, paceMs);
      case "certified":
        return this.#onCertified(input, paceMs);
      case "submit":
        assert(fitsPayload(input.segment), "a submission fits a block");
        return this.#queue.push(input);
      case "reachable": {
        const others = this.#config.keys
          .map((_, i) => Author(i))
          .filter((author) => author !== this.#self);
        if (this.#proposer !== undefined) this.#proposer.reachable = input.authors.size;
        return this.#absence.update(input.authors, others);
      }
      case "standing":
        // The unordered payload of a pardoned writer justifies a round again.
        this.#ordering.reopen(this.#proposer?.setConvicted(input.corrupt) ?? new Set());
        return this.#absence.shun(input.shunned);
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
  #onBlock({ block, from, how }: Extract<DagInput, { type: "block" }>, paceMs: number): void {
    // Votes are read before any drop, else lag would go unnoticed (pitfall 18).
    this.#votes.observe(block);
    this.#noticeOwn(block.ref);
    const { code, rival } = this.admission.judge(block, how);
    assert((code === "TWIN_PUSHED") === (rival !== undefined), "a twin is refused for its rival");
    if (rival !== undefined) this.#reportTwins(rival, block);
    if (code === undefined) return this.#insert([{ block, from }], paceMs);
    this.#effects.push({ type: "dropped", code, from });
    const upon = code === "ON_REFUSED" ? block.header.parents[0] : undefined;
    if (code === "TWIN_PUSHED" || upon !== undefined)
      this.#waiting.refuse({ ref: block.ref, upon });
    if (code !== "COMMIT_LAG" && code !== "FAR_FUTURE") return;
    this.#tips.remember(block.ref);
  }

  /** Stops signing if this host does not remember an own block: there may be more of them (§12). */
  #noticeOwn(ref: Ref): void {
    if (ref.author !== this.#self || this.#proposer === undefined) return;
    const wasSigning = this.#proposer.isSigning;
    if (!this.#proposer.noticeOwn(ref.round)) return;
    assert(this.signedRound >= ref.round, "the round of an own block counts as signed");
    this.#proposer.suspend();
    if (wasSigning) this.#effects.push({ type: "amnesia", round: ref.round });
  }

  #reportTwins(one: VerifiedBlock, other: VerifiedBlock): void {
    const { author, round } = other.ref;
    assert(one.ref.author === author && one.ref.round === round, "twins share a slot");
    assert(one.ref.digest !== other.ref.digest, "a block is not its own twin");
    const [first, second] = [one.signed, other.signed];
    this.#effects.push({ type: "equivocation", first, second, author, round });
  }

  #onInventory({ refs, from }: Extract<DagInput, { type: "inventory" }>): void {
    const here = (ref: Ref): boolean =>
      !this.admission.isMissing(ref) || ref.round > this.#clock.round + limits.roundsAheadMax;
    const lacking = refs.filter((ref) => !here(ref));
    this.#waiting.advertise(lacking, from);
    if (lacking.length > 0) this.#effects.push({ type: "missing", refs: lacking, from });
  }

  /** Adds blocks whose parents are here, with the descendants that this completes. Parks the others (§5). */
  #insert(arrivals: readonly Arrival[], paceMs: number): void {
    const queue = [...arrivals];
    for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
      const { block, from } = next;
      const key = refKey(block.ref);
      if (this.#graph.get(key) !== undefined || block.ref.round <= this.horizon) continue;
      const missing = block.header.parents.filter((parent) => this.admission.isMissing(parent));
      if (missing.length > 0) {
        const fresh = this.#waiting.park(block, missing);
        if (fresh.length > 0) this.#effects.push({ type: "missing", refs: fresh, from });
        continue;
      }
      this.#add(block, paceMs);
      this.#effects.push({ type: "persist-block", block });
      for (const ready of this.#waiting.arrived(key)) queue.unshift({ block: ready, from });
    }
  }

  #add(block: VerifiedBlock, paceMs: number, submissions: readonly Submission[] = []): Entry {
    const { ref } = block;
    const [twin] = this.#graph.atSlot(ref.round, ref.author);
    if (twin !== undefined) this.#reportTwins(twin.block, block);
    const entry = entryOf(block, submissions);
    assert(!this.#waiting.has(entry.key), "a block in the graph does not wait for parents");
    this.#graph.add(entry);
    // An own block that this host lost with its disk, and got back from others.
    if (ref.author === this.#self) this.#proposer?.learnOwn(ref);
    // Payload of a cheater justifies no round. That of a first twin does: the other twin is not known yet.
    const isCheat = twin !== undefined || this.#proposer?.isCorrupt(ref.author) === true;
    this.#ordering.trackPayload(entry, !isCheat);
    this.#isGrown = true;
    this.#absence.came(ref.author, this.#clock.lateness(ref.round, paceMs));
    this.#clock.observe(ref.round, ref.author, paceMs);
    return entry;
  }

  /** Orders what the graph decides (§§8–9), and compares the order with the newest certificate (§11). */
  #order(paceMs: number): void {
    if (this.#ordering.violation !== undefined) return;
    if (this.#isGrown) {
      this.#isGrown = false;
      this.#settle(this.#ordering.decide(), paceMs);
    }
    const { certified } = this.#votes;
    if (certified === this.#compared || this.#ordering.violation !== undefined) return;
    this.#compared = certified;
    if (certified !== undefined) this.#settle(this.#ordering.compare(certified), paceMs);
  }

  #settle({ effects, lost, isPruned }: OrderingOutcome, paceMs: number): void {
    this.#effects.push(...effects);
    if (effects.some((effect) => effect.type === "accept" && effect.batch.payloads.length > 0))
      this.#proposer?.earnJoins();
    // Own blocks below the horizon are never ordered any more, so their payload is proposed again (pitfall 34).
    assert(lost.length === 0 || this.#proposer !== undefined, "only a writer loses payload");
    if (lost.length > 0) this.#queue.unshift(lost);
    const released = isPruned ? this.#waiting.onHorizon(this.horizon) : [];
    this.#resume(released, paceMs);
  }

  /** Inserts blocks that waited for parents. */
  #resume(blocks: readonly VerifiedBlock[], paceMs: number): void {
    const arrivals = blocks.map((block) => ({ block, from: block.ref.author }));
    this.#insert(arrivals, paceMs);
  }

  #onCertified({ commits, certificate }: CertifiedRange, paceMs: number): void {
    this.#isGrown = true;
    this.#votes.restartAt(certificate);
    for (const certified of commits) {
      if (certified.commit.index > this.#ordering.last.index) this.#adopt(certified, paceMs);
      if (this.#ordering.violation !== undefined) return;
    }
    assert(this.lastCommit.index >= (commits.at(-1)?.commit.index ?? 0), "all commits are adopted");
  }

  #adopt({ commit, blocks }: CertifiedCommit, paceMs: number): void {
    const ordered: Entry[] = [];
    for (const block of blocks) {
      const key = refKey(block.ref);
      this.#noticeOwn(block.ref);
      this.#waiting.remove(key);
      const known = this.#graph.get(key);
      if (known !== undefined) {
        ordered.push(known);
        continue;
      }
      ordered.push(this.#add(block, paceMs));
      this.#effects.push({ type: "persist-block", block });
      this.#resume(this.#waiting.arrived(key), paceMs);
    }
    this.#settle(this.#ordering.adopt(commit, ordered), paceMs);
  }

  /** Releases the blocks that the proposer signs now, or schedules the next attempt (§6). */
  #propose(now: { readonly paceMs: number; readonly wallMs: number }): void {
    const proposer = this.#proposer;
    if (proposer === undefined || this.#isPaused) return;
    // A single writer is its own quorum: it continues until nothing is left to order.
    while (this.#ordering.violation === undefined) {
      const isWanted = this.wantsRound;
      const { owesVote, decidedRound } = this.#ordering;
      const proposal = proposer.next(
        { isWanted, owesVote, decidedRound, votes: () => this.#ordering.takeVotes() },
        now,
      );
      if (proposal === undefined) return;
      if (proposal.kind === "stuck") {
        this.#effects.push({ type: "needs-round" });
        return void this.#effects.push({
          type: "wake",
          atMs: this.#time.toCaller(now.paceMs + stuckMs),
        });
      }
      if (proposal.kind === "wait") {
        assert(proposal.untilMs >= now.paceMs, "a writer does not wait for the past");
        return void this.#effects.push({
          type: "wake",
          atMs: this.#time.toCaller(proposal.untilMs),
        });
      }
      this.#release(proposal.block, proposal.submissions, now.paceMs);
      this.#order(now.paceMs);
    }
  }

  /** Adds an own block and sends it. The effects make block and guard durable first. */
  #release(block: VerifiedBlock, submissions: readonly Submission[], paceMs: number): void {
    assert(
      block.header.parents.every((parent) => !this.admission.isMissing(parent)),
      "an own block has all its parents in the graph",
    );
    this.#effects.push({ type: "persist-block", block });
    this.#effects.push({ type: "guard", round: block.ref.round, digest: block.ref.digest });
    this.#add(block, paceMs, submissions);
    this.#votes.observe(block);
    this.#effects.push({ type: "broadcast", block });
    // A cheater that guessed the digest may have made blocks wait for this one.
    this.#resume(this.#waiting.arrived(refKey(block.ref)), paceMs);
  }

  /** Restores graph, order and own blocks from the log (§12). */
  #recover({ blocks, commits }: DagRecovery): void {
    this.#ordering.recover(commits);
    this.#votes.startAt(Math.max(0, this.#ordering.last.index - limits.commitLagMax));
    for (const block of blocks) {
      if (block.ref.round <= this.horizon || this.#graph.get(refKey(block.ref)) !== undefined)
        continue;
      const isOwn = block.ref.author === this.#self;
      this.#add(block, 0, isOwn ? block.segments.map((segment) => ({ ticket: 0, segment })) : []);
      this.#votes.observe(block);
      if (isOwn) this.#proposer?.recoverOwn(block);
    }
    for (const commit of commits) this.#ordering.recoverOrdered(commit);
    this.#effects = [];
  }
}
