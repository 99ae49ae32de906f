import { EventEmitter } from "node:events";
import type { Verdict } from "../../../core/accountability/index.ts";
import {
  type Author,
  type Digest,
  type Fault,
  fail,
  limits,
  ok,
  type Result,
} from "../../../core/base/index.ts";
import { type Segment, type Submission, segmentOf } from "../../../core/consensus/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  type MirrorEvent,
  type MirrorState,
  messageKinds,
  readAppend,
  type SignedUpdate,
} from "../../../core/mirror/index.ts";
import type { SignedStatement } from "../../../core/opinion/index.ts";
import type { HostInput, PlanView, SplitRequest, WriterHost } from "../../../core/replica/index.ts";
import type { SplitPlan } from "../../../core/split/index.ts";
import type { Links } from "../../../io/transport/index.ts";
import type { Service } from "../../shared/async/index.ts";
import type { AppendedRecord, WitnessReport } from "../gateway/index.ts";
import { HostLoop, type LaterEffect, type WriterRole } from "../loop/index.ts";
import { type DeskWriter, HeldUpdates, type Witness } from "../publishing/index.ts";
import type { Question } from "../store/index.ts";
import { Answers, readBack } from "../sync/index.ts";
import { Bans } from "./bans.ts";
import { SharedEffects } from "./effects.ts";
import type { Here } from "./here.ts";
import { systemClock } from "./system-clock.ts";

/** Time until a peer in another epoch is called again, milliseconds. */
const otherEpochMs = 200;

/** What a writer tells its duties. */
interface WriterEvents {
  /** A split founded a group: this host's new one (`isMine`), or the other one. */
  split: [wire: Uint8Array, isMine: boolean];
  /** The epoch may be ending, or over. */
  epoch: [];
  /** A peer is in an earlier or a later epoch. */
  otherEpoch: [peer: Author];
  /** All content of a published change list is here. */
  complete: [changes: Digest];
}

/** Runs a writer: its loop, its links, and the content of updates that it says `held` to. */
export class Writer implements WriterRole, DeskWriter, Service {
  readonly #here: Here;
  readonly #machine: WriterHost;
  readonly #loop: HostLoop;
  readonly #verifier: Verifier;
  readonly #self: Author;
  readonly #connect: (writer: Writer) => Promise<Links>;
  #links: Links | undefined;
  readonly #shared: SharedEffects;
  readonly #bans = new Bans();
  readonly #answers = {
    "serve-records": new Answers((question) => this.#serve(question)),
    "serve-range": new Answers((question) => this.#serve(question)),
  } as const;
  readonly #updates: HeldUpdates;
  readonly #witness: Witness;
  /**
   * Callers that wait for signed opinions or for a plan to split, answered in order. Bound: one request for signed
   * opinions, because later ones wait for the same answer; answered in the next turn.
   */
  readonly #signing: ((statements: readonly SignedStatement[]) => void)[] = [];
  /** Bound: requests of the operator; answered in the next turn. */
  readonly #proposing: ((plan: Result<SplitPlan>) => void)[] = [];
  readonly events: EventEmitter<WriterEvents> = new EventEmitter();

  constructor(
    here: Here,
    options: {
      readonly machine: WriterHost;
      readonly self: Author;
      readonly verifier: Verifier;
      readonly witness: Witness;
      /** Opens the links to the other writers, which push what they get into this one. */
      readonly connect: (writer: Writer) => Promise<Links>;
    },
  ) {
    const { machine, verifier, self, witness } = options;
    this.#here = here;
    this.#machine = machine;
    this.#self = self;
    this.#verifier = verifier;
    this.#witness = witness;
    this.#connect = options.connect;
    this.#shared = new SharedEffects(here, this);
    this.#updates = new HeldUpdates({
      ...{ ...here, verifier, self, witness },
      state: () => this.state,
      say: (id) => this.push({ type: "held", updates: [id] }),
    });
    this.#loop = new HostLoop({
      host: machine,
      store: here.store,
      clock: systemClock,
      perform: (effect) => this.#perform(effect),
      stepped: (input) => {
        if (input.type === "message") this.#drain(input.peer);
      },
      synced: (seconds) => here.metrics.syncSeconds.observe(seconds),
      onFatal: here.end,
    });
  }

  async start(): Promise<void> {
    this.#links = await this.#connect(this);
    this.push({ type: "start" });
    this.#here.unsealer.resume(this.state);
    this.#updates.resume();
  }

  async stop(): Promise<void> {
    this.#witness.stop();
    await this.#loop.stop();
    for (const done of this.#signing.splice(0)) done([]);
    for (const done of this.#proposing.splice(0)) done(fail("STOPPED", "the host is stopping"));
    await this.#links?.close();
  }

  get state(): MirrorState {
    return this.#machine.state;
  }

  get vitals(): WriterHost["vitals"] {
    return this.#machine.vitals;
  }

  get found(): readonly Verdict[] {
    return this.#machine.accountability?.proofs.found ?? [];
  }

  get hasLeft(): boolean {
    return this.#machine.accountability?.splitting.hasLeft === true;
  }

  get plans(): readonly PlanView[] {
    return this.#machine.accountability?.splitting.plans ?? [];
  }

  statements(): Promise<readonly SignedStatement[]> {
    if (this.#loop.isStopped) return Promise.resolve([]);
    return new Promise((done) => {
      this.#signing.push(done);
      this.push({ type: "sign-opinions" });
    });
  }

  proposeSplit(wish: SplitRequest): Promise<Result<SplitPlan>> {
    if (this.#loop.isStopped) return Promise.resolve(fail("STOPPED", "the host is stopping"));
    return new Promise((done) => {
      this.#proposing.push(done);
      this.push({ type: "propose-split", ...wish });
    });
  }

  /** Bytes handed to the links so far. */
  get sentBytes(): number {
    return this.#links?.sentBytes ?? 0;
  }

  /** The newest records as the algorithm shows them to others. */
  newest(): ReturnType<WriterHost["newest"]> {
    return this.#machine.newest();
  }

  /** What this host found at the source of an update. */
  witnessOf(id: Digest): WitnessReport | undefined {
    return this.#witness.reportOf(id);
  }

  // ── the loop ──

  push(input: HostInput): void {
    this.#loop.push(input);
  }

  async pushDurably(input: HostInput): Promise<Result<void>> {
    if (!(await this.#loop.pushAndWait(input))) return fail("STOPPED", "the host is stopping");
    await this.#here.store.state.flushed();
    return ok(undefined);
  }

  /** Queues a frame of a peer. Returns the bytes that this peer has queued, with an overhead for each frame. */
  pushFrame(peer: Author, frame: Buffer): number {
    this.push({ type: "message", peer, frame });
    return this.#loop.waiting(peer);
  }

  #drain(peer: Author): void {
    if (this.#loop.waiting(peer) < limits.peerInboxBytesMax / 2) this.#links?.drained(peer);
  }

  #perform(effect: LaterEffect): void {
    switch (effect.type) {
      case "send":
        return this.#links?.send(effect.link, effect.frame);
      case "broadcast":
        return this.#links?.broadcast(effect.links, effect.frame);
      case "serve-records":
      case "serve-range":
        if (!this.#answers[effect.type].ask(effect))
          this.#here.metrics.dropped.inc({ code: "BUSY" });
        return;
      case "batches-needed":
        return void readBack(this.#here, effect).then((batches) =>
          this.push({ type: "batches", batches }),
        );
      case "opinions-signed":
        return this.#signing.shift()?.(effect.statements);
      case "split-proposed":
        return this.#proposing.shift()?.(effect.plan);
      case "split":
        return void this.events.emit("split", effect.wire, effect.isMine);
      case "disconnect":
        return this.#ban(effect.peer, effect.code);
      default:
        return this.#shared.perform(effect);
    }
  }

  /** Answers a peer from the log. An unreadable record is left to other writers: it is no reason to stop. */
  async #serve(effect: Question): Promise<void> {
    const { store, metrics, log } = this.#here;
    try {
      const answer = await store.answer(effect, (name) => this.#machine.recent(name));
      this.#links?.send(effect.link, answer);
    } catch (error) {
      metrics.dropped.inc({ code: "STORAGE_LOG_CORRUPT" });
      log.error({ reason: String(error) }, "cannot read what a peer asked for");
    }
  }

  /** Refuses a peer for a while. In another epoch only briefly, since hosts change epochs one after the other. */
  #ban(peer: Author, code: string): void {
    if (code === "OTHER_EPOCH") {
      this.events.emit("otherEpoch", peer);
      return this.#links?.ban(peer, otherEpochMs, code);
    }
    const { network, metrics, log } = this.#here;
    const forMs = this.#bans.next(peer, performance.now());
    const name = network.writers[peer]?.name ?? String(peer);
    metrics.disconnects.inc({ peer: name });
    log.warn({ peer: name, code, forMs }, "peer misbehaves; link closed");
    this.#links?.ban(peer, forMs, code);
  }

  // ── what others tell it ──

  changesHere(): void {
    this.push({ type: "changes-here" });
  }

  onAccepted({ update, author }: Extract<MirrorEvent, { type: "accepted" }>): void {
    void this.#updates.hold(update, author);
  }

  onFinished(id: Digest): void {
    this.#updates.finished(id);
  }

  onEpoch(): void {
    this.events.emit("epoch");
  }

  onComplete(changes: Digest): void {
    this.events.emit("complete", changes);
  }

  // ── what this writer orders itself ──

  get whyNot(): Fault | undefined {
    if (this.#loop.isStopped) return { code: "STOPPED", detail: "the host is stopping" };
    if (this.hasLeft)
      return {
        code: "NOT_SIGNING",
        detail: "this writer has joined a group that splits off; use another writer",
      };
    const { isSigning, isPaused, returning, pendingBytes, lastCommit, quorumCommit } = this.vitals;
    if (!isSigning || isPaused) {
      const detail =
        returning !== undefined
          ? `this writer lost what it had signed and asks ${returning.needed} others for it (${returning.answers} answered so far); use another writer`
          : isPaused
            ? "this writer has just started and is far behind the others; use another writer"
            : "this writer does not sign";
      return { code: "NOT_SIGNING", detail };
    }
    if (quorumCommit - lastCommit > limits.commitLagMax)
      return {
        code: "NOT_SIGNING",
        detail: "this writer is catching up with the others; use another writer",
      };
    if (pendingBytes > limits.pendingPayloadBytesMax)
      return { code: "BUSY", detail: "too much payload waits to be ordered; try again later" };
    return undefined;
  }

  hasOutcome(id: Digest): boolean {
    return this.#here.archive.outcome(id) !== undefined;
  }

  publish(update: SignedUpdate): void {
    if (!this.state.pending.has(update.id)) this.submit(messageKinds.update, update.wire);
    void this.#updates.hold(update, this.#self);
  }

  order(kind: number, record: Uint8Array): Result<void> {
    const { whyNot } = this;
    if (whyNot !== undefined) return { ok: false, error: whyNot };
    this.submit(kind, Uint8Array.from(record));
    return ok(undefined);
  }

  submit(kind: number, record: Uint8Array): void {
    this.#submit(segmentOf(kind, [record]), 0);
  }

  /** Submissions that were not ordered when the epoch ended. This host's own messages about the epoch are void. */
  get outstanding(): readonly Submission[] {
    const { freshKeys, erased, timeUp } = messageKinds;
    const own: readonly number[] = [freshKeys, erased, timeUp];
    const unstepped = this.#loop
      .unstepped()
      .flatMap((input) => (input.type === "submit" ? [input] : []));
    return [...this.#machine.outstanding, ...unstepped].filter(
      ({ segment }) => !own.includes(segment.kind),
    );
  }

  /** Submits what the epoch before did not order. */
  resubmit(submissions: readonly Submission[]): void {
    for (const submission of submissions) this.push({ type: "submit", ...submission });
  }

  #submit(segment: Segment, ticket: number): void {
    this.push({ type: "submit", ticket, segment });
  }

  async appendOnce(wire: Uint8Array): Promise<Result<AppendedRecord>> {
    const { network, feed } = this.#here;
    const read = readAppend(wire, network.group, this.#verifier);
    if (!read.ok) return read;
    const placed = await this.append(segmentOf(messageKinds.append, [wire]));
    if (!placed.ok) return placed;
    const { client, sequence } = read.value.record;
    const known = await feed.recordAt(client, sequence);
    return ok(known ?? { ...placed.value, record: undefined });
  }

  async append(segment: Segment): Promise<Result<{ index: number; count: number }>> {
    const { whyNot } = this;
    if (whyNot !== undefined) return { ok: false, error: whyNot };
    const { ticket, place } = this.#here.tickets.take();
    this.#submit(segment, ticket);
    return place;
  }
}
