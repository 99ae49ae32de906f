import {
  type Author,
  assert,
  KeyedRateLimiter,
  MonotonicClock,
  ok,
  Prng,
  type Result,
  StepBuilder,
  unreachable,
} from "../base/index.ts";
import type { Value } from "../codec/index.ts";
import {
  type BatchRange,
  type Consensus,
  type ConsensusEffect,
  type ConsensusInput,
  type ConsensusRecord,
  type ConsensusStep,
  type ConsensusVitals,
  type LogRecord,
  type NoRange,
  type ParticipantParts,
  type RecordName,
  StartupHandshakes,
} from "../consensus/index.ts";
import type { DagConfig, Ref } from "./block.ts";
import { DagCertificate } from "./certificate.ts";
import { headersValue } from "./commit-headers.ts";
import type { CommitRange } from "./commit-range.ts";
import { CrashRecovery } from "./crash-recovery.ts";
import type { DagEffect, DagInput } from "./effects.ts";
import { createHello } from "./handshake.ts";
import { Intake, type IntakeResult, type Stream } from "./intake.ts";
import { DagMachine } from "./machine.ts";
import { type DagMessage, decodeDagMessage, encodeDagMessage, isDagMessage } from "./messages.ts";
import { proveEquivocation } from "./misbehaviour.ts";
import { PeerRequests } from "./peer-requests.ts";
import { blockOf, blockRecord, commitOf, commitRecord, nameOf } from "./records.ts";
import { vitalsOf } from "./vitals.ts";

type Frame = Extract<ConsensusInput, { type: "message" }>;
type Hello = Extract<DagMessage, { type: "hello" }>;

/** Commits that a writer may be behind f+1 others, and still start to sign, and fetch blocks beside ranges. */
const nearLagMax = 30;

/** Rate limit per peer for small requests: each costs this host a response, or a round. */
const smallRequestRate = { everyMs: 50, burst: 32 };
/** Bound: these three message types. */
const smallRequestTypes: ReadonlySet<string> = new Set(["nudge", "seen", "inventory-wanted"]);

/**
 * One writer's instance of the DAG. Connects the consensus state machine to the messages between writers, to the
 * requests for missing blocks, and to crash recovery.
 */
export class DagParticipant implements Consensus {
  readonly #config: DagConfig;
  readonly #self: Author;
  readonly #dag: DagMachine;
  readonly #time = new MonotonicClock();
  readonly #requests: PeerRequests;
  readonly #crashRecovery: CrashRecovery;
  readonly #intake: Intake;
  /** Bound: one per writer; a lost or refused link removes it. */
  readonly #streams = new Map<Author, Stream>();
  readonly #requestLimiter = new KeyedRateLimiter<Author>(smallRequestRate);
  readonly #handshakes: StartupHandshakes;
  /** Peer → its last commit, as its handshake reported it. Bound: one per writer. */
  readonly #reportedCommits = new Map<Author, number>();
  /** Whether this host is only waiting for handshakes. It accepts submissions meanwhile. */
  #isAwaitingHandshakes = false;
  #certifiedIndex = 0;
  /** Whether this host joined a group that split off. It signs nothing for this group any more. */
  #hasLeft: boolean;
  /** Whether this process has signed a block. */
  #hasSigned = false;
  #step = new StepBuilder<ConsensusRecord, ConsensusEffect>();

  constructor(config: DagConfig, deps: ParticipantParts) {
    const { author, sign, verifier, pacing, records, guard, hasLeft, seed } = deps;
    assert(author < config.keys.length, "a participant is one of the writers");
    this.#config = config;
    this.#self = author;
    this.#hasLeft = hasLeft;
    this.#dag = new DagMachine({
      config,
      pacing,
      hasAbstentions: deps.attestsTime === true,
      signer: { author, sign },
      recovery: {
        blocks: records.flatMap((record) => blockOf(record) ?? []),
        commits: records.flatMap((record) => commitOf(record) ?? []),
        signedRound: guard,
        maySign: deps.maySign && !hasLeft,
      },
    });
    this.#requests = new PeerRequests(new Prng(seed), config.rule.f, deps.onItsWayMs);
    this.#crashRecovery = new CrashRecovery(config.rule.parentQuorum, !deps.maySign);
    this.#handshakes = new StartupHandshakes(config.keys.length, config.rule.parentQuorum);
    const { synchroniser } = this.#requests;
    this.#intake = new Intake({
      config,
      verifier,
      dag: this.#dag,
      synchroniser,
    });
  }

  get progress(): Consensus["progress"] {
    const { round, wantsRound: isWanted, signedRound, lastCommit } = this.#dag;
    // Once this host has signed in a round for payload, the others are expected to sign that round too.
    const isBegun = isWanted && signedRound >= round;
    return { round: isBegun ? round + 1 : round, lastCommit: lastCommit.index, isWanted };
  }

  get isCurrent(): boolean {
    return !this.#crashRecovery.isRecovering && !this.#dag.isPaused;
  }

  get vitals(): ConsensusVitals {
    return vitalsOf({
      n: this.#config.keys.length,
      dag: this.#dag,
      requests: this.#requests,
      crashRecovery: this.#crashRecovery,
      isPaused: this.#dag.isPaused && !this.#isAwaitingHandshakes,
    });
  }

  /** A restart needs no blocks of this round or below. */
  get horizon(): number {
    return this.#dag.forgottenRound;
  }

  recent({ place: round, author, digest }: RecordName): Uint8Array | undefined {
    return this.#dag.blocks
      .at(round)
      .find(({ ref }) => ref.digest === digest && ref.author === (author ?? ref.author))?.wire;
  }

  newest(): Value {
    return headersValue(this.#dag.newestBlocks());
  }

  isMessage(frame: Uint8Array): boolean {
    return isDagMessage(frame);
  }

  step(input: ConsensusInput, nowMs: number): ConsensusStep {
    this.#step = new StepBuilder();
    this.#updatePause(nowMs);
    this.#dispatch(input, nowMs);
    this.#reportCertificate();
    this.#assertInvariants();
    return this.#step;
  }

  stepRange(range: BatchRange, nowMs: number): Result<ConsensusStep> {
    this.#step = new StepBuilder();
    const input = this.#intake.onRange(range as CommitRange);
    if (!input.ok) return input;
    if (input.value !== undefined) {
      this.#requests.onInput(input.value, this.#time.read(nowMs));
      this.#stepDag(input.value, nowMs);
      this.#requests.synchroniser.rangeWait.onRange(this.#time.read(nowMs));
    }
    this.#reportCertificate();
    this.#assertInvariants();
    return ok(this.#step);
  }

  onNoRange({ peer, tookMs }: NoRange, nowMs: number): void {
    this.#requests.synchroniser.rangeWait.onNoRange(peer, this.#time.read(nowMs) - tookMs);
  }

  /** Requests what is missing, and resumes signing once that is safe. */
  look(nowMs: number): ConsensusStep {
    this.#step = new StepBuilder();
    const hasSeen = (ref: Ref): boolean =>
      ref.round <= this.#dag.horizon || this.#dag.block(ref) !== undefined;
    const minRound = this.#hasLeft ? undefined : this.#crashRecovery.resume(hasSeen);
    if (minRound !== undefined) this.#stepDag({ type: "resume", minRound }, nowMs);
    this.#sendRequests(this.#time.read(nowMs));
    this.#updatePause(nowMs);
    this.#reportCertificate();
    this.#assertInvariants();
    return this.#step;
  }

  #assertInvariants(): void {
    const { isSigning } = this.#dag;
    assert(!isSigning || !this.#hasLeft, "a writer that left signs nothing");
    assert(
      !isSigning || !this.#crashRecovery.isRecovering,
      "nothing is signed during crash recovery",
    );
    assert(!this.#hasSigned || !this.#dag.isPaused, "a writer pauses only before it signs");
    const certified = this.#dag.certified?.index ?? 0;
    assert(this.#certifiedIndex === certified, "the newest certificate is reported");
    assert(this.#streams.size < this.#config.keys.length, "only other writers have streams");
  }

  #dispatch(input: ConsensusInput, nowMs: number): void {
    switch (input.type) {
      case "peer-up":
        return this.#sendHello(input.peer);
      case "peer-down":
        this.#streams.delete(input.peer);
        return this.#requests.forget(input.peer);
      case "peer-refused":
        return void this.#streams.delete(input.peer);
      case "message":
        return this.#onFrame(input, nowMs);
      case "leave":
        this.#hasLeft = true;
        return this.#stepDag({ type: "suspend" }, nowMs);
      case "start":
      case "reachable":
      case "submit":
      case "standing":
      case "throttle":
      case "tick":
        return this.#stepDag(input, nowMs);
      default:
        return unreachable(input);
    }
  }

  /** Reports the newest certificate, once. */
  #reportCertificate(): void {
    const { certified } = this.#dag;
    if (certified === undefined || certified.index <= this.#certifiedIndex) return;
    this.#certifiedIndex = certified.index;
    this.#step.effects.push({ type: "certificate", certificate: new DagCertificate(certified) });
  }

  // ── peers ──

  /** Peers that have completed the handshake. */
  get #reachable(): ReadonlySet<Author> {
    const authors = new Set<Author>();
    for (const { hasHandshake, author } of this.#streams.values())
      if (hasHandshake) authors.add(author);
    return authors;
  }

  #send(peer: Author, message: DagMessage): void {
    assert(this.#streams.has(peer), "a message goes over a link that is up");
    this.#step.effects.push({ type: "send", peer, frame: encodeDagMessage(message) });
  }

  #broadcast(message: DagMessage): void {
    this.#step.effects.push({ type: "broadcast", frame: encodeDagMessage(message) });
  }

  #fault(peer: Author, code: string, detail = ""): void {
    this.#step.effects.push({ type: "fault", peer, code, detail });
  }

  #dropped(peer: Author, code: string): void {
    this.#step.effects.push({ type: "dropped", code, peer });
  }

  #sendHello(peer: Author): void {
    const hello = createHello(this.#dag, this.#config, { self: this.#self, peer });
    const { fromRound } = hello;
    this.#streams.set(peer, { author: peer, hasHandshake: false, lastPushedRound: fromRound });
    this.#send(peer, hello);
  }

  #onFrame({ peer, frame, isRelayed = false }: Frame, nowMs: number): void {
    const stream = this.#streams.get(peer);
    if (stream === undefined) return;
    const message = decodeDagMessage(frame);
    if (!message.ok) return this.#fault(peer, message.error.code, message.error.detail);
    const { type } = message.value;
    if (!stream.hasHandshake && type !== "hello") return this.#fault(peer, "NO_HELLO");
    this.#step.effects.push({ type: "heard", peer });
    if (smallRequestTypes.has(type) && !this.#requestLimiter.take(peer, this.#time.read(nowMs)))
      return this.#dropped(peer, "TOO_OFTEN");
    if (isRelayed && message.value.type === "block")
      return this.#applyAll(peer, this.#intake.onPushed(stream, message.value.wire, true), nowMs);
    this.#onMessage(stream, message.value, nowMs);
  }

  #onMessage(stream: Stream, message: DagMessage, nowMs: number): void {
    const { author: peer } = stream;
    switch (message.type) {
      case "hello":
        return this.#onHello(stream, message, nowMs);
      case "block":
        return this.#applyAll(peer, this.#intake.onPushed(stream, message.wire), nowMs);
      case "fetch":
        return void this.#step.effects.push({
          type: "serve-records",
          peer,
          names: message.refs.map(nameOf),
        });
      case "blocks":
        return this.#applyAll(peer, this.#intake.onFetched(peer, message.wires), nowMs);
      case "nudge":
        return this.#stepDag({ type: "nudge" }, nowMs);
      case "seen":
        return this.#applyAll(peer, this.#intake.onSeen(message.refs), nowMs);
      case "inventory-wanted":
        return this.#sendInventory(peer, message.fromRound, nowMs);
      case "inventory":
        if (!this.#requests.antiEntropy.onResponse(peer)) return this.#fault(peer, "NOT_ASKED");
        this.#requests.onInventory(peer, message.refs);
        return this.#stepDag({ type: "inventory", refs: message.refs, from: peer }, nowMs);
      case "sync":
        return void this.#step.effects.push({ type: "serve-range", peer, after: message.after });
      case "range":
        return this.#fault(peer, "NOT_ASKED");
      default:
        return unreachable(message);
    }
  }

  #sendInventory(peer: Author, fromRound: number, nowMs: number): void {
    if (this.#requests.antiEntropy.mayRespond(peer, this.#time.read(nowMs)))
      this.#send(peer, { type: "inventory", refs: this.#dag.blocks.inventory(fromRound) });
  }

  #onHello(stream: Stream, hello: Hello, nowMs: number): void {
    const { author: peer } = stream;
    const { group, epoch } = this.#config;
    if (hello.group !== group || hello.epoch !== epoch) {
      const code = hello.group === group ? "OTHER_EPOCH" : "WRONG_GROUP";
      return void this.#step.effects.push({ type: "disconnect", peer, code });
    }
    if (stream.hasHandshake) return this.#fault(peer, "SECOND_HELLO");
    stream.hasHandshake = true;
    this.#requests.synchroniser.scheduleCheck();
    this.#reportedCommits.set(peer, hello.lastCommit);
    if (hello.lastCommit > this.#dag.lastCommit.index) this.#step.effects.push({ type: "lag" });
    this.#checkOwnBlocks(peer, hello, nowMs);
    this.#handshakes.onHandshake(peer);
    this.#updatePause(nowMs);
    for (const { wire } of this.#dag.blocks.ownAbove(hello.fromRound))
      this.#send(peer, { type: "block", wire });
    this.#step.effects.push({ type: "greeted", peer });
  }

  /** Whether f+1 writers, and so an honest one, are far ahead. */
  get #isFarBehind(): boolean {
    const reported = [...this.#reportedCommits.values()].sort((a, b) => b - a);
    const honest = Math.max(this.#dag.endorsedIndex, reported[this.#config.rule.f] ?? 0);
    return honest > this.#dag.lastCommit.index + nearLagMax;
  }

  /**
   * Pauses signing while the disk may be an old copy: this host has not signed since its start, and it is still waiting
   * for handshakes, or is far behind an honest writer.
   */
  #updatePause(nowMs: number): void {
    if (this.#hasSigned && !this.#dag.isPaused) return;
    const isBehind = this.#isFarBehind;
    this.#isAwaitingHandshakes = !this.#handshakes.isOver(this.#time.read(nowMs)) && !isBehind;
    const isPaused = !this.#hasSigned && (this.#isAwaitingHandshakes || isBehind);
    if (isPaused !== this.#dag.isPaused) this.#stepDag({ type: "pause", isPaused }, nowMs);
    const { wakeAtMs } = this.#handshakes;
    if (Number.isFinite(wakeAtMs))
      this.#step.effects.push({ type: "wake", atMs: this.#time.toCaller(wakeAtMs) });
  }

  /** Learns from a hello which blocks this host has signed. Starts crash recovery if it forgot some (`dag.md` §12). */
  #checkOwnBlocks(peer: Author, hello: Hello, nowMs: number): void {
    const mine = this.#intake.verifiedRef(hello.recipientNewest, this.#self);
    const theirs = this.#intake.verifiedRef(hello.senderNewest, peer);
    this.#crashRecovery.claim(peer, { mine, theirs });
    if (
      mine === undefined ||
      mine.round <= this.#dag.signedRound ||
      this.#crashRecovery.isRecovering
    )
      return;
    this.#crashRecovery.restart();
    this.#stepDag({ type: "suspend" }, nowMs);
  }

  #applyAll(peer: Author, results: Iterable<IntakeResult>, nowMs: number): void {
    for (const result of results) {
      if (result.kind === "input") {
        this.#requests.onInput(result.input, this.#time.read(nowMs));
        this.#stepDag(result.input, nowMs);
      } else if (result.kind === "fault") this.#fault(peer, result.code, result.detail);
      else if (result.kind === "misbehaviour")
        this.#step.effects.push({ type: "misbehaviour", proof: result.proof });
      else if (result.kind === "seen") this.#broadcast({ type: "seen", refs: result.refs });
      else if (result.kind === "reply") this.#send(peer, { type: "blocks", wires: result.wires });
      else this.#dropped(peer, result.code);
    }
  }

  #sendRequests(monotonicMs: number): void {
    const [isBehind, reachable] = [this.#isFarBehind, this.#reachable];
    this.#requests.synchroniser.rangeWait.observe({ isBehind, reachable }, monotonicMs);
    const due = this.#requests.poll(this.#dag, reachable, monotonicMs);
    for (const { peer, message } of due.requests) this.#send(peer, message);
    if (due.isLagging) this.#step.effects.push({ type: "lag" });
    for (const atMs of due.wakesAtMs)
      if (Number.isFinite(atMs))
        this.#step.effects.push({ type: "wake", atMs: this.#time.toCaller(atMs) });
  }

  // ── effects of the state machine ──

  #stepDag(input: DagInput, nowMs: number): void {
    for (const effect of this.#dag.step(input, nowMs)) this.#onDagEffect(effect);
  }

  #log(record: LogRecord): void {
    this.#step.records.push({ type: "log", record });
  }

  #onDagEffect(effect: DagEffect): void {
    switch (effect.type) {
      case "persist-block": {
        // Only an admitted block is a sign of life (pitfall 37d). One of a far round, or with invented parents, costs
        // its author nothing.
        const { author, round } = effect.block.ref;
        this.#step.effects.push({ type: "took-part", author, round });
        return this.#log(blockRecord(effect.block));
      }
      case "persist-commit":
        return this.#log(commitRecord(effect.commit, effect.bytes));
      case "violation":
      case "wake":
      case "accept":
        return void this.#step.effects.push(effect);
      case "guard":
        assert(!this.#hasLeft, "a writer that left signs no round");
        this.#hasSigned = true;
        return void this.#step.records.push({ type: "guard", place: effect.round });
      case "broadcast":
        return this.#broadcast({ type: "block", wire: effect.block.wire });
      case "missing":
        return this.#requests.synchroniser.onReferenced(effect.refs, effect.from);
      case "equivocation": {
        const proof = proveEquivocation({ ...effect, epoch: this.#config.epoch });
        return void this.#step.effects.push({ type: "misbehaviour", proof });
      }
      case "dropped":
        return this.#dropped(effect.from, effect.code);
      case "needs-round":
        return this.#broadcast({ type: "nudge" });
      case "amnesia":
        return this.#crashRecovery.restart();
      default:
        return unreachable(effect);
    }
  }
}
