import { assert, equalBytes, fail, ok, type Result, StepBuilder } from "../base/index.ts";
import type { Network, NetworkParent } from "../committee/index.ts";
import { consensusVerifier } from "../committee/index.ts";
import type { AcceptedBatch, BatchPoint, BatchRange, CertifiedBatch } from "../consensus/index.ts";
import { type CertifiedCheckpoint, type Verifier, verifyNote } from "../crypto/index.ts";
import type { DueRecord, MirrorState, MirrorView } from "../mirror/index.ts";
import type { FollowerEffect, FollowerInput, FollowerStep, HostRecord } from "./effects.ts";
import { certifiedWrites, Executor, type ExecutorEffect } from "./executor.ts";
import { mirrorConfigOf } from "./network-config.ts";
import { batchesToReplay, type HostRecovery } from "./recovery.ts";

export interface FollowerOptions {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly view: MirrorView;
  readonly recovery: HostRecovery;
  /**
   * Where the host stops following this network, to continue with a later epoch or with a group that split off there.
   */
  readonly until?: NetworkParent["at"];
}

/** Due checkpoints whose roots are kept for comparison. */
const dueMax = 256;

/**
 * The state machine of a reader host. It accepts certified batches from any source, executes them itself, and compares
 * the roots of its transparency log with the roots that writers cosigned. It signs nothing and trusts no single host.
 */
export class FollowerHost {
  readonly #network: Network;
  readonly #verifier: Verifier;
  readonly #executor: Executor;
  /** Batches of the write-ahead log that the recovered state lacks. */
  readonly #replayed: readonly AcceptedBatch[];
  readonly #until: NetworkParent["at"] | undefined;
  /**
   * Log size → checkpoint that this host computed, oldest first. Bound: `dueMax` (256) sizes after each run; the oldest
   * is dropped, and a compared size removes those below.
   */
  readonly #due = new Map<number, DueRecord>();
  /** The last accepted batch, executed or not. */
  #last: BatchPoint;
  /** The newest certified checkpoint whose root this host computed too. */
  #certified: { readonly due: DueRecord; readonly leaseS: number } | undefined;
  /**
   * Certified checkpoints that execution has not reached. If each newer one replaced the nearest, a reader that
   * executes more slowly than publishers publish would never compare any. Bound: two, the nearest and the newest.
   */
  #waiting: readonly CertifiedCheckpoint[] = [];
  #step = new StepBuilder<HostRecord, FollowerEffect>();

  constructor(options: FollowerOptions) {
    const { network, recovery, verifier } = options;
    this.#network = network;
    this.#verifier = verifier;
    this.#until = options.until;
    this.#executor = new Executor(recovery.state, mirrorConfigOf(network, verifier), options.view);
    ({ batches: this.#replayed, last: this.#last } = batchesToReplay(recovery, network.consensus));
    if (recovery.due === undefined) return;
    this.#due.set(recovery.due.size, recovery.due);
    this.#executor.rememberDue(recovery.due);
  }

  /** Checks the invariants between two steps. */
  #assertInvariants(): void {
    const [nearest = Infinity, newest = Infinity] = this.awaited;
    assert(this.#waiting.length <= 2, "at most two checkpoints wait");
    assert(nearest <= newest, "the nearest checkpoint waits first");
    assert(nearest > (this.#certified?.due.size ?? 0), "no checkpoint is compared twice");
    assert(nearest > this.state.log.size, "a checkpoint that was reached waits no more");
    const [oldest = Infinity] = this.#due.keys();
    assert(oldest > (this.#certified?.due.size ?? 0), "certified checkpoints are due no more");
    assert(this.#due.size <= dueMax, "due checkpoints are bounded");
    assert(
      this.#last.index >= this.state.commit.index,
      "a batch is accepted before it is executed",
    );
  }

  get state(): MirrorState {
    return this.#executor.state;
  }

  /** Tells the state machine that the store has all `state` effects of the last steps. */
  stateWritten(): void {
    this.#executor.written();
  }

  get backlog(): number {
    return this.#executor.backlog;
  }

  /** Whether the host has reached `until`, and the checkpoint there is certified. */
  get isAtEnd(): boolean {
    return this.#until !== undefined && (this.#certified?.due.size ?? 0) >= this.#until.size;
  }

  /** The last accepted batch: the next range starts after it. */
  get lastCommit(): BatchPoint {
    return this.#last;
  }

  /** Unbounded: a follower needs no log records of executed batches. */
  get horizon(): number {
    return Number.MAX_SAFE_INTEGER;
  }

  /**
   * Handles one input. If this host diverged from what a quorum certified, the step consists of a `violation` alone.
   */
  step(input: FollowerInput): FollowerStep {
    this.#step = new StepBuilder();
    const effects = this.#dispatch(input);
    const violation = effects.find(({ type }) => type === "violation");
    if (violation !== undefined) return { records: [], effects: [violation] };
    this.#assertInvariants();
    return { records: this.#step.records, effects };
  }

  #dispatch(input: FollowerInput): readonly FollowerEffect[] {
    switch (input.type) {
      case "start":
        return this.#start();
      case "commits":
        return this.#onCommits(input);
      case "batches":
        return this.#run(this.#executor.acceptDeferred(input.batches));
      case "changes-stored":
        return this.#run(this.#executor.run());
      case "no-range":
      case "tick":
        return [];
    }
  }

  #start(): readonly FollowerEffect[] {
    const effects: FollowerEffect[] = [];
    for (const batch of this.#replayed) {
      effects.push(...this.#run(this.#executor.accept(batch)));
    }
    effects.push(...this.#run(this.#executor.deferUpTo(this.#last.index)));
    const acceptedIndex = this.state.commit.index + this.backlog;
    assert(
      this.#executor.isOver || acceptedIndex === this.#last.index,
      "the log is replayed to its end",
    );
    // The host may have come this far before it knew that it stops following here.
    const isAtEnd = this.#until !== undefined && this.#last.index >= this.#until.commit.index;
    return isAtEnd ? [...effects, ...this.#compareEnd()] : effects;
  }

  #onCommits({
    source,
    range,
    note,
  }: Extract<FollowerInput, { type: "commits" }>): FollowerEffect[] {
    const before = this.#last.index;
    const executed = this.#onRange(range);
    const accepted = this.#last.index - before;
    if (!executed.ok)
      return [{ type: "commits-processed", source, accepted, fault: executed.error }];
    const compared = note === undefined ? ok([]) : this.#onCheckpoint(note);
    const effects = [...executed.value, ...(compared.ok ? compared.value : [])];
    const fault = compared.ok || this.#isFromPreviousEpoch(note) ? undefined : compared.error;
    if (fault?.code === "STATE_DIVERGED")
      return [{ type: "violation", detail: `${source}: ${fault.detail}` }];
    return [...effects, { type: "commits-processed", source, accepted, fault }];
  }

  /** Until a new committee has certified something, honest sources offer the last checkpoint of the one before. */
  #isFromPreviousEpoch(note: string | undefined): boolean {
    const previous = this.#network.parent?.network;
    if (note === undefined || previous === undefined) return false;
    return verifyNote(note, { ...previous, verifier: this.#verifier }).ok;
  }

  /** Compares the checkpoint at which this host stops following. It is verified: only a divergence can fail. */
  #compareEnd(): readonly FollowerEffect[] {
    const compared = this.#until === undefined ? ok([]) : this.#onCheckpoint(this.#until.note);
    if (compared.ok) return compared.value;
    return [{ type: "violation", detail: `at the last checkpoint: ${compared.error.detail}` }];
  }

  /** Accepts batches from an untrusted source. Faults blame the source: those of {@link Protocol.verifyRange}. */
  #onRange(range: BatchRange): Result<readonly FollowerEffect[]> {
    const end = this.#until?.commit;
    const verified = this.#network.consensus.verifyRange(range, this.#last, {
      verifier: consensusVerifier(this.#network, this.#verifier),
      ...(end === undefined ? {} : { until: end }),
    });
    if (!verified.ok) return verified;
    const effects: FollowerEffect[] = [];
    const { batches, certificate } = verified.value;
    for (const batch of batches) effects.push(...this.#execute(batch));
    if (this.#until !== undefined && batches.length > 0 && this.#last.index === end?.index) {
      return ok([...effects, ...this.#compareEnd()]);
    }
    if (certificate !== undefined) effects.push({ type: "certificate", certificate });
    return ok(effects);
  }

  #execute({ batch, records }: CertifiedBatch): readonly FollowerEffect[] {
    // What the old committee orders beyond its last batch is void.
    if (this.#executor.isOver) return [];
    assert(batch.index === this.#last.index + 1, "a verified range has no gaps");
    const completing = records.at(-1)?.batch;
    assert(completing?.index === batch.index, "the last record completes the batch");
    this.#last = { index: batch.index, digest: batch.digest };
    for (const record of records) this.#step.records.push({ type: "log", record });
    return this.#run(this.#executor.accept(batch));
  }

  /**
   * Handles a checkpoint note from an untrusted source. Error codes: those of {@link verifyNote}; STATE_DIVERGED if a quorum
   * cosigned a root other than this host's. Then this program has a bug, or more than f writers are Byzantine.
   */
  #onCheckpoint(note: string): Result<readonly FollowerEffect[]> {
    const { origin, epoch, cosigners, quorum } = this.#network;
    const verified = verifyNote(note, {
      origin,
      epoch,
      cosigners,
      quorum,
      verifier: this.#verifier,
    });
    if (!verified.ok) return verified;
    const { size } = verified.value.checkpoint;
    if (size === this.#certified?.due.size) return this.#renewLease(verified.value);
    // A committee that was declared lost may have gone on. Its checkpoints would displace the one at `until`.
    if (size > (this.#until?.size ?? size)) return ok([]);
    this.#addWaiting(verified.value);
    return this.#compare();
  }

  /** Keeps the nearest certified checkpoint until execution reaches it, and the newest one (pitfall 37f). */
  #addWaiting(certified: CertifiedCheckpoint): void {
    const { size } = certified.checkpoint;
    const { waiting } = this;
    const newest = waiting?.size ?? this.#certified?.due.size ?? 0;
    if (size > newest) this.#waiting = [...this.#waiting.slice(0, 1), certified];
    else if (size === waiting?.size && certified.leaseS > waiting.leaseS)
      this.#waiting = [...this.#waiting.slice(0, -1), certified];
  }

  /** Log sizes of the certified checkpoints that wait for comparison, the nearest first. */
  get awaited(): readonly number[] {
    return this.#waiting.map(({ checkpoint }) => checkpoint.size);
  }

  /** The newest checkpoint that waits for comparison. It need not be requested again. */
  get waiting(): { readonly size: number; readonly leaseS: number } | undefined {
    const newest = this.#waiting.at(-1);
    return newest && { size: newest.checkpoint.size, leaseS: newest.leaseS };
  }

  /** Extends the freshness lease, if a quorum cosigned the newest certified checkpoint again. */
  #renewLease({
    checkpoint,
    leaseS,
    note,
  }: CertifiedCheckpoint): Result<readonly FollowerEffect[]> {
    const certified = this.#certified;
    if (certified === undefined || leaseS <= certified.leaseS) return ok([]);
    const { due } = certified;
    assert(due.size === checkpoint.size, "a lease is renewed for the same size");
    if (!equalBytes(due.root, checkpoint.root)) return diverged(due.size);
    this.#certified = { due, leaseS };
    return ok([{ type: "certified", due, note }]);
  }

  /** Compares the waiting checkpoints that execution has reached, the nearest first. */
  #compare(): Result<readonly FollowerEffect[]> {
    const effects: FollowerEffect[] = [];
    for (let next = this.#waiting[0]; next !== undefined; next = this.#waiting[0]) {
      if (next.checkpoint.size > this.#executor.state.log.size) break;
      this.#waiting = this.#waiting.slice(1);
      const compared = this.#compareOne(next);
      if (!compared.ok) return compared;
      effects.push(...compared.value);
    }
    return ok(effects);
  }

  #compareOne({
    checkpoint,
    leaseS,
    note,
  }: CertifiedCheckpoint): Result<readonly FollowerEffect[]> {
    const { size, root } = checkpoint;
    const due = this.#due.get(size);
    if (due === undefined) {
      // A log that differs has other sizes too, so this host may have had no checkpoint here.
      const isInThisEpoch = size > (this.#network.parent?.at.size ?? 0);
      return isInThisEpoch && !this.#executor.hasComputed(checkpoint) ? diverged(size) : ok([]);
    }
    assert(size > (this.#certified?.due.size ?? 0), "certified checkpoints only grow");
    if (!equalBytes(due.root, root)) return diverged(size);
    this.#certified = { due, leaseS };
    for (const dueSize of this.#due.keys()) if (dueSize <= size) this.#due.delete(dueSize);
    const state = this.#executor.takeDueState(size);
    const writes = state === undefined ? [] : [certifiedWrites(state, note)];
    return ok([...writes, { type: "certified", due, note }]);
  }

  #run(executed: readonly ExecutorEffect[]): readonly FollowerEffect[] {
    const effects: FollowerEffect[] = [...executed];
    for (const effect of executed)
      if (effect.type === "mirror" && effect.event.type === "checkpoint-due")
        this.#due.set(effect.event.due.size, effect.event.due);
    // Only now are all due checkpoints known: a waiting one may be any of them.
    const compared = this.#compare();
    if (compared.ok) effects.push(...compared.value);
    else effects.push({ type: "violation", detail: compared.error.detail });
    this.#evictDue();
    return effects;
  }

  /** Evicts the oldest due checkpoints beyond {@link dueMax}. */
  #evictDue(): void {
    for (const size of this.#due.keys()) {
      if (this.#due.size <= dueMax) return;
      this.#due.delete(size);
    }
  }
}

function diverged(size: number): Result<never> {
  return fail(
    "STATE_DIVERGED",
    `the writers cosigned another root for size ${size} than this host computed`,
  );
}
