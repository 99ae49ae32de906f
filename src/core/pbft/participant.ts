import {
  type Author,
  type Digest,
  defined,
  KeyedRateLimiter,
  ok,
  type Result,
  unreachable,
} from "../base/index.ts";
import {
  type BatchRange,
  type Consensus,
  type ConsensusInput,
  type ConsensusStep,
  type ConsensusVitals,
  LagTimer,
  type ParticipantParts,
  type RecordName,
  StartupHandshakes,
} from "../consensus/index.ts";
import type { BatchChain } from "../pipelined-pbft/index.ts";
import type { PbftConfig, SignContext, VerifyContext } from "./config.ts";
import { Dissemination, type Needed } from "./dissemination.ts";
import {
  decodeMessage,
  isMessage,
  type PbftMessage,
  type Status,
  type VoteMessage,
} from "./messages.ts";
import { conflictOf, judge } from "./misbehaviour.ts";
import { Outbox } from "./outbox.ts";
import { type Peer, Peers } from "./peers.ts";
import type { Certified } from "./proposal.ts";
import { certificateOf, verifyDecision, verifyRange } from "./range.ts";
import { type PbftRecord, recoveryRecord, requestRecord } from "./records.ts";
import { isBeyond, Recovery } from "./recovery.ts";
import { acceptedBatch, type Request } from "./request.ts";
import { restore } from "./restore.ts";
import { isVoteSigned, type Vote } from "./vote.ts";
import { VoteTable } from "./vote-table.ts";
import { signersOf, Voter } from "./voter.ts";

/** Longest time between two statuses, milliseconds. An idle network sends nothing else. */
const repeatMsMax = 8000;
/** All timers derive from the leader timeout, which the settings allow to be 0. Milliseconds. */
const leaderTimeoutMsMin = 25;
/** Time that live messages get to end a height which a peer has left, milliseconds. */
const decisionGraceMs = 50;
/** Batches whose decision a writer can send over a link. A peer that lags further fetches a range. */
const decisionsKept = 4;

/** One writer's instance of the algorithm. {@link step} stores what arrives, and {@link look} acts on it. */
export class PbftParticipant implements Consensus {
  readonly #context: SignContext & VerifyContext;
  readonly #leaderTimeoutMs: number;
  readonly #outbox = new Outbox();
  readonly #peers = new Peers();
  readonly #decisionRate = new KeyedRateLimiter<Author>({
    everyMs: decisionGraceMs,
    burst: decisionsKept,
  });
  readonly #votes: VoteTable;
  readonly #requests: Dissemination;
  readonly #voter: Voter;
  readonly #recovery: Recovery;
  readonly #handshakes: StartupHandshakes;
  readonly #lag: { readonly behindOne: LagTimer; readonly behindHonest: LagTimer };
  /** The last {@link decisionsKept} batches. */
  #decisions: readonly Certified[];
  /** The next batch, if it is decided and its requests are missing. */
  #decision: Certified | undefined;
  /** Bound: the writers that are convicted, or against which this host has reported a proof. */
  #convicted: ReadonlySet<Author> = new Set();
  #repeat: { readonly atMs: number; readonly afterMs: number };
  #isStarted = false;
  #isBacklogged = false;
  #hasLeft: boolean;

  constructor(config: PbftConfig, parts: ParticipantParts) {
    const { author: self, sign, verifier, guard, onItsWayMs = () => 0, checksOf = () => 0 } = parts;
    const leaderTimeoutMs = Math.max(leaderTimeoutMsMin, parts.pacing.leaderTimeoutMs);
    const pacing = { ...parts.pacing, leaderTimeoutMs };
    const nonce = defined(parts.nonce, "the host has drawn a nonce");
    const restored = restore(parts.records as readonly PbftRecord[], config);
    const [outbox, peers] = [this.#outbox, this.#peers];
    this.#context = { config, self, sign, verifier };
    this.#leaderTimeoutMs = pacing.leaderTimeoutMs;
    this.#votes = new VoteTable(self, (peer) =>
      outbox.fault(peer, { code: "NOT_JUSTIFIED", detail: "a vote or its proof is invalid" }),
    );
    const deps = { ...this.#context, outbox, peers, pacing, onChange: () => this.#repeatSoon() };
    this.#requests = new Dissemination(restored.state.last, {
      ...deps,
      nonce,
      onItsWayMs,
      checksOf,
      sendStatus: (peer) => this.#sendStatus(peer),
    });
    this.#voter = new Voter(restored.state, {
      ...deps,
      guard,
      votes: this.#votes,
      requests: this.#requests,
      isConvicted: (author) => this.#convicted.has(author),
    });
    for (const request of restored.requests) this.#requests.table.addTrusted(request);
    this.#recovery = new Recovery(config, self, nonce);
    if (!parts.maySign || restored.isRecovering) this.#recovery.begin();
    this.#handshakes = new StartupHandshakes(config.keys.length, config.quorum);
    this.#lag = {
      behindOne: new LagTimer(decisionGraceMs),
      behindHonest: new LagTimer(pacing.leaderTimeoutMs),
    };
    this.#decisions = restored.decisions.slice(-decisionsKept);
    this.#repeat = { atMs: 0, afterMs: pacing.leaderTimeoutMs };
    this.#hasLeft = parts.hasLeft;
  }

  // ── what the host reads ──

  get #decided(): number {
    return this.#voter.state.last.index;
  }

  /** The last batch that at least one honest peer has decided. */
  get #decidedByHonest(): number {
    return this.#peers.decidedBy(this.#context.config.f + 1);
  }

  get progress(): Consensus["progress"] {
    const isWanted = this.#requests.own.bytes > 0 || this.#requests.available.length > 0;
    return { round: this.#decided, lastCommit: this.#decided, isWanted };
  }

  get isCurrent(): boolean {
    return this.#isStarted && !this.#hasLeft && !this.#recovery.isActive;
  }

  get horizon(): number {
    return this.#decided;
  }

  get vitals(): ConsensusVitals {
    const { isActive, peersNeeded: needed } = this.#recovery;
    const answers = this.#peers.ready.filter(({ isRecovering }) => !isRecovering).length;
    return {
      round: this.#decided,
      lastCommit: this.#decided,
      quorumCommit: Math.max(this.#decided, this.#decidedByHonest),
      isSigning: !this.#hasLeft && !isActive,
      isPaused: false,
      returning: isActive ? { answers, needed } : undefined,
      pendingBytes: this.#requests.own.bytes,
      own: { view: this.#voter.state.round, leader: this.#voter.leader },
      bounds: {
        votes: this.#votes.bounds(this.#context.config.keys.length),
        requests: this.#requests.table.bounds,
      },
    };
  }

  recent({ place, digest }: RecordName): Uint8Array | undefined {
    const request = this.#requests.table.find(digest as Digest);
    return request && requestRecord(request, place).bytes;
  }

  isMessage(frame: Uint8Array): boolean {
    return isMessage(frame);
  }

  // ── inputs ──

  step(input: ConsensusInput, nowMs: number): ConsensusStep {
    return this.#outbox.collect(nowMs, () => this.#onInput(input));
  }

  #onInput(input: ConsensusInput): void {
    switch (input.type) {
      case "start":
        return this.#start();
      case "peer-up":
        this.#peers.up(input.peer);
        this.#votes.clear(input.peer);
        this.#requests.onLinkChanged(input.peer);
        return this.#sendStatus(input.peer);
      case "peer-down":
      case "peer-refused":
        this.#peers.down(input.peer);
        return this.#requests.onLinkChanged(input.peer);
      case "message":
        return this.#onFrame(input.peer, input.frame);
      case "submit":
        return this.#requests.own.submit(input);
      case "standing":
        this.#convicted = input.corrupt;
        return;
      case "throttle":
        this.#isBacklogged = input.isBacklogged === true;
        return;
      case "leave":
        this.#hasLeft = true;
        return;
      case "reachable":
      case "tick":
        return;
      default:
        return unreachable(input);
    }
  }

  #start(): void {
    // A crash may have lost the newest certificate everywhere but in the log.
    const last = this.#decisions.at(-1);
    if (last !== undefined)
      this.#outbox.emit({ type: "certificate", certificate: certificateOf(last) });
    this.#logRecovery();
    if (!this.#recovery.isActive) this.#voter.guardRestored();
  }

  stepRange(range: BatchRange, nowMs: number): Result<ConsensusStep> {
    const batches = verifyRange(range as BatchChain, this.#voter.state.last, this.#context);
    if (!batches.ok && batches.error.code !== "BROKEN_CHAIN") return batches;
    const step = this.#outbox.collect(nowMs, () => {
      if (!batches.ok)
        return this.#outbox.emit({ type: "violation", detail: batches.error.detail });
      for (const { record, parts } of batches.value)
        this.#accept(
          record.decided,
          parts.map(({ request }) => request),
        );
    });
    return ok(step);
  }

  #onFrame(author: Author, frame: Uint8Array): void {
    if (!this.#peers.isLinked(author)) return;
    const message = decodeMessage(frame);
    if (!message.ok) return this.#outbox.fault(author, message.error);
    this.#outbox.emit({ type: "heard", peer: author });
    if (message.value.type === "status") return this.#onStatus(author, message.value);
    // Any frame may be lost, the first status too. Its sender repeats whatever still matters.
    const peer = this.#peers.get(author);
    if (peer !== undefined) this.#onMessage(peer, message.value);
  }

  #onMessage(peer: Peer, message: Exclude<PbftMessage, Status>): void {
    switch (message.type) {
      case "request":
        return this.#requests.onRequest(peer.author, message.wire);
      case "stored":
        return this.#requests.onStored(peer.author, message);
      case "records":
        return this.#requests.onRecords(peer.author, message.records);
      case "decision":
        return this.#onDecision(peer.author, message);
      default:
        return this.#onVote(peer, message);
    }
  }

  #onStatus(author: Author, status: Status): void {
    const { group, epoch } = this.#context.config;
    if (status.group !== group || status.epoch !== epoch) {
      const code = status.group === group ? "OTHER_EPOCH" : "WRONG_GROUP";
      return this.#outbox.emit({ type: "disconnect", peer: author, code });
    }
    const isFirst = this.#peers.get(author) === undefined;
    const peer = this.#peers.onStatus(author, status, this.#outbox.wallMs);
    this.#requests.onStatus(peer, status);
    if (status.echo !== null) this.#onEcho(author, status.echo);
    if (status.proposed?.author === this.#context.self) this.#onEcho(author, status.proposed);
    const accepted = this.#voter.state.prepare?.proposal.vote;
    if (status.proposed !== null && accepted) this.#compare(author, status.proposed, accepted);
    this.#outbox.emit({
      type: "took-part",
      author,
      round: Math.min(status.decided, this.#decided),
    });
    const decision = this.#decisions.find(({ header }) => header.index === status.decided + 1);
    if (decision !== undefined && this.#decisionRate.take(author, this.#outbox.nowMs))
      this.#outbox.send(author, { type: "decision", ...decision });
    if (!isFirst) return;
    this.#handshakes.onHandshake(author);
    this.#outbox.emit({ type: "greeted", peer: author });
    this.#sendNewest(author);
  }

  /** If this host has signed a vote that its log lacks, its disk is an older copy. */
  #onEcho(sender: Author, vote: Vote): void {
    if (!this.#recovery.mayBegin || !isBeyond(vote, this.#voter.state)) return;
    if (vote.author !== this.#context.self || !isVoteSigned(vote, this.#context))
      return this.#outbox.fault(sender, { code: "BAD_SIGNATURE", detail: "a vote of this host" });
    this.#recovery.begin();
    this.#logRecovery();
  }

  #onVote(peer: Peer, message: VoteMessage): void {
    const { vote } = message;
    const { author } = peer;
    if (vote.author !== author)
      return this.#outbox.fault(author, { code: "NOT_JUSTIFIED", detail: "another writer's vote" });
    for (const known of this.#votes.votesOf(author, vote.height))
      this.#compare(author, vote, known);
    this.#votes.add(message);
    this.#peers.onVote(peer, vote);
    const round = Math.min(vote.height, this.#decided + 1);
    this.#outbox.emit({ type: "took-part", author, round });
  }

  /** Reports two votes that contradict each other. */
  #compare(sender: Author, vote: Vote, known: Vote): void {
    if (this.#convicted.has(vote.author) || conflictOf(vote, known) === undefined) return;
    const proof = { kind: "conflicting-votes", votes: [vote, known] } as const;
    const finding = judge(proof, this.#context);
    if (!finding.ok) return this.#outbox.fault(sender, finding.error);
    this.#convicted = new Set([...this.#convicted, vote.author]);
    this.#outbox.emit({ type: "misbehaviour", proof });
  }

  #onDecision(sender: Author, { header, certificate }: Certified): void {
    if (this.#decision !== undefined || header.index !== this.#decided + 1) return;
    const verified = verifyDecision({ header, certificate }, this.#voter.state.last, this.#context);
    if (verified.ok) this.#decision = { header, certificate };
    else if (verified.error.code !== "BROKEN_CHAIN") this.#outbox.fault(sender, verified.error);
    else this.#outbox.emit({ type: "violation", detail: verified.error.detail });
  }

  // ── after every input ──

  look(nowMs: number): ConsensusStep {
    return this.#outbox.collect(nowMs, () => {
      this.#isStarted = this.#handshakes.isOver(this.#outbox.nowMs);
      this.#outbox.wakeAt(this.#handshakes.wakeAtMs);
      let needed: Needed | undefined;
      for (let before = -1; before < this.#decided;) {
        before = this.#decided;
        needed = this.#advance();
      }
      this.#askForMissing(needed);
      this.#repeatNewest();
    });
  }

  /** Does all that is due at the current height. Returns the header whose requests are missing, if any. */
  #advance(): Needed | undefined {
    if (this.#recovery.tryEnd()) {
      this.#outbox.log(recoveryRecord(this.#decided + 1, true));
      this.#voter.onRecovered();
      this.#repeatSoon();
    }
    this.#sendRequests();
    // A height that an honest writer has decided needs no further vote.
    const isOpen = this.#decision === undefined && this.#decidedByHonest <= this.#decided;
    const needed = this.#isStarted && !this.#hasLeft && isOpen ? this.#vote() : undefined;
    this.#sendRequests();
    this.#decision ??= this.#voter.decision;
    return this.#decision === undefined ? needed : this.#tryAccept(this.#decision);
  }

  #vote(): Needed | undefined {
    const intact = this.#recovery.intactMinority(this.#peers.ready);
    if (!this.#recovery.isActive) return this.#voter.advance(intact);
    return intact && this.#voter.second(intact);
  }

  #sendRequests(): void {
    if (!this.#isStarted || this.#hasLeft || (this.#isBacklogged && !this.#recovery.isActive))
      return;
    const { last, prepare } = this.#voter.state;
    this.#requests.sendOwn({ last, accepted: prepare?.proposal.header }, this.#recovery.isActive);
  }

  #tryAccept(decision: Certified): Needed | undefined {
    const { header, certificate } = decision;
    if (header.prev !== this.#voter.state.last.digest) {
      const detail = `batch ${header.index} continues another history`;
      return void this.#outbox.emit({ type: "violation", detail });
    }
    this.#voter.pin(header);
    const requests = this.#requests.table.requestsOf(header);
    if (requests === undefined) return { header, sources: signersOf(certificate) };
    return void this.#accept(decision, requests);
  }

  #accept(decided: Certified, requests: readonly Request[]): void {
    this.#voter.onDecided(decided, requests);
    const tickets = this.#requests.onDecided(decided.header, requests);
    for (const request of requests) this.#recovery.onOrdered(request);
    this.#logRecovery();
    this.#decision = undefined;
    this.#decisions = [...this.#decisions, decided].slice(-decisionsKept);
    const batch = acceptedBatch(decided.header, requests, (request) => tickets.get(request) ?? []);
    this.#outbox.emit({ type: "accept", batch });
    this.#outbox.emit({ type: "certificate", certificate: certificateOf(decided) });
    this.#repeatSoon();
  }

  /**
   * A restart reads only the newest heights of the log, so each must show that the writer is recovering. A sole writer
   * cannot recover, and signs nothing meanwhile, so it may go on once its files are restored.
   */
  #logRecovery(): void {
    if (this.#recovery.isActive && this.#context.config.keys.length > 1)
      this.#outbox.log(recoveryRecord(this.#decided + 1, false));
  }

  // ── lost messages ──

  /** Asks peers for requests and for a decision, and the host for a range. */
  #askForMissing(needed: Needed | undefined): void {
    const { nowMs } = this.#outbox;
    const { behindOne, behindHonest } = this.#lag;
    const [index, honest] = [this.#decided, this.#decidedByHonest];
    if (behindHonest.poll({ index, others: honest }, nowMs)) this.#outbox.emit({ type: "lag" });
    // Further behind, a range brings the same requests.
    const isNear = honest <= index + decisionsKept;
    const asked = new Set(isNear ? this.#requests.fetch(needed) : []);
    if (behindOne.poll({ index, others: isNear ? this.#peers.decidedBy(1) : 0 }, nowMs))
      for (const { author, decided } of this.#peers.ready) if (decided > index) asked.add(author);
    for (const author of asked) this.#sendStatus(author);
    this.#outbox.wakeAt(Math.min(behindOne.wakeAtMs, behindHonest.wakeAtMs));
  }

  /** Repeats what peers may have missed, ever more rarely while nothing changes. */
  #repeatNewest(): void {
    const { nowMs } = this.#outbox;
    const { linked } = this.#peers;
    if (linked.length === 0 || !this.#outbox.isDue(this.#repeat.atMs)) return;
    for (const author of linked) this.#sendNewest(author);
    const afterMs = Math.min(repeatMsMax, 2 * this.#repeat.afterMs);
    this.#repeat = { atMs: nowMs + afterMs, afterMs };
    this.#outbox.wakeAt(this.#repeat.atMs);
  }

  /** After a change, repetitions begin again at the shortest interval. */
  #repeatSoon(): void {
    const afterMs = this.#leaderTimeoutMs;
    this.#repeat = { atMs: Math.min(this.#repeat.atMs, this.#outbox.nowMs + afterMs), afterMs };
  }

  /** Sends all that a peer needs of this writer's past messages. None of it has payload. */
  #sendNewest(author: Author): void {
    this.#sendStatus(author);
    if (this.#hasLeft || this.#peers.get(author)?.decided !== this.#decided) return;
    for (const message of this.#voter.newest) this.#outbox.send(author, message);
  }

  #sendStatus(author: Author): void {
    const { group, epoch } = this.#context.config;
    this.#outbox.send(author, {
      type: "status",
      group,
      epoch,
      decided: this.#decided,
      isRecovering: this.#recovery.isActive,
      isWaiting: this.#voter.isWaiting,
      clockMs: Math.max(0, Math.floor(this.#outbox.wallMs)),
      ...this.#requests.statusFor(author),
      echo: this.#peers.newestVoteOf(author) ?? null,
      proposed: this.#voter.state.prepare?.proposal.vote ?? null,
    });
  }
}
