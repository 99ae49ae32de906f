import type { Evidence } from "../accountability/index.ts";
import {
  type Author,
  assert,
  KeyedRateLimiter,
  MonotonicClock,
  Prng,
  StepBuilder,
  unreachable,
} from "../base/index.ts";
import { FrameRelay, isRelayMessage, type OutgoingFrame } from "../broadcast/index.ts";
import type { Value } from "../codec/index.ts";
import {
  type Consensus,
  type ConsensusEffect,
  type ConsensusInput,
  type ConsensusStep,
  type Pace,
  type RecordName,
  type Submission,
  segmentOf,
} from "../consensus/index.ts";
import { encodeHeld, type MirrorState, messageKinds } from "../mirror/index.ts";
import { Accountability, type AccountabilityEffect, type HostReport } from "./accountability.ts";
import type { HostInput, HostRecord, HostStep, WriterEffect, WriterVitals } from "./effects.ts";
import {
  decodeHostMessage,
  encodeHostMessage,
  type HostMessage,
  isLaterMessage,
} from "./messages.ts";
import { OutstandingSubmissions } from "./outstanding.ts";
import { type Peer, Peers } from "./peers.ts";
import { Replica, type ReplicaEffect } from "./replica.ts";
import { collectVitals } from "./vitals.ts";
import { createConsensus, type WriterOptions } from "./writer-options.ts";

/** Rate limit for responding to a peer's probes. */
const probeRate = { everyMs: 100, burst: 16 };

/**
 * A writer: consensus, execution, cosigning and the other messages between writers, as one synchronous state machine.
 */
export class WriterHost {
  readonly #options: WriterOptions;
  readonly #consensus: Consensus;
  readonly #replica: Replica;
  readonly #time = new MonotonicClock();
  readonly #peers = new Peers();
  readonly #spreading: FrameRelay;
  readonly #outstanding = new OutstandingSubmissions();
  readonly #probeLimit = new KeyedRateLimiter<Author>(probeRate);
  /** Created by the first step, since it needs the time. */
  #accountability: Accountability | undefined;
  #isStarted = false;
  #throttle = { pace: "full" as Pace, isBacklogged: false };
  /** The time of the step in progress. */
  #nowMs = 0;
  #step = new StepBuilder<HostRecord, WriterEffect>();

  constructor(options: WriterOptions) {
    this.#options = options;
    const { author: self, network, seed, spreading = { mode: "direct" } } = options;
    const writers = network.writers.length;
    const random = new Prng(seed ^ 0x5bead);
    const round = (): number => this.#consensus.progress.round;
    this.#spreading = new FrameRelay({ self, writers, random, round, ...spreading });
    this.#consensus = createConsensus(options, this.#spreading);
    this.#replica = new Replica(options);
  }

  get state(): MirrorState {
    return this.#replica.state;
  }

  /** Tells the state machine that the store has all `state` effects of the last steps. */
  stateWritten(): void {
    this.#replica.stateWritten();
  }

  /** Index of the last accepted batch, executed or not. */
  get lastCommit(): number {
    return this.#consensus.progress.lastCommit;
  }

  /** For status pages and metrics. */
  get vitals(): WriterVitals {
    return collectVitals(this.#consensus.vitals, {
      n: this.#options.network.writers.length,
      replica: this.#replica,
      peers: this.#peers,
      spreading: this.#spreading,
      accountability: this.#accountability,
    });
  }

  /** Submissions of this host that are not executed yet. If the epoch has ended, the next one orders them. */
  get outstanding(): readonly Submission[] {
    return this.#outstanding.open;
  }

  /** Those of them that are not ordered either. */
  get unordered(): readonly Submission[] {
    return this.#outstanding.unordered;
  }

  /** This host's opinions and proofs; `undefined` before the first step. */
  get accountability(): Accountability | undefined {
    return this.#accountability;
  }

  /** Returns a log record if it is still in memory. */
  recent(name: RecordName): Uint8Array | undefined {
    return this.#consensus.recent(name);
  }

  /** The newest records as the algorithm shows them to others; `undefined` if it does not. */
  newest(): Value | undefined {
    return this.#consensus.newest?.();
  }

  /** Log records up to this position (a round or a sequence number) are not needed after a restart. */
  get horizon(): number {
    return this.#consensus.horizon;
  }

  /** Handles one input. The first step, whatever its input, first replays the logged batches that the state lacks. */
  step(input: HostInput, nowMs: number): HostStep {
    this.#step = new StepBuilder();
    this.#nowMs = nowMs;
    // A request or block that was handled before the replay would stop the host permanently.
    if (!this.#isStarted) this.#start(nowMs);
    assert(this.#accountability !== undefined, "a host starts before it takes an input");
    this.#dispatch(input, nowMs);
    this.#afterInput(nowMs);
    return this.#step;
  }

  #dispatch(input: HostInput, nowMs: number): void {
    switch (input.type) {
      case "start":
        return;
      case "peer-up":
        this.#peers.up(input.peer, input.session);
        return this.#stepConsensus({ type: "peer-up", peer: input.peer }, nowMs);
      case "peer-down":
        this.#peers.down(input.peer);
        this.#spreading.onPeerDown(input.peer);
        this.#stepConsensus({ type: "peer-down", peer: input.peer }, nowMs);
        return this.#reachableChanged(nowMs);
      case "message":
        return this.#onFrame(input.peer, input.frame, nowMs);
      case "submit":
        return this.#stepConsensus({ type: "submit", ...this.#outstanding.add(input) }, nowMs);
      case "tick":
        return this.#stepConsensus(input, nowMs);
      case "held": {
        const segment = segmentOf(messageKinds.held, [encodeHeld(input.updates)]);
        return this.#stepConsensus({ type: "submit", ticket: 0, segment }, nowMs);
      }
      case "commits":
        return this.#onCommits(input, nowMs);
      case "no-range":
        return this.#consensus.onNoRange?.(input, nowMs);
      case "batches":
        return this.#onReplicaEffects(this.#replica.acceptDeferred(input.batches, nowMs));
      case "changes-stored":
        return this.#onReplicaEffects(this.#replica.resumeExecution(nowMs));
      case "operator-opinion":
        return this.#accountability?.overrideOpinion(
          input.about,
          input.opinion,
          this.#time.read(nowMs),
        );
      case "evidence":
        return void this.#accountability?.onEvidence(input.wire, {
          isFromPeer: false,
          atMs: this.#time.read(nowMs),
        });
      case "split-plan":
        return void this.#accountability?.splitting.addPlan(input.wire);
      case "split-join":
        return this.#accountability?.splitting.join(input.plan);
      case "sign-opinions":
        return this.#accountability?.signOpinions(nowMs);
      case "propose-split":
        return this.#accountability?.propose(input, nowMs);
    }
  }

  #start(nowMs: number): void {
    this.#isStarted = true;
    this.#accountability = new Accountability(
      this.#options,
      () => this.state,
      this.#time.read(nowMs),
    );
    this.#onReplicaEffects(this.#replica.start(nowMs));
    this.#stepConsensus({ type: "start" }, nowMs);
  }

  #onCommits(
    { source, range, note }: Extract<HostInput, { type: "commits" }>,
    nowMs: number,
  ): void {
    const before = this.lastCommit;
    this.#time.read(nowMs);
    const step = this.#consensus.stepRange?.(range, nowMs);
    if (step?.ok === true) this.#onConsensusStep(step.value, nowMs);
    if (note !== undefined) this.#onReplicaEffects(this.#replica.onNote(note));
    const fault = step?.ok === false ? step.error : undefined;
    const accepted = this.lastCommit - before;
    this.#step.effects.push({ type: "commits-processed", source, accepted, fault });
  }

  #onReplicaEffects(effects: readonly ReplicaEffect[]): void {
    for (const effect of effects) this.#onReplicaEffect(effect);
  }

  #onReplicaEffect(effect: ReplicaEffect): void {
    switch (effect.type) {
      case "cosigned":
        return this.#broadcast({ type: "cosignature", ...effect.cosignature });
      case "contradiction":
        assert(effect.first.size === effect.second.size, "a contradiction is about one log size");
        return this.#onMisbehaviour({
          ...effect,
          kind: "contradicting-checkpoint",
          size: effect.first.size,
        });
      case "guard-checkpoint":
        return void this.#step.records.push(effect);
      case "accepted":
        return void this.#step.effects.push(this.#accepted(effect));
      case "executed":
        this.#outstanding.executed(effect.commit);
        return void this.#step.effects.push(effect);
      case "mirror":
        if (effect.event.type === "false-share")
          this.#onMisbehaviour({ kind: "false-share", message: effect.event.message });
        if (effect.event.type === "false-part") {
          const { message, subject } = effect.event;
          this.#onMisbehaviour({ kind: "false-part", message, about: subject });
        }
        this.#accountability?.onOrdered(effect.event);
        return void this.#step.effects.push(effect);
      default:
        return void this.#step.effects.push(effect);
    }
  }

  /** The effect with the submitters' own tickets. */
  #accepted(effect: Extract<ReplicaEffect, { type: "accepted" }>): typeof effect {
    return { ...effect, batch: this.#outstanding.ordered(effect.batch) };
  }

  // ── peers ──

  #broadcast(message: HostMessage): void {
    this.#sendAll([{ to: [...this.#peers.ready], frame: encodeHostMessage(message) }]);
  }

  /** Sends a consensus frame to all other writers, directly or through relays, as configured. */
  #broadcastConsensus(frame: Uint8Array, except: readonly Author[] = []): void {
    const peers = [...this.#peers.ready].filter((peer) => !except.includes(peer));
    this.#sendAll(this.#spreading.broadcast(frame, peers, this.#time.latestMs));
  }

  #sendAll(transmissions: readonly OutgoingFrame[]): void {
    for (const { to, frame } of transmissions)
      this.#step.effects.push({ type: "broadcast", links: this.#peers.linksTo(to), frame });
  }

  #send(peer: Author, message: HostMessage): void {
    this.#sendFrame(peer, encodeHostMessage(message));
  }

  #sendFrame(peer: Author, frame: Uint8Array): void {
    const link = this.#peers.get(peer)?.link;
    if (link !== undefined) this.#step.effects.push({ type: "send", link, frame });
  }

  #reachableChanged(nowMs: number): void {
    const authors = this.#peers.ready;
    this.#accountability?.onLinks(authors, this.#time.read(nowMs));
    this.#stepConsensus({ type: "reachable", authors }, nowMs);
  }

  /**
   * Sends a peer that has completed its handshake what it may have missed: the last cosignature, proofs and opinions.
   */
  #onHandshake(author: Author, nowMs: number): void {
    const peer = this.#peers.get(author);
    if (peer === undefined) return;
    peer.isReady = true;
    const { cosignature } = this.#replica;
    if (cosignature !== undefined) this.#send(author, { type: "cosignature", ...cosignature });
    this.#accountability?.onHandshake(author);
    this.#sendAll(this.#spreading.onHandshake(author));
    this.#reachableChanged(nowMs);
  }

  /** Counts a fault of a peer. Closes its link if that exceeds the limit. */
  #fault(author: Author, code: string, detail = ""): void {
    this.#step.effects.push({ type: "dropped", code, peer: author });
    const peer = this.#peers.get(author);
    if (peer === undefined) return;
    const { latestMs } = this.#time;
    if (!this.#peers.countFault(peer, code === "TOO_MANY_ITEMS", latestMs)) return;
    this.#spreading.onPeerDown(author);
    assert(this.#peers.get(author) === undefined, "a refused peer is removed");
    const reason = detail === "" ? code : `${code}: ${detail}`;
    this.#step.effects.push({ type: "disconnect", peer: author, code: reason });
    this.#stepConsensus({ type: "peer-refused", peer: author }, this.#nowMs);
  }

  #onFrame(author: Author, frame: Uint8Array, nowMs: number): void {
    const peer = this.#peers.get(author);
    if (peer === undefined) return;
    const atMs = this.#time.read(nowMs);
    if (this.#consensus.isMessage(frame))
      return this.#stepConsensus({ type: "message", peer: author, frame }, nowMs);
    if (this.#spreading.isEpidemic && isRelayMessage(frame))
      return this.#onRelayMessage(peer, frame, atMs);
    if (isLaterMessage(frame))
      return void this.#step.effects.push({ type: "dropped", code: "LATER_MESSAGE", peer: author });
    const message = decodeHostMessage(frame);
    if (!message.ok) return this.#fault(author, message.error.code, message.error.detail);
    if (!peer.isReady) return this.#fault(author, "NO_HELLO");
    this.#accountability?.observe(author, { type: "heard" }, atMs);
    this.#onMessage(peer, message.value, atMs);
  }

  #onRelayMessage({ author, isReady }: Peer, message: Uint8Array, atMs: number): void {
    if (!isReady) return this.#fault(author, "NO_HELLO");
    const relayed = this.#spreading.receive(author, message, atMs);
    if (!relayed.ok) return this.#fault(author, relayed.error.code, relayed.error.detail);
    this.#sendAll(relayed.value.outgoing);
    for (const { from, frame } of relayed.value.frames)
      if (this.#consensus.isMessage(frame))
        this.#stepConsensus({ type: "message", peer: from, frame, isRelayed: true }, this.#nowMs);
      else this.#fault(from, "MALFORMED_SHAPE", "only consensus messages may be relayed");
  }

  #onMessage({ author }: Peer, message: HostMessage, atMs: number): void {
    switch (message.type) {
      case "cosignature":
        return this.#onReplicaEffects(this.#replica.onCosignature(author, message));
      case "probe":
        if (this.#probeLimit.take(author, atMs)) return this.#send(author, { type: "probed" });
        return void this.#step.effects.push({ type: "dropped", code: "TOO_OFTEN", peer: author });
      case "probed":
        return;
      case "opinion":
      case "evidence":
      case "split":
        return this.#onReport(author, message, atMs);
      default:
        return unreachable(message);
    }
  }

  /** A peer is not blamed for what it may be forwarding in good faith: too much, or what an earlier release accepts. */
  #onReport(author: Author, message: HostReport, atMs: number): void {
    const result = this.#accountability?.onPeerReport(author, message, atMs);
    if (result === undefined || result.ok) return;
    const { code, detail } = result.error;
    if (!["TOO_MANY_STRANGERS", "TOO_MANY_PLANS", "NOT_ORDERABLE"].includes(code))
      return this.#fault(author, code, detail);
    this.#step.effects.push({ type: "dropped", code, peer: author });
  }

  /** Handles misbehaviour of which this host holds the evidence. */
  #onMisbehaviour(evidence: Evidence): void {
    this.#accountability?.onMisbehaviour(evidence, this.#time.latestMs);
  }

  // ── effects of consensus ──

  #stepConsensus(input: ConsensusInput, nowMs: number): void {
    this.#time.read(nowMs);
    this.#onConsensusStep(this.#consensus.step(input, nowMs), nowMs);
  }

  #onConsensusStep({ records, effects }: ConsensusStep, nowMs: number): void {
    for (const record of records) this.#step.records.push(record);
    for (const effect of effects) this.#onConsensus(effect, nowMs);
  }

  #onConsensus(effect: ConsensusEffect, nowMs: number): void {
    switch (effect.type) {
      case "certificate":
      case "disconnect":
      case "dropped":
      case "lag":
      case "violation":
      case "wake":
        return void this.#step.effects.push(effect);
      case "accept":
        this.#outstanding.onDecided(effect.batch);
        return this.#onReplicaEffects(this.#replica.accept(effect.batch, nowMs));
      case "send":
        return this.#sendFrame(effect.peer, effect.frame);
      case "broadcast":
        return this.#broadcastConsensus(effect.frame, effect.except);
      case "greeted":
        return this.#onHandshake(effect.peer, nowMs);
      case "heard":
        return this.#accountability?.observe(effect.peer, { type: "heard" }, this.#time.latestMs);
      case "took-part": {
        const { author, round } = effect;
        return this.#accountability?.observe(author, { type: "block", round }, this.#time.latestMs);
      }
      case "misbehaviour":
        return this.#onMisbehaviour({ kind: "consensus", proof: effect.proof });
      case "fault":
        return this.#fault(effect.peer, effect.code, effect.detail);
      case "serve-records":
      case "serve-range":
        return this.#serve(effect);
      default:
        return unreachable(effect);
    }
  }

  /** Has the host serve a peer's request from the write-ahead log, on the link on which it arrived. */
  #serve(effect: Extract<ConsensusEffect, { type: "serve-records" | "serve-range" }>): void {
    const { peer, ...request } = effect;
    const link = this.#peers.get(peer)?.link;
    if (link !== undefined) this.#step.effects.push({ ...request, link });
  }

  // ── after every input ──

  #afterInput(nowMs: number): void {
    this.#updateThrottle(nowMs);
    this.#onConsensusStep(this.#consensus.look(nowMs), nowMs);
    this.#requestMissingFrames(this.#time.read(nowMs));
    this.#pollAccountability(nowMs);
    const hasLeft = this.#accountability?.splitting.hasLeft === true;
    const { cosignature } = this.#replica;
    assert(!hasLeft || cosignature === undefined, "a host that left its group does not cosign");
    // Not while the disk may be a restored older copy: this host may have seen a newer checkpoint than the one there.
    if (this.#consensus.isCurrent) this.#onReplicaEffects(this.#replica.renew(nowMs));
  }

  #updateThrottle(nowMs: number): void {
    const { pace } = this.#replica;
    const { isBacklogged } = this.#outstanding;
    const last = this.#throttle;
    if (pace === last.pace && isBacklogged === last.isBacklogged) return;
    this.#throttle = { pace, isBacklogged };
    this.#stepConsensus({ type: "throttle", ...this.#throttle }, nowMs);
  }

  #wakeAt(atMs: number): void {
    if (Number.isFinite(atMs))
      this.#step.effects.push({ type: "wake", atMs: this.#time.toCaller(atMs) });
  }

  /** Requests frames that other writers should have relayed. */
  #requestMissingFrames(atMs: number): void {
    this.#sendAll(this.#spreading.poll(atMs));
    this.#wakeAt(this.#spreading.wakeAtMs);
  }

  /** Updates the opinions on other writers, and handles the resulting effects. */
  #pollAccountability(nowMs: number): void {
    const atMs = this.#time.read(nowMs);
    const progress = {
      ...this.#consensus.progress,
      reachable: this.#peers.ready,
      certified: this.#replica.certified,
    };
    const effects = this.#accountability?.poll(progress, atMs, nowMs) ?? [];
    for (const effect of effects) this.#onAccountabilityEffect(effect, nowMs);
    this.#wakeAt(this.#accountability?.wakeAtMs(atMs) ?? Number.POSITIVE_INFINITY);
  }

  #onAccountabilityEffect(effect: AccountabilityEffect, nowMs: number): void {
    switch (effect.type) {
      case "broadcast-host-message":
        return this.#broadcast(effect.message);
      case "send-host-message":
        return this.#send(effect.peer, effect.message);
      case "submit":
      case "standing":
        return this.#stepConsensus(effect, nowMs);
      case "checkpoint":
        return this.#onReplicaEffects(this.#replica.onNote(effect.note));
      case "guard-split":
        this.#step.records.push(effect);
        // What this group orders from now on is lost to the new group: the host neither orders nor cosigns it.
        this.#replica.leave(effect.record);
        return this.#stepConsensus({ type: "leave" }, nowMs);
      default:
        return void this.#step.effects.push(effect);
    }
  }
}
