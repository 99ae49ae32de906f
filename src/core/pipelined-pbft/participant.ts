import {
  type Author,
  assert,
  type Digest,
  KeyedRateLimiter,
  MonotonicClock,
  ok,
  Prng,
  type Result,
  StepBuilder,
  unreachable,
} from "../base/index.ts";
import { BlockSynchroniser } from "../broadcast/index.ts";
import {
  type BatchRange,
  type Consensus,
  type ConsensusEffect,
  type ConsensusInput,
  type ConsensusRecord,
  type ConsensusStep,
  type ConsensusVitals,
  LagTimer,
  type NoRange,
  type ParticipantParts,
  type RecordName,
  recordKey,
  StartupHandshakes,
} from "../consensus/index.ts";
import { Agreement } from "./agreement.ts";
import { type AgreementOutput, createAgreementOutput } from "./agreement-output.ts";
import { PbftCertificate } from "./certificate.ts";
import type { PbftConfig } from "./config.ts";
import { CrashRecovery, votedAheadMax } from "./crash-recovery.ts";
import { createHello, messagesToResend, ownSlotsOf, ownVote } from "./handshake.ts";
import { receiveData, receiveRange, type VerifyContext } from "./intake.ts";
import {
  decodePbftMessage,
  encodePbftMessage,
  isPbftMessage,
  type PbftMessage,
  type SenderStatus,
} from "./messages.ts";
import { NetworkTime } from "./network-time.ts";
import type { BatchChain } from "./range.ts";
import { proposedRecord, requestRecord } from "./records.ts";
import { RequestRepeater } from "./request-repeater.ts";
import { verifyTip } from "./view-change.ts";
import { ViewTimer } from "./view-timer.ts";
import { vitalsOf } from "./vitals.ts";
import type { Slot } from "./vote.ts";

/** What is wrong with a message; `undefined` if nothing is. */
type MessageFault = { readonly code: string; readonly detail?: string } | undefined;
type MessageOf<T extends PbftMessage["type"]> = Extract<PbftMessage, { type: T }>;

const toFault = (result: Result<unknown>): MessageFault => (result.ok ? undefined : result.error);

/** Rate limit of nudges, by sender: each costs its receiver a response. */
const nudgeRate = { everyMs: 1000, burst: 8 };

/** Time that peers have to deliver data before it is requested, and time until another peer is tried, milliseconds. */
const fetchTiming = { graceMs: 50, retryMs: { first: 250, longest: 4000 } };

/**
 * One writer's instance of PBFT: exchanges messages, requests missing data, and starts a view change when a view fails.
 */
export class PbftParticipant implements Consensus {
  readonly #config: PbftConfig;
  readonly #deps: ParticipantParts;
  readonly #agreement: Agreement;
  readonly #clock = new MonotonicClock();
  readonly #time: NetworkTime;
  readonly #recovery: CrashRecovery;
  readonly #handshakes: StartupHandshakes;
  readonly #timer: ViewTimer;
  readonly #repeater: RequestRepeater;
  readonly #synchroniser: BlockSynchroniser<RecordName>;
  readonly #lag = new LagTimer(fetchTiming.graceMs);
  readonly #nudgeLimiter = new KeyedRateLimiter<Author>(nudgeRate);
  /**
   * Linked peer → last batch that it reports as accepted; `undefined` before its hello. Bound: one per writer; a lost
   * or refused link removes it.
   */
  readonly #peers = new Map<Author, number | undefined>();
  /** Peer → the view that it has moved to, and the last batch that it was told of. Bound: one per writer. */
  readonly #departed = new Map<Author, { readonly view: number; toldIndex: number }>();
  #hasLeft: boolean;
  #step = new StepBuilder<ConsensusRecord, ConsensusEffect>();

  constructor(config: PbftConfig, deps: ParticipantParts) {
    this.#config = config;
    this.#deps = deps;
    this.#hasLeft = deps.hasLeft;
    this.#recovery = new CrashRecovery(config, !deps.maySign);
    this.#handshakes = new StartupHandshakes(config.keys.length, config.quorum);
    this.#timer = new ViewTimer(config, deps.pacing);
    this.#repeater = new RequestRepeater(this.#timer.timeoutMs, config.keys.length - 1);
    this.#time = new NetworkTime(config.f);
    const random = new Prng(deps.seed);
    const { graceMs, retryMs } = fetchTiming;
    this.#synchroniser = new BlockSynchroniser(random, recordKey, {
      f: config.f,
      graceMs: () => Math.max(graceMs, deps.onItsWayMs?.() ?? 0),
      retryMs,
      windowSize: 1,
    });
    const { author: self, sign, verifier, records, guard, logsCertificates = false } = deps;
    const agreementDeps = { config, self, sign, verifier, records, guard, logsCertificates };
    this.#agreement = new Agreement({ ...agreementDeps, mayVote: false }, this.#createOutput());
    if (deps.hasLeft) this.#agreement.leaveGroup();
  }

  get progress(): Consensus["progress"] {
    const { index } = this.#agreement.chain.accepted;
    const isWanted =
      this.#agreement.requests.oldest !== undefined || this.#agreement.requests.bytes > 0;
    // If votes go to the primary, only the primary sees who votes.
    const seesVotes = this.#config.votes === "to-everybody";
    return { round: seesVotes ? index : 0, lastCommit: index, isWanted };
  }

  get isCurrent(): boolean {
    return this.#agreement.mayVote;
  }

  get horizon(): number {
    return this.#agreement.chain.accepted.index;
  }

  recent({ place: index, digest }: RecordName): Uint8Array | undefined {
    const { chain } = this.#agreement;
    const batch = chain.batch(digest as Digest);
    if (batch !== undefined && batch.wire.length > 0) return proposedRecord(batch).bytes;
    const request = chain.request(digest as Digest);
    return request && requestRecord(request, index).bytes;
  }

  get vitals(): ConsensusVitals {
    const returning = this.#recovery.isRecovering ? this.#recovery.progress : undefined;
    // A host that still waits for handshakes accepts submissions, and will vote in a moment.
    const isSigning = !this.#recovery.isRecovering && !this.#hasLeft;
    return vitalsOf(this.#agreement, {
      quorumCommit: this.#quorumCommit,
      returning,
      isSigning,
    });
  }

  /** The last batch that f+1 peers report as accepted, and so an honest one; `undefined` with fewer peers. */
  get #quorumCommit(): number | undefined {
    const reported = [...this.#peers.values()].map((accepted) => accepted ?? 0);
    return reported.sort((a, b) => b - a)[this.#config.f];
  }

  get #lagBatches(): number {
    return (this.#quorumCommit ?? 0) - this.#agreement.chain.accepted.index;
  }

  isMessage(frame: Uint8Array): boolean {
    return isPbftMessage(frame);
  }

  // ── steps ──

  step(input: ConsensusInput, nowMs: number): ConsensusStep {
    this.#step = new StepBuilder();
    this.#clock.read(nowMs);
    this.#dispatch(input, nowMs);
    this.#advance(nowMs);
    this.#assertInvariants();
    return this.#step;
  }

  stepRange(range: BatchRange, nowMs: number): Result<ConsensusStep> {
    this.#step = new StepBuilder();
    const monotonicMs = this.#clock.read(nowMs);
    const received = receiveRange(this.#agreement, range as BatchChain, this.#verifyContext);
    if (!received.ok) return received;
    if (received.value) this.#synchroniser.rangeWait.onRange(monotonicMs);
    // While it lagged, this host ignored messages about later batches: peers send them again.
    if (received.value && this.#lagBatches <= 0) this.#broadcast({ type: "nudge", until: 0 });
    this.#advance(nowMs);
    this.#assertInvariants();
    return ok(this.#step);
  }

  onNoRange({ peer, tookMs }: NoRange, nowMs: number): void {
    this.#synchroniser.rangeWait.onNoRange(peer, this.#clock.read(nowMs) - tookMs);
  }

  look(nowMs: number): ConsensusStep {
    this.#step = new StepBuilder();
    const monotonicMs = this.#clock.read(nowMs);
    this.#resumeVoting(monotonicMs);
    this.#sendRequests(monotonicMs);
    this.#informDeparted();
    this.#checkProgress(monotonicMs);
    this.#advance(nowMs);
    this.#repeatRequest(monotonicMs);
    this.#assertInvariants();
    return this.#step;
  }

  #assertInvariants(): void {
    const { mayVote, forgotten } = this.#agreement;
    const { isRecovering } = this.#recovery;
    assert(
      !mayVote || !(isRecovering || this.#hasLeft),
      "a host that left or forgot votes casts none",
    );
    assert(forgotten === undefined || isRecovering, "only a recovering host has forgotten votes");
    assert(forgotten === undefined || !this.#hasLeft, "a host that left recovers no votes");
    assert(this.#peers.size < this.#config.keys.length, "a host has links to other writers only");
  }

  #advance(nowMs: number): void {
    // Messages take time to arrive. The slack grows with failed views, in case it was what made them fail.
    const slackMs = 2 * this.#timer.timeoutMs;
    const time = this.#time.read(nowMs);
    this.#agreement.advance({ nowMs: this.#clock.latestMs, time, slackMs });
  }

  #dispatch(input: ConsensusInput, nowMs: number): void {
    switch (input.type) {
      case "peer-up":
        this.#peers.set(input.peer, undefined);
        return this.#sendHello(input.peer);
      case "peer-down":
      case "peer-refused":
        this.#time.forget(input.peer);
        this.#synchroniser.forget(input.peer);
        return void this.#peers.delete(input.peer);
      case "message":
        return this.#onFrame(input.peer, input.frame, nowMs);
      case "submit": {
        const { type: _, ...submission } = input;
        return this.#agreement.requests.submit(submission);
      }
      case "standing":
        this.#timer.suspected = new Set([...input.shunned, ...input.corrupt]);
        return;
      // A primary that proposed slowly would be replaced.
      case "throttle":
        return;
      case "leave":
        this.#hasLeft = true;
        this.#agreement.leaveGroup();
        return;
      case "start": {
        // A crash may have lost the newest certificate everywhere but in the log.
        const { committed } = this.#agreement.votes;
        if (committed === undefined) return;
        const certificate = new PbftCertificate(committed);
        return void this.#step.effects.push({ type: "certificate", certificate });
      }
      case "reachable":
      case "tick":
        return;
      default:
        return unreachable(input);
    }
  }

  // ── output of the agreement ──

  #createOutput(): AgreementOutput {
    return createAgreementOutput({
      isCollected: this.#config.votes === "to-the-primary",
      step: () => this.#step,
      broadcast: (message) => this.#broadcast(message),
      toPrimary: (message) => this.#toPrimary(message),
      send: (to, message) => this.#send(to, message),
      status: () => this.#status,
      onProgress: () => this.#timer.onProgress(),
    });
  }

  #toPrimary(message: PbftMessage): void {
    const { primary } = this.#agreement;
    if (primary !== this.#deps.author) this.#send(primary, message);
  }
  get #verifyContext(): VerifyContext {
    const { verifier } = this.#deps;
    return { config: this.#config, verifier, nowMs: this.#clock.latestMs };
  }
  get #status(): SenderStatus {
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

  #sendHello(peer: Author): void {
    assert(peer !== this.#deps.author, "a host has no link to itself");
    const { group, epoch } = this.#config;
    this.#send(peer, createHello(peer, this.#agreement, { group, epoch, ...this.#status }));
  }

  #resendTo(peer: Author): void {
    if (this.#hasLeft) return;
    for (const message of messagesToResend(this.#agreement, this.#status))
      this.#send(peer, message);
    this.#sendNewest(peer);
  }

  /** Sends a lagging peer the newest certificate: it may have ignored the votes, and perhaps no batch follows. */
  #sendNewest(peer: Author): void {
    const { committed } = this.#agreement.votes;
    if (committed !== undefined && committed.index > (this.#peers.get(peer) ?? 0))
      this.#send(peer, { type: "certificate", certificate: committed });
  }

  /** A backup that left the view alone sees no votes, and a faulty primary need not send it the certificates. */
  #informDeparted(): void {
    const { view, votes } = this.#agreement;
    const index = votes.committed?.index ?? 0;
    for (const [peer, departed] of this.#departed) {
      if (departed.view > view && departed.toldIndex < index && this.#peers.get(peer) !== undefined)
        this.#sendNewest(peer);
      departed.toldIndex = index;
    }
  }

  #onFrame(peer: Author, frame: Uint8Array, nowMs: number): void {
    if (!this.#peers.has(peer)) return;
    const message = decodePbftMessage(frame);
    if (!message.ok) return this.#fault(peer, message.error);
    const hasHandshake = this.#peers.get(peer) !== undefined;
    if (!hasHandshake && message.value.type !== "hello")
      return this.#fault(peer, { code: "NO_HELLO" });
    this.#step.effects.push({ type: "heard", peer });
    if ("clockMs" in message.value) {
      this.#peers.set(peer, message.value.accepted);
      this.#time.observe(peer, message.value.clockMs, nowMs);
    }
    const fault = this.#onMessage(peer, message.value, hasHandshake);
    if (fault !== undefined) this.#fault(peer, fault);
  }

  #fault(peer: Author, { code, detail = "" }: { code: string; detail?: string }): void {
    this.#step.effects.push({ type: "fault", peer, code, detail });
  }

  #onMessage(peer: Author, message: PbftMessage, hasHandshake: boolean): MessageFault {
    const agreement = this.#agreement;
    // Check before the vote is stored, because a stored vote of this host counts as remembered.
    if ("vote" in message)
      this.#detectAmnesia(ownVote(message.vote, this.#deps.author, this.#verifyContext));
    if (message.type === "records") this.#synchroniser.settleRequest(peer);
    switch (message.type) {
      case "hello":
        return hasHandshake ? { code: "SECOND_HELLO" } : this.#onHello(peer, message);
      case "request":
      case "propose":
      case "certificate":
      case "new-view":
      case "records":
        return toFault(receiveData(agreement, message, { ...this.#verifyContext, from: peer }));
      case "vote":
        return this.#onVote(peer, message);
      case "view-change": {
        const { change, certificate } = message;
        const result = agreement.onViewChange({ ...change, certificate });
        // The peer may have started the view change because it missed the last certificate.
        if (result.ok) this.#sendNewest(peer);
        if (result.ok && this.#config.votes === "to-the-primary")
          this.#departed.set(peer, {
            view: change.view,
            toldIndex: agreement.votes.committed?.index ?? 0,
          });
        return toFault(result);
      }
      case "fetch":
        this.#step.effects.push({ type: "serve-records", peer, names: message.names });
        return undefined;
      case "sync":
        this.#step.effects.push({ type: "serve-range", peer, after: message.after });
        return undefined;
      case "range":
        return { code: "NOT_ASKED" };
      case "nudge":
        return this.#onNudge(peer, message.until);
      default:
        return unreachable(message);
    }
  }

  #onVote(peer: Author, { vote }: MessageOf<"vote">): MessageFault {
    const fault = toFault(this.#agreement.onVote(vote));
    if (
      fault === undefined &&
      vote.author === peer &&
      this.#agreement.votes.ballots.get(peer, vote)
    )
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
    const { author } = this.#deps;
    const mine = ownVote(hello.recipientNewest, author, this.#verifyContext);
    this.#detectAmnesia(mine);
    const tip = verifyTip(hello.tip, hello.certificate, this.#verifyContext);
    if (tip.ok) {
      for (const slot of ownSlotsOf(tip.value, author, this.#config.keys.length))
        this.#detectAmnesia(slot);
      this.#recovery.claim(peer, { view: hello.view, proven: tip.value, mine });
      this.#agreement.adoptTip(tip.value);
    }
    this.#handshakes.onHandshake(peer);
    this.#step.effects.push({ type: "greeted", peer });
    this.#resendTo(peer);
    return undefined;
  }

  /** Stops voting if a peer has a vote of this host that it does not remember: then its disk is an older copy. */
  #detectAmnesia(slot: Slot | undefined): void {
    if (slot === undefined || this.#recovery.isRecovering || this.#agreement.remembersVote(slot))
      return;
    this.#recovery.restart();
    this.#agreement.mayVote = false;
  }

  #onNudge(peer: Author, until: number): undefined {
    if (!this.#nudgeLimiter.take(peer, this.#clock.latestMs))
      return void this.#step.effects.push({ type: "dropped", code: "TOO_OFTEN", peer });
    const max = this.#agreement.chain.accepted.index + votedAheadMax;
    this.#agreement.wantedUntil = Math.max(this.#agreement.wantedUntil, Math.min(until, max));
    this.#resendTo(peer);
    return undefined;
  }

  // ── missing data and late primaries ──

  /**
   * Lets a host vote once it has the handshakes of its peers, which may know votes that an older copy of its disk
   * lacks. A host that forgot votes must wait until the order is beyond all of them.
   */
  #resumeVoting(monotonicMs: number): void {
    const agreement = this.#agreement;
    if (agreement.mayVote || this.#hasLeft) return;
    const hasHandshakes = this.#handshakes.isOver(monotonicMs);
    this.#wake(this.#handshakes.wakeAtMs);
    const { view, isActive, chain } = agreement;
    const position = { view: isActive ? view : 0, index: chain.accepted.index };
    const isRecovered = this.#recovery.tryFinish(position);
    agreement.forgotten = this.#recovery.isRecovering ? this.#recovery.floor : undefined;
    if (hasHandshakes && isRecovered) agreement.enableVoting();
  }

  #sendRequests(monotonicMs: number): void {
    const { chain, missing, votes } = this.#agreement;
    const reachable = new Set<Author>();
    // A collector's backup that left the view learns of batches only from certificates.
    let others = votes.committed?.index ?? 0;
    for (const [peer, accepted] of this.#peers) {
      if (accepted === undefined) continue;
      reachable.add(peer);
      // After its commit vote a peer soon accepts the batch, but in an idle network it sends no message to report that.
      others = Math.max(others, accepted, votes.ballots.committed(peer));
    }
    this.#synchroniser.rangeWait.observe(
      { isBehind: this.#lagBatches > 1, reachable },
      monotonicMs,
    );
    if (reachable.size === 0) return;
    for (const { peer, names } of this.#synchroniser.requests(missing, reachable, monotonicMs))
      this.#send(peer, { type: "fetch", names });
    if (this.#lag.poll({ index: chain.accepted.index, others }, monotonicMs))
      this.#step.effects.push({ type: "lag" });
    this.#wake(this.#synchroniser.wakeAtMs(monotonicMs));
    this.#wake(this.#lag.wakeAtMs);
  }

  #repeatRequest(monotonicMs: number): void {
    const oldest = this.#hasLeft ? undefined : this.#agreement.requests.own[0];
    const wire = this.#repeater.poll(oldest, monotonicMs)?.wire;
    // Not by broadcast: relays ignore a message that they have seen.
    if (wire !== undefined)
      for (const peer of this.#peers.keys()) this.#send(peer, { type: "request", wire });
    this.#wake(this.#repeater.wakeAtMs);
  }

  #wake(atMs: number | undefined): void {
    if (atMs !== undefined && Number.isFinite(atMs))
      this.#step.effects.push({ type: "wake", atMs: this.#clock.toCaller(atMs) });
  }

  /**
   * Starts a view change if the primary does not order the pending requests. During recovery, also nudges the peers.
   */
  #checkProgress(monotonicMs: number): void {
    if (this.#agreement.mayChangeView) this.#checkViewTimer(monotonicMs);
    const { floor, isRecovering } = this.#recovery;
    if (!isRecovering || floor === undefined) return;
    if (this.#nudgeLimiter.take(this.#deps.author, monotonicMs))
      this.#broadcast({ type: "nudge", until: floor.index });
    // In an idle network nothing else would wake this host to repeat the nudge.
    this.#wake(monotonicMs + nudgeRate.everyMs);
  }

  /** Measures how long the primary takes. A host that may not change views would only double its timeouts. */
  #checkViewTimer(monotonicMs: number): void {
    const reachable = new Set(this.#peers.keys()).add(this.#deps.author);
    const context = { reachable, monotonicMs };
    const { view, wakeAtMs, isHalfOver } = this.#timer.poll(this.#agreement, context);
    if (isHalfOver) this.#retransmit(monotonicMs - this.#timer.timeoutMs / 2);
    if (view !== undefined) this.#agreement.startViewChange(view);
    this.#wake(wakeAtMs);
  }

  /**
   * Before the view times out, forwards to the primary what this host waits for, since a Byzantine writer may have sent
   * it only to the others. With a collector, also sends its votes to all.
   */
  #retransmit(overdueMs: number): void {
    const { requests, ownVotes, wantedUntil, chain } = this.#agreement;
    for (const [i, { request, sinceMs }] of requests.due.entries())
      if (i === 0 || sinceMs <= overdueMs) this.#toPrimary({ type: "request", wire: request.wire });
    if (wantedUntil > chain.accepted.index) this.#toPrimary({ type: "nudge", until: wantedUntil });
    if (this.#config.votes === "to-the-primary")
      for (const vote of ownVotes) this.#broadcast({ type: "vote", vote, ...this.#status });
  }
}
