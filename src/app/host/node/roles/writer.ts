import { EventEmitter } from "node:events";
import type { Verdict } from "../../../../core/accountability/index.ts";
import {
  type Author,
  type Digest,
  type Fault,
  fail,
  hasRule,
  limits,
  ok,
  type Result,
} from "../../../../core/base/index.ts";
import { type Segment, type Submission, segmentOf } from "../../../../core/consensus/index.ts";
import type { Verifier } from "../../../../core/crypto/index.ts";
import {
  type MirrorEvent,
  type MirrorState,
  messageKinds,
  readAppend,
  type SignedUpdate,
  unsupportedAppend,
} from "../../../../core/mirror/index.ts";
import type { SignedStatement } from "../../../../core/opinion/index.ts";
import type {
  HostInput,
  PlanView,
  SplitRequest,
  WriterHost,
} from "../../../../core/replica/index.ts";
import type { SplitGroup, SplitPlan } from "../../../../core/split/index.ts";
import type { Links } from "../../../../io/transport/index.ts";
import type { AppendedRecord, WitnessReport } from "../../../shared/api/index.ts";
import type { Service, Wait } from "../../../shared/async/index.ts";
import type { SteadyClock } from "../../committee/index.ts";
import { type DelegatedEffect, HostLoop, type WriterRole } from "../../loop/index.ts";
import { HeldUpdates, type UploadWriter, type Witness } from "../../publishing/index.ts";
import type { LoggedUpdate } from "../../retention/index.ts";
import type { LogRequest } from "../../store/index.ts";
import {
  AppendGate,
  CommitGate,
  type Contact,
  PeerRequestQueue,
  readBack,
  type SyncRole,
} from "../../sync/index.ts";
import type { EpochStorage } from "../epoch-storage.ts";
import { Bans } from "./bans.ts";
import { countInvalid, SharedEffects } from "./effects.ts";
import { systemClock } from "./system-clock.ts";

/** After a response of this size, the next one to the same peer waits until the link has taken it. */
const largeResponseBytes = 256 * 1024;

/** Delay before a peer in another epoch is dialled again, milliseconds. */
const otherEpochMs = 200;

/** The events that a writer emits for its services. */
interface WriterEvents {
  /** A split founded a group: this host's new one (`isMine`), or the other one. */
  split: [wire: Uint8Array, isMine: boolean];
  /** The epoch may be ending, or over. */
  epoch: [];
  /** This host has signed a split, and another host knows these groups. */
  groups: [groups: readonly SplitGroup[]];
  /** A peer is in another epoch, or seems to have later batches. */
  lag: [];
  /** All content of a published change list is stored. */
  complete: [changes: Digest];
}

/** Runs a writer: its event loop, its links, and the fetching of updates for which it orders `held`. */
export class Writer implements WriterRole, UploadWriter, SyncRole, Service {
  readonly #storage: EpochStorage;
  readonly #machine: WriterHost;
  readonly #clock: SteadyClock;
  readonly #loop: HostLoop;
  readonly #verifier: Verifier;
  readonly #self: Author;
  readonly #connect: (writer: Writer) => Promise<Links>;
  #links: Links | undefined;
  readonly #shared: SharedEffects;
  readonly #bans = new Bans();
  readonly #responders = {
    "serve-records": new PeerRequestQueue((request) => this.#serve(request)),
    "serve-range": new PeerRequestQueue((request) => this.#serve(request)),
  } as const;
  readonly #updates: HeldUpdates;
  readonly #witness: Witness;
  readonly #appendGate: AppendGate;
  /**
   * Callers that wait for signed opinions, served in order. Bound: one request, because later ones share its result;
   * resolved in the next loop iteration.
   */
  readonly #opinionWaiters: ((statements: readonly SignedStatement[]) => void)[] = [];
  /**
   * Callers that wait for a plan to split, served in order. Bound: the operator's requests; resolved in the next loop
   * iteration.
   */
  readonly #planWaiters: ((plan: Result<SplitPlan>) => void)[] = [];
  /** The updates that its log held unordered at the start. */
  readonly recovered: readonly LoggedUpdate[];
  readonly commits: CommitGate;
  readonly events: EventEmitter<WriterEvents> = new EventEmitter();

  constructor(
    storage: EpochStorage,
    options: {
      readonly machine: WriterHost;
      readonly self: Author;
      readonly verifier: Verifier;
      readonly witness: Witness;
      readonly clock: SteadyClock;
      readonly recovered: readonly LoggedUpdate[];
      /** Opens the links to the other writers. They push what they receive into this writer. */
      readonly connect: (writer: Writer) => Promise<Links>;
    },
  ) {
    const { machine, verifier, self, witness } = options;
    this.#storage = storage;
    this.#clock = options.clock;
    this.#machine = machine;
    this.#self = self;
    this.#verifier = verifier;
    this.#witness = witness;
    this.recovered = options.recovered;
    this.#connect = options.connect;
    this.#appendGate = new AppendGate(
      storage.notifier,
      (client, sequence) => storage.archive.recordPosition(client, sequence) !== undefined,
    );
    this.commits = new CommitGate({ ...storage, machine, push: (input) => this.push(input) });
    this.#shared = new SharedEffects(storage, this, verifier);
    this.#updates = new HeldUpdates({
      ...storage,
      verifier,
      self,
      witness,
      state: () => this.state,
      isTimeInDoubt: () => this.clockJumpMs > 0 && !this.#loop.isStopped,
      submitHeld: (id) => this.push({ type: "held", updates: [id] }),
    });
    this.#loop = new HostLoop({
      host: machine,
      store: storage.store,
      clock: { ...systemClock, nowMs: () => options.clock.nowMs() },
      perform: (effect) => this.#perform(effect),
      stepped: (input) => {
        if (input.type === "message") this.#drain(input.peer);
      },
      synced: (seconds) => storage.metrics.syncSeconds.observe(seconds),
      onFatal: storage.terminate,
    });
  }

  async start(): Promise<void> {
    this.#links = await this.#connect(this);
    this.push({ type: "start" });
    this.#storage.decryptor.resume(this.state);
    this.#updates.resume();
  }

  async stop(): Promise<void> {
    this.#witness.stop();
    this.commits.stop();
    await this.#loop.stop();
    for (const resolve of this.#opinionWaiters.splice(0)) resolve([]);
    for (const resolve of this.#planWaiters.splice(0))
      resolve(fail("STOPPED", "the host is stopping"));
    await this.#links?.close();
  }

  get state(): MirrorState {
    return this.#machine.state;
  }

  get clockJumpMs(): number {
    return this.#clock.ignoredMs;
  }

  get vitals(): WriterHost["vitals"] {
    return this.#machine.vitals;
  }

  get pendingEvidence(): readonly Verdict[] {
    return this.#machine.accountability?.proofs.verdicts ?? [];
  }

  lacksEvidence(verdict: Verdict): boolean {
    return this.#machine.accountability?.proofs.lacks(verdict) ?? true;
  }

  get hasLeft(): boolean {
    return this.#machine.accountability?.splitting.hasLeft === true;
  }

  get plans(): readonly PlanView[] {
    return this.#machine.accountability?.splitting.plans ?? [];
  }

  statements(): Promise<readonly SignedStatement[]> {
    if (this.#loop.isStopped) return Promise.resolve([]);
    return new Promise((resolve) => {
      this.#opinionWaiters.push(resolve);
      this.push({ type: "sign-opinions" });
    });
  }

  proposeSplit(request: SplitRequest): Promise<Result<SplitPlan>> {
    if (this.#loop.isStopped) return Promise.resolve(fail("STOPPED", "the host is stopping"));
    return new Promise((resolve) => {
      this.#planWaiters.push(resolve);
      this.push({ type: "propose-split", ...request });
    });
  }

  /** Bytes handed to the links so far. */
  get sentBytes(): number {
    return this.#links?.sentBytes ?? 0;
  }

  /** The newest records, in the form in which the consensus algorithm sends them to others. */
  async newest(): Promise<ReturnType<WriterHost["newest"]>> {
    const records = this.#machine.newest();
    await this.#loop.whenDurable();
    return records;
  }

  /** What this host found when it checked the source of an update. */
  witnessReport(id: Digest): WitnessReport | undefined {
    return this.#witness.reportOf(id);
  }

  // ── the loop ──

  push(input: HostInput): void {
    this.#loop.push(input);
  }

  /** Resolves once the loop has handled the input, or has stopped. */
  pushAndWait(input: HostInput): Promise<boolean> {
    return this.#loop.pushAndWait(input);
  }

  /** This host's submissions that consensus has not ordered yet. */
  get unordered(): readonly Submission[] {
    return this.#machine.unordered;
  }

  async pushDurably(input: HostInput): Promise<Result<void>> {
    if (!(await this.#loop.pushAndWait(input))) return fail("STOPPED", "the host is stopping");
    await this.#storage.store.state.flushed();
    return ok(undefined);
  }

  /** Queues a frame of a peer. Returns the bytes that this peer has queued, with an overhead for each frame. */
  pushFrame(peer: Author, frame: Buffer): number {
    this.push({ type: "message", peer, frame });
    return this.#loop.queuedBytes(peer);
  }

  #drain(peer: Author): void {
    this.#links?.drained(peer, this.#loop.queuedBytes(peer));
  }

  #perform(effect: DelegatedEffect): void {
    switch (effect.type) {
      case "send":
        return this.#links?.send(effect.link, effect.frame);
      case "broadcast":
        return this.#links?.broadcast(effect.links, effect.frame);
      case "serve-records":
      case "serve-range":
        if (!this.#responders[effect.type].enqueue(effect))
          this.#storage.metrics.dropped.inc({ code: "BUSY" });
        return;
      case "batches-needed":
        return void readBack(this.#storage, effect).then((batches) =>
          this.push({ type: "batches", batches }),
        );
      case "commits-processed":
        return this.commits.onProcessed(effect);
      case "lag":
        return void this.events.emit("lag");
      case "opinions-signed":
        return this.#opinionWaiters.shift()?.(effect.statements);
      case "split-proposed":
        return this.#planWaiters.shift()?.(effect.plan);
      case "split":
        return void this.events.emit("split", effect.wire, effect.isMine);
      case "disconnect":
        return this.#ban(effect.peer, effect.code);
      default:
        return this.#shared.perform(effect);
    }
  }

  /**
   * Responds to a peer from the write-ahead log. An unreadable record is no reason to stop: other writers can serve it.
   * Returns how long a large response waited for the link, in milliseconds. Its end may need as long again to arrive.
   */
  async #serve(effect: LogRequest): Promise<number> {
    const { store, metrics, log } = this.#storage;
    try {
      const response = await store.answer(effect, (name) => this.#machine.recent(name));
      // A peer can guess the name of a block that is being written.
      await this.#loop.whenDurable();
      this.#links?.send(effect.link, response);
      if (response.length < largeResponseBytes) return 0;
      const startMs = performance.now();
      await this.#links?.whenSent(effect.link);
      return performance.now() - startMs;
    } catch (error) {
      metrics.dropped.inc({ code: "STORAGE_LOG_CORRUPT" });
      log.error({ reason: String(error) }, "cannot read the records that a peer requested");
      return 0;
    }
  }

  /**
   * Refuses a peer for a while. A peer in another epoch is refused only briefly, since hosts do not change epochs
   * simultaneously.
   */
  #ban(peer: Author, code: string): void {
    if (code === "OTHER_EPOCH") {
      this.events.emit("lag");
      return this.#links?.ban(peer, otherEpochMs, code);
    }
    const { network, metrics, log } = this.#storage;
    const forMs = this.#bans.next(peer, performance.now());
    const name = network.writers[peer]?.name ?? String(peer);
    metrics.disconnects.inc({ peer: name });
    log.warn({ peer: name, code, forMs }, "peer misbehaves; link closed");
    this.#links?.ban(peer, forMs, code);
  }

  // ── callbacks from catching up ──

  onSplits(groups: readonly SplitGroup[]): void {
    if (this.hasLeft) this.events.emit("groups", groups);
  }

  onContact(source: string, contact: Contact): void {
    if (contact.kind === "invalid") countInvalid(this.#storage.metrics, source, contact.fault);
  }

  // ── callbacks from execution ──

  resumeExecution(): void {
    this.push({ type: "changes-stored" });
  }

  onAccepted({ update, author }: Extract<MirrorEvent, { type: "accepted" }>): void {
    void this.#updates.hold(update, author);
  }

  onFinished(id: Digest): void {
    this.#updates.onFinished(id);
  }

  onEpoch(): void {
    this.events.emit("epoch");
  }

  onComplete(changes: Digest): void {
    this.events.emit("complete", changes);
  }

  // ── what this writer orders itself ──

  get submitFault(): Fault | undefined {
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
          ? `this writer lost the record of what it had signed, and is recovering it from ${returning.needed} other writers (${returning.answers} responded so far); use another writer`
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
      return { code: "BUSY", detail: "too much payload is waiting to be ordered; retry later" };
    return undefined;
  }

  hasOutcome(id: Digest): boolean {
    return this.#storage.archive.outcome(id) !== undefined;
  }

  publish(update: SignedUpdate): void {
    if (!this.state.pending.has(update.id)) this.submit(messageKinds.update, update.wire);
    void this.#updates.hold(update, this.#self);
  }

  order(kind: number, record: Uint8Array): Result<void> {
    const { submitFault } = this;
    if (submitFault !== undefined) return { ok: false, error: submitFault };
    this.submit(kind, Uint8Array.from(record));
    return ok(undefined);
  }

  submit(kind: number, record: Uint8Array): void {
    this.#submit(segmentOf(kind, [record]), 0);
  }

  /**
   * Submissions that were not ordered when the epoch ended, without this host's own messages about the epoch, which are
   * void.
   */
  get outstanding(): readonly Submission[] {
    const { freshKeys, erased, timeUp } = messageKinds;
    const epochKinds: readonly number[] = [freshKeys, erased, timeUp];
    const unstepped = this.#loop
      .takeUnprocessed()
      .flatMap((input) => (input.type === "submit" ? [input] : []));
    return [...this.#machine.outstanding, ...unstepped].filter(
      ({ segment }) => !epochKinds.includes(segment.kind),
    );
  }

  /** Submits what the previous epoch did not order. */
  resubmit(submissions: readonly Submission[]): void {
    for (const submission of submissions) this.push({ type: "submit", ...submission });
  }

  #submit(segment: Segment, ticket: number): void {
    this.push({ type: "submit", ticket, segment });
  }

  async appendOnce(wire: Uint8Array, wait: Wait): Promise<Result<AppendedRecord>> {
    const { network, feed } = this.#storage;
    const parsed = readAppend(wire, network.group, this.#verifier);
    if (!parsed.ok) return parsed;
    const { record } = parsed.value;
    const unsupported = unsupportedAppend(record, this.state);
    if (unsupported !== undefined) return { ok: false, error: unsupported };
    const appended = await this.#appendGate.pass(record, wait, () =>
      this.append(segmentOf(messageKinds.append, [wire])),
    );
    if (!appended.ok) return appended;
    const known = await feed.recordAt(record.client, record.sequence);
    const position = known ?? { ...appended.value, record: undefined };
    return ok(hasRule("chainedAppends", this.state) ? { ...position, mayChain: true } : position);
  }

  async append(segment: Segment): Promise<Result<{ index: number; count: number }>> {
    const { submitFault } = this;
    if (submitFault !== undefined) return { ok: false, error: submitFault };
    const { ticket, position } = this.#storage.tickets.issue();
    this.#submit(segment, ticket);
    return position;
  }
}
