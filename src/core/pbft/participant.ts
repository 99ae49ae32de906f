import {
  Allowance,
  type Author,
  assert,
  type Digest,
  MonotonicClock,
  Prng,
  type Result,
  StepBuilder,
  unreachable,
} from "../base/index.ts";
import { MissingRecords, StateTransfer } from "../broadcast/index.ts";
import {
  type Consensus,
  type ConsensusEffect,
  type ConsensusInput,
  type ConsensusRecord,
  type ConsensusStep,
  type ConsensusVitals,
  FirstGreetings,
  type ParticipantParts,
  type RecordName,
  recordKey,
} from "../consensus/index.ts";
import { Agreement } from "./agreement.ts";
import type { PbftConfig } from "./config.ts";
import { CrashRecovery, votedAheadMax } from "./crash-recovery.ts";
import { helloTo, missedBy, ownVoteIn } from "./hello.ts";
import { takeData, takeRange, type VerifyContext } from "./intake.ts";
import {
  type Aside,
  decodePbftMessage,
  encodePbftMessage,
  isPbftMessage,
  type PbftMessage,
} from "./messages.ts";
import { NetworkTime } from "./network-time.ts";
import { proposedRecord, requestRecord } from "./records.ts";
import { type AgreementOutput, sayThrough } from "./saying.ts";
import { provenTip } from "./view-change.ts";
import { ViewTimer } from "./view-timer.ts";
import { vitalsOf } from "./vitals.ts";
import type { Vote } from "./vote.ts";

/** What is wrong with a message; `undefined` if nothing is. */
type MessageFault = { readonly code: string; readonly detail?: string } | undefined;
type MessageOf<T extends PbftMessage["type"]> = Extract<PbftMessage, { type: T }>;

const faultOf = (result: Result<unknown>): MessageFault => (result.ok ? undefined : result.error);

/** Rate limit of nudges, by sender: each costs its receiver an answer. */
const nudges = { everyMs: 1000, atOnce: 8 };

/** Least time that peers have to deliver something unasked, and time until another peer is asked, milliseconds. */
const asking = { graceMs: 50, againMs: 250 };

/** A writer's part in the order: exchanges messages, requests what is missing, and leaves views that fail. */
export class PbftParticipant implements Consensus {
  readonly #config: PbftConfig;
  readonly #parts: ParticipantParts;
  readonly #agreement: Agreement;
  readonly #clock = new MonotonicClock();
  readonly #time: NetworkTime;
  readonly #recovery: CrashRecovery;
  readonly #greetings: FirstGreetings;
  readonly #timer: ViewTimer;
  readonly #missing: MissingRecords<RecordName>;
  readonly #stateTransfer: StateTransfer;
  readonly #nudges = new Allowance<Author>(nudges);
  /**
   * Linked peer → last batch that it reports as accepted; `undefined` before its hello. Bound: one per writer; a lost
   * or refused link removes it.
   */
  readonly #peers = new Map<Author, number | undefined>();
  #hasLeft: boolean;
  #step = new StepBuilder<ConsensusRecord, ConsensusEffect>();

  constructor(config: PbftConfig, parts: ParticipantParts) {
    this.#config = config;
    this.#parts = parts;
    this.#hasLeft = parts.hasLeft;
    this.#recovery = new CrashRecovery(config, !parts.maySign);
    this.#greetings = new FirstGreetings(config.keys.length, config.quorum);
    this.#timer = new ViewTimer(config, parts.pacing);
    this.#time = new NetworkTime(config.f);
    const random = new Prng(parts.seed);
    const { graceMs, againMs } = asking;
    this.#missing = new MissingRecords(random, recordKey, {
      graceMs: () => Math.max(graceMs, parts.onItsWayMs?.() ?? 0),
      // A view waits for what is missing, and nothing else would bring it.
      retryMs: { first: againMs, longest: againMs },
    });
    // A peer votes to commit before it has accepted the batch, so an honest one may have nothing to send yet.
    const pace = { timeoutMs: graceMs, answerMs: againMs, isForgiving: true };
    this.#stateTransfer = new StateTransfer(random, pace);
    const { author: self, sign, verifier, records, guard } = parts;
    const of = { config, self, sign, verifier, records, guard };
    this.#agreement = new Agreement({ ...of, mayVote: false }, this.#saying());
    if (parts.hasLeft) this.#agreement.leaveGroup();
  }

  get progress(): Consensus["progress"] {
    const { index } = this.#agreement.chain.accepted;
    const isWanted =
      this.#agreement.requests.oldest !== undefined || this.#agreement.requests.bytes > 0;
    // If votes go to the primary, only the primary sees who votes.
    const isSeeing = this.#config.votes === "to-everybody";
    return { round: isSeeing ? index : 0, lastCommit: index, isWanted };
  }

  get isCurrent(): boolean {
    return this.#agreement.mayVote;
  }

  get horizon(): number {
    return this.#agreement.chain.accepted.index;
  }

  recent({ place, digest }: RecordName): Uint8Array | undefined {
    const { chain } = this.#agreement;
    const batch = chain.batch(digest as Digest);
    if (batch !== undefined && batch.wire.length > 0) return proposedRecord(batch).bytes;
    const request = chain.request(digest as Digest);
    return request && requestRecord(request, place).bytes;
  }

  get vitals(): ConsensusVitals {
    const told = [...this.#peers.values()].map((accepted) => accepted ?? 0).sort((a, b) => b - a);
    const returning = this.#recovery.isOpen ? this.#recovery.progress : undefined;
    // A host that has not met the others yet takes requests, and votes in a moment.
    const isSigning = !this.#recovery.isOpen && !this.#hasLeft;
    return vitalsOf(this.#agreement, { quorumCommit: told[this.#config.f], returning, isSigning });
  }

  isMessage(frame: Uint8Array): boolean {
    return isPbftMessage(frame);
  }

  // ── steps ──

  step(input: ConsensusInput, nowMs: number): ConsensusStep {
    this.#step = new StepBuilder();
    this.#clock.read(nowMs);
    this.#take(input, nowMs);
    this.#advance(nowMs);
    this.#assertInvariants();
    return this.#step;
  }

  look(nowMs: number): ConsensusStep {
    this.#step = new StepBuilder();
    const paceMs = this.#clock.read(nowMs);
    this.#resumeVoting(paceMs);
    this.#ask(paceMs);
    this.#watch(paceMs);
    this.#advance(nowMs);
    this.#assertInvariants();
    return this.#step;
  }

  #assertInvariants(): void {
    const { mayVote, forgotten } = this.#agreement;
    const { isOpen } = this.#recovery;
    assert(!mayVote || !(isOpen || this.#hasLeft), "a host that left or forgot votes casts none");
    assert(forgotten === undefined || isOpen, "only a recovering host has forgotten votes");
    assert(forgotten === undefined || !this.#hasLeft, "a host that left recovers no votes");
    assert(this.#peers.size < this.#config.keys.length, "a host has links to other writers only");
  }

  #advance(nowMs: number): void {
    // Messages take time to arrive. The slack grows with failed views, in case it was what made them fail.
    const slackMs = 2 * this.#timer.timeoutMs;
    const time = this.#time.read(nowMs);
    this.#agreement.advance({ nowMs: this.#clock.latestMs, time, slackMs });
  }

  #take(input: ConsensusInput, nowMs: number): void {
    switch (input.type) {
      case "peer-up":
        this.#peers.set(input.peer, undefined);
        this.#stateTransfer.forget(input.peer);
        return this.#greet(input.peer);
      case "peer-down":
      case "peer-refused":
        this.#time.forget(input.peer);
        this.#stateTransfer.forget(input.peer);
        return void this.#peers.delete(input.peer);
      case "message":
        return this.#onFrame(input.peer, input.frame, nowMs);
      case "submit": {
        const { type: _, ...submission } = input;
        return this.#agreement.requests.submit(submission);
      }
      case "standing":
        this.#timer.avoided = new Set([...input.shunned, ...input.corrupt]);
        return;
      case "leave":
        this.#hasLeft = true;
        this.#agreement.leaveGroup();
        return;
      case "start":
      case "reachable":
      case "tick":
        return;
      default:
        return unreachable(input);
    }
  }

  // ── what the agreement asks for ──

  #saying(): AgreementOutput {
    return sayThrough({
      isCollected: this.#config.votes === "to-the-primary",
      step: () => this.#step,
      tell: (message) => this.#broadcast(message),
      toPrimary: (message) => this.#toPrimary(message),
      send: (to, message) => this.#send(to, message),
      aside: () => this.#aside,
      progressed: () => this.#timer.progressed(),
    });
  }

  #toPrimary(message: PbftMessage): void {
    const { primary } = this.#agreement;
    if (primary !== this.#parts.author) this.#send(primary, message);
  }
  get #by(): VerifyContext {
    const { verifier } = this.#parts;
    return { config: this.#config, verifier, nowMs: this.#clock.latestMs };
  }
  get #aside(): Aside {
    const { index } = this.#agreement.chain.accepted;
    return {
      accepted: index,
      clockMs: Math.max(0, Math.floor(this.#clock.toCaller(this.#clock.latestMs))),
    };
  }

  #send(peer: Author, message: PbftMessage): void {
    this.#step.effects.push({ type: "send", peer, frame: encodePbftMessage(message) });
  }

  #broadcast(message: PbftMessage): void {
    this.#step.effects.push({ type: "broadcast", frame: encodePbftMessage(message) });
  }

  // ── peers ──

  #greet(peer: Author): void {
    assert(peer !== this.#parts.author, "a host has no link to itself");
    const { group, epoch } = this.#config;
    this.#send(peer, helloTo(peer, this.#agreement, { group, epoch, ...this.#aside }));
  }

  #resendTo(peer: Author): void {
    if (this.#hasLeft) return;
    for (const message of missedBy(this.#agreement, this.#aside)) this.#send(peer, message);
    this.#sendNewest(peer);
  }

  /** Sends a lagging peer the newest certificate: it may have ignored the votes, and perhaps no batch follows. */
  #sendNewest(peer: Author): void {
    const { committed } = this.#agreement.votes;
    if (committed !== undefined && committed.index > (this.#peers.get(peer) ?? 0))
      this.#send(peer, { type: "certificate", certificate: committed });
  }

  #onFrame(peer: Author, frame: Uint8Array, nowMs: number): void {
    if (!this.#peers.has(peer)) return;
    const message = decodePbftMessage(frame);
    if (!message.ok) return this.#fault(peer, message.error);
    const isGreeted = this.#peers.get(peer) !== undefined;
    if (!isGreeted && message.value.type !== "hello")
      return this.#fault(peer, { code: "NO_HELLO" });
    this.#step.effects.push({ type: "heard", peer });
    if ("clockMs" in message.value) {
      this.#peers.set(peer, message.value.accepted);
      this.#time.hear(peer, message.value.clockMs, nowMs);
    }
    const fault = this.#hear(peer, message.value, isGreeted);
    if (fault !== undefined) this.#fault(peer, fault);
  }

  #fault(peer: Author, { code, detail = "" }: { code: string; detail?: string }): void {
    this.#step.effects.push({ type: "fault", peer, code, detail });
  }

  #hear(peer: Author, message: PbftMessage, isGreeted: boolean): MessageFault {
    const agreement = this.#agreement;
    switch (message.type) {
      case "hello":
        return isGreeted ? { code: "SECOND_HELLO" } : this.#onHello(peer, message);
      case "request":
      case "propose":
      case "certificate":
      case "opening":
      case "records":
        return faultOf(takeData(agreement, message, { ...this.#by, from: peer }));
      case "vote":
        return this.#onVote(peer, message);
      case "view-change": {
        const { change, certificate } = message;
        const leaving = agreement.onLeaving({ ...change, certificate });
        // It may leave because it missed the last certificate.
        if (leaving.ok) this.#sendNewest(peer);
        return faultOf(leaving);
      }
      case "fetch":
        this.#step.effects.push({ type: "serve-records", peer, names: message.names });
        return undefined;
      case "sync":
        this.#step.effects.push({ type: "serve-range", peer, after: message.after });
        return undefined;
      case "range":
        return this.#onRange(peer, message);
      case "nudge":
        return this.#onNudge(peer, message.until);
      default:
        return unreachable(message);
    }
  }

  #onVote(peer: Author, { vote }: MessageOf<"vote">): MessageFault {
    const fault = faultOf(this.#agreement.onVote(vote));
    if (fault === undefined && vote.author === peer && this.#agreement.votes.ballots.of(peer, vote))
      this.#step.effects.push({ type: "took-part", author: peer, round: vote.index });
    return fault;
  }

  #onHello(peer: Author, hello: MessageOf<"hello">): undefined {
    const { group, epoch } = this.#config;
    if (hello.group !== group || hello.epoch !== epoch) {
      const code = hello.group === group ? "OTHER_EPOCH" : "WRONG_GROUP";
      this.#peers.set(peer, undefined);
      return void this.#step.effects.push({ type: "disconnect", peer, code });
    }
    const mine = ownVoteIn(hello, this.#parts.author, this.#by);
    if (mine !== undefined) this.#checkMemory(mine);
    const tip = provenTip(hello.tip, hello.certificate, this.#by);
    if (tip.ok) {
      this.#recovery.claim(peer, { view: hello.view, proven: tip.value, mine });
      this.#agreement.learn(tip.value);
    }
    this.#greetings.hear(peer);
    this.#step.effects.push({ type: "greeted", peer });
    this.#resendTo(peer);
    return undefined;
  }

  /** Stops voting if a peer has a vote of this host that it does not remember: then its disk is an older copy. */
  #checkMemory(vote: Vote): void {
    if (this.#recovery.isOpen || this.#agreement.knows(vote)) return;
    this.#recovery.reopen();
    this.#agreement.mayVote = false;
  }

  #onRange(peer: Author, { range }: MessageOf<"range">): MessageFault {
    const taken = takeRange(this.#agreement, range, this.#by);
    if (!taken.ok) return taken.error;
    if (!taken.value) return undefined;
    this.#stateTransfer.answered(peer, this.#agreement.chain.accepted.index);
    // While it lagged, this host ignored messages about later batches: peers send them again.
    if ((this.#peers.get(peer) ?? 0) <= this.#agreement.chain.accepted.index)
      this.#broadcast({ type: "nudge", until: 0 });
    return undefined;
  }

  #onNudge(peer: Author, until: number): undefined {
    if (!this.#nudges.take(peer, this.#clock.latestMs))
      return void this.#step.effects.push({ type: "dropped", code: "TOO_OFTEN", peer });
    const most = this.#agreement.chain.accepted.index + votedAheadMax;
    this.#agreement.wantedUntil = Math.max(this.#agreement.wantedUntil, Math.min(until, most));
    this.#resendTo(peer);
    return undefined;
  }

  // ── missing data and late primaries ──

  /**
   * Lets a host vote once it has met the others, which may know votes that an older copy of its disk lacks. One that
   * forgot votes must wait until the order is beyond all of them.
   */
  #resumeVoting(paceMs: number): void {
    const agreement = this.#agreement;
    if (agreement.mayVote || this.#hasLeft) return;
    const hasMet = this.#greetings.isOver(paceMs);
    this.#wake(this.#greetings.wakeAtMs);
    const { view, isActive, chain } = agreement;
    const at = { view: isActive ? view : 0, index: chain.accepted.index };
    const isBack = this.#recovery.isBack(at);
    agreement.forgotten = this.#recovery.isOpen ? this.#recovery.floor : undefined;
    if (hasMet && isBack) agreement.vote();
  }

  #ask(paceMs: number): void {
    const { chain, missing, votes } = this.#agreement;
    const reachable = new Set<Author>();
    for (const [peer, at] of this.#peers) {
      if (at === undefined) continue;
      reachable.add(peer);
      // After its commit vote a peer soon accepts the batch, but in a quiet network it sends no message that says so.
      this.#stateTransfer.hint(peer, Math.max(at, votes.ballots.committed(peer)));
    }
    if (reachable.size === 0) return;
    for (const { peer, names } of this.#missing.requests(missing, reachable, paceMs))
      this.#send(peer, { type: "fetch", names });
    const after = chain.accepted.index;
    const ahead = this.#stateTransfer.next(
      { lastIndex: after, endorsedIndex: 0, reachable },
      paceMs,
    );
    if (ahead !== undefined) this.#send(ahead, { type: "sync", after });
    for (const part of [this.#missing, this.#stateTransfer]) this.#wake(part.wakeAtMs(paceMs));
  }

  #wake(atMs: number | undefined): void {
    if (atMs !== undefined && Number.isFinite(atMs))
      this.#step.effects.push({ type: "wake", atMs: this.#clock.toCaller(atMs) });
  }

  /** Leaves the view if the primary does not order what waits. */
  #watch(paceMs: number): void {
    if (this.#agreement.mayLeave) this.#measure(paceMs);
    const { floor, isOpen } = this.#recovery;
    if (!isOpen || floor === undefined) return;
    if (this.#nudges.take(this.#parts.author, paceMs))
      this.#broadcast({ type: "nudge", until: floor.index });
    // In a quiet network nothing else would bring this host back to repeat it.
    this.#wake(paceMs + nudges.everyMs);
  }

  /** Measures how long the primary takes. A host that may not leave would only double its time-outs. */
  #measure(paceMs: number): void {
    const reachable = new Set(this.#peers.keys()).add(this.#parts.author);
    const at = { reachable, paceMs };
    const { view, wakeAtMs, isHalfOver } = this.#timer.look(this.#agreement, at);
    if (isHalfOver) this.#remind();
    if (view !== undefined) this.#agreement.leave(view);
    this.#wake(wakeAtMs);
  }

  /** Before the view times out, resends the oldest request to the primary and, with a collector, its votes to all. */
  #remind(): void {
    const { requests, ownVotes } = this.#agreement;
    const wire = requests.oldest?.request.wire;
    if (wire !== undefined) this.#toPrimary({ type: "request", wire });
    if (this.#config.votes === "to-the-primary")
      for (const vote of ownVotes) this.#broadcast({ type: "vote", vote, ...this.#aside });
  }
}
