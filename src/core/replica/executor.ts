import {
  assert,
  BoundedMap,
  equalBytes,
  limits,
  Overlay,
  type Steps,
  utf8,
} from "../base/index.ts";
import { type AcceptedBatch, messageCount, messagesOf, segmentBytes } from "../consensus/index.ts";
import {
  type DueRecord,
  decodeDue,
  type Executed,
  type Executing,
  encodeState,
  executing,
  type MirrorConfig,
  type MirrorState,
  type MirrorView,
  type MissingChanges,
  messageKinds,
  type OrderedBatch,
  type OrderedMessage,
  stateKeys,
} from "../mirror/index.ts";
import type { HostEffect } from "./effects.ts";

/** Work in one time slice, in the units of {@link Steps}: about ten milliseconds. */
const defaultSliceWork = 1024;

/**
 * Most batches, and bytes, that wait in memory for a change list. Further ones stay in the write-ahead log and are read
 * back.
 */
const queueMax = {
  batches: 256,
  get bytes(): number {
    return limits.commitBytesMax;
  },
};

/** What the executor requires its host to do, in this order. */
export type ExecutorEffect = Extract<
  HostEffect,
  {
    type:
      | "accepted"
      | "batches-needed"
      | "state"
      | "executed"
      | "mirror"
      | "changes-needed"
      | "execution-paused";
  }
>;

/**
 * Stores the state at a certified checkpoint, from which a split may start, together with the note that proves it.
 * After a crash a host must have both or neither: with the state alone it could not take part in a split.
 */
export function certifiedWrites(state: MirrorState, note: string): ExecutorEffect {
  const writes = new Map([
    [stateKeys.certifiedState, encodeState(state)],
    [stateKeys.checkpoint(state.log.size), utf8(note)],
  ]);
  return { type: "state", writes };
}

/**
 * Executes accepted batches in order. It stops at a batch whose change list is missing, while ordering continues.
 * Batches that do not fit its queue are deferred: they stay in the write-ahead log and are read back later.
 */
export class Executor {
  readonly #config: MirrorConfig;
  readonly #view: MirrorView;
  /**
   * Writes that the store does not have yet. Later batches of the same step read them here. Bound: the writes of one
   * iteration of the host's loop, each batch within its commit budget; cleared once the store has them.
   */
  readonly #unwritten = new Overlay<Uint8Array | undefined>();
  /** Log size → state, for checkpoints that are due and not certified yet. A certified size removes those below. */
  readonly #dueStates = new BoundedMap<number, MirrorState>(
    limits.cosignaturesPendingMax,
    "oldest",
  );
  /** Bound: `queueMax`, 256 batches or 32 MiB plus one batch; the others are deferred. */
  #queue: { readonly batch: AcceptedBatch; readonly bytes: number }[] = [];
  #queuedBytes = 0;
  /** Index of the newest deferred batch; 0 while there is none. */
  #deferredTo = 0;
  /**
   * This host's tickets in deferred batches, which the write-ahead log does not keep: batch → payload → tickets. Bound:
   * this host's payloads in deferred batches, limited like its pending submissions; reading a batch back removes them.
   */
  readonly #tickets = new Map<number, ReadonlyMap<number, readonly number[]>>();
  /** Whether a `batches-needed` effect is outstanding. */
  #isReadingBack = false;
  #isBusy = false;
  #state: MirrorState;
  readonly #sliceWork: number;
  /** Execution of the first queued batch, in progress. None of its effects are visible until it completes. */
  #inProgress: Executing<Executed> | undefined;

  constructor(
    state: MirrorState,
    config: MirrorConfig,
    view: MirrorView,
    sliceWork: number = defaultSliceWork,
  ) {
    assert(sliceWork > 0, "a time slice is not empty");
    this.#sliceWork = sliceWork;
    this.#state = state;
    this.#config = config;
    this.#view = {
      changes: view.changes,
      knownSkips: view.knownSkips,
      get: (key) => {
        const unwritten = this.#unwritten.layerWith(key);
        return unwritten === undefined ? view.get(key) : unwritten.get(key);
      },
    };
  }

  /** Checks the invariants between two calls. */
  #assertInvariants(): void {
    const { length } = this.#queue;
    const last = this.#lastQueued;
    assert(length <= queueMax.batches, "the queue is bounded");
    assert(last === this.#state.commit.index + length, "the queue continues the state");
    assert(length > 0 || this.#queuedBytes === 0, "an empty queue has no bytes");
    assert(length > 0 || this.#inProgress === undefined, "only a queued batch is in progress");
    assert(length === 0 || !this.isOver, "no batch waits once the epoch has ended");
    assert(this.#deferredTo === 0 || this.#deferredTo > last, "deferred batches follow the queue");
    const deferred = Math.max(0, this.#deferredTo - last);
    assert(this.#tickets.size <= deferred, "only deferred batches keep tickets");
    assert(
      !this.#isReadingBack || deferred > 0 || this.isOver,
      "only deferred batches are requested",
    );
  }

  /** Tells the executor that the store has all writes handed out so far. */
  written(): void {
    this.#unwritten.clear();
  }

  get state(): MirrorState {
    return this.#state;
  }

  /** Whether execution made a checkpoint of this size and root due. All hosts with the same log choose the same sizes. */
  hasComputed({ size, root }: Pick<DueRecord, "size" | "root">): boolean {
    const stored = this.#view.get(stateKeys.due(size));
    const due = stored && decodeDue(stored);
    return due?.ok === true && equalBytes(due.value.root, root);
  }

  /** Returns the state at a due checkpoint, if it is known. Forgets it and those at smaller ones. */
  takeDueState(size: number): MirrorState | undefined {
    const state = this.#dueStates.get(size);
    for (const due of this.#dueStates.keys()) if (due <= size) this.#dueStates.delete(due);
    return state;
  }

  /**
   * Restores the state at the last due checkpoint after a restart. If an empty batch or the first leaf of a new group
   * followed the checkpoint, the recovered state differs from it, and no split may start from that state.
   */
  rememberDue({ size, commit }: DueRecord): void {
    const isAtCheckpoint = this.#state.commit.index === commit && this.#state.log.size === size;
    if (isAtCheckpoint) this.#dueStates.set(size, this.#state);
  }

  /** Number of accepted batches that are not executed yet, in memory and in the log. */
  get backlog(): number {
    return Math.max(this.#lastQueued, this.#deferredTo) - this.#state.commit.index;
  }

  /** Whether execution needs nothing but more time slices. */
  get isBusy(): boolean {
    return this.#isBusy;
  }

  /** Bytes of the batches that wait in memory. */
  get backlogBytes(): number {
    return this.#queuedBytes;
  }

  get #lastQueued(): number {
    return this.#queue.at(-1)?.batch.index ?? this.#state.commit.index;
  }

  get #isFull(): boolean {
    return this.#queue.length >= queueMax.batches || this.#queuedBytes >= queueMax.bytes;
  }

  /** Whether the epoch has ended. What the old committee orders beyond its last batch is void. */
  get isOver(): boolean {
    return this.#state.membership.next !== undefined;
  }

  /** Accepts the next batch of the total order. */
  accept(batch: AcceptedBatch): readonly ExecutorEffect[] {
    this.#assertInvariants();
    if (this.isOver) return [];
    // After a restart, consensus may repeat batches that the state has executed.
    if (batch.index <= Math.max(this.#lastQueued, this.#deferredTo)) return [];
    if (this.#isFull || this.#deferredTo > 0) return this.#defer(batch);
    return this.#enqueue(batch);
  }

  /**
   * Accepts batches read back from the write-ahead log. Ignores those that are not next in order or do not fit the
   * queue.
   */
  acceptDeferred(batches: readonly AcceptedBatch[]): readonly ExecutorEffect[] {
    this.#assertInvariants();
    this.#isReadingBack = false;
    const effects: ExecutorEffect[] = [];
    for (const batch of batches) {
      if (batch.index !== this.#lastQueued + 1 || this.#isFull || this.isOver) continue;
      const tickets = this.#tickets.get(batch.index);
      this.#tickets.delete(batch.index);
      const payloads = batch.payloads.map((payload, i) => {
        const own = tickets?.get(i);
        return own === undefined ? payload : { ...payload, tickets: own };
      });
      effects.push(...this.#enqueue({ ...batch, payloads }));
    }
    if (this.#lastQueued >= this.#deferredTo) this.#deferredTo = 0;
    // If none could be read, the next input requests them again.
    return effects.length === 0 ? [] : [...effects, ...this.#requestDeferred()];
  }

  /** Accepts all batches up to this index, which only the write-ahead log has. */
  deferUpTo(index: number): readonly ExecutorEffect[] {
    if (this.isOver || index <= Math.max(this.#lastQueued, this.#deferredTo)) return [];
    this.#deferredTo = index;
    return this.#requestDeferred();
  }

  /** Leaves a batch in the write-ahead log, and remembers this host's tickets in it. */
  #defer({ index, payloads }: AcceptedBatch): readonly ExecutorEffect[] {
    const last = Math.max(this.#lastQueued, this.#deferredTo);
    assert(index === last + 1, "batches are accepted in order");
    this.#deferredTo = index;
    const own = payloads.flatMap(({ tickets }, i) =>
      tickets.some((ticket) => ticket !== 0) ? [[i, tickets] as const] : [],
    );
    if (own.length > 0) this.#tickets.set(index, new Map(own));
    return this.#requestDeferred();
  }

  /** Requests deferred batches once the queue is half empty. */
  #requestDeferred(): readonly ExecutorEffect[] {
    if (this.#deferredTo === 0 || this.#isReadingBack || this.#queue.length > queueMax.batches / 2)
      return [];
    if (this.#queuedBytes > queueMax.bytes / 2) return [];
    this.#isReadingBack = true;
    const after = this.#lastQueued;
    const until = Math.min(this.#deferredTo, after + queueMax.batches / 2);
    assert(until > after, "deferred batches follow the queue");
    return [{ type: "batches-needed", after, until }];
  }

  #enqueue(batch: AcceptedBatch): readonly ExecutorEffect[] {
    assert(batch.index === this.#lastQueued + 1, "batches are executed in order");
    const isWaiting = this.#queue.length > 0;
    const bytes = batchBytes(batch);
    this.#queue.push({ batch, bytes });
    this.#queuedBytes += bytes;
    // The change list that the first batch waits for was requested already.
    return [{ type: "accepted", batch }, ...(isWaiting ? [] : this.#run())];
  }

  #keepDue(size: number): void {
    assert(this.#state.log.size === size, "a checkpoint covers the whole log");
    this.#dueStates.set(size, this.#state);
  }

  /** Executes queued batches until one needs a change list or the time slice is used up. */
  run(): readonly ExecutorEffect[] {
    this.#assertInvariants();
    return [...this.#run(), ...this.#requestDeferred()];
  }

  /** Executes a batch until it is `done`, lacks a change list, or used up `left` units of work. */
  #advance(
    batch: AcceptedBatch,
    left: number,
  ): { readonly done?: Executed; readonly missing?: MissingChanges; readonly left: number } {
    assert(left > 0, "the time slice is not used up");
    const context = { view: this.#view, config: this.#config };
    this.#inProgress ??= executing(this.#state, orderedBatch(batch), context);
    for (let work = left; ;) {
      const step = this.#inProgress.next();
      if (step.done === true) {
        this.#inProgress = undefined;
        return { done: step.value, left: work };
      }
      if (typeof step.value !== "number") return { missing: step.value, left: work };
      work -= step.value;
      if (work <= 0) return { left: 0 };
    }
  }

  #run(): readonly ExecutorEffect[] {
    const effects: ExecutorEffect[] = [];
    let work = this.#sliceWork;
    this.#isBusy = false;
    for (let first = this.#queue[0]; first !== undefined; first = this.#queue[0]) {
      const { done, missing, left } = this.#advance(first.batch, work);
      work = left;
      if (missing !== undefined) return [...effects, { type: "changes-needed", ...missing }];
      this.#isBusy = done === undefined;
      if (done === undefined) return [...effects, { type: "execution-paused" }];
      this.#queue.shift();
      this.#queuedBytes -= first.bytes;
      assert(this.#queuedBytes >= 0, "the queue never has negative bytes");
      this.#applyExecuted(first.batch, done, effects);
      if (this.isOver) this.#dropQueued();
    }
    return effects;
  }

  /** Drops everything that waits, since the epoch has ended. */
  #dropQueued(): void {
    assert(this.#inProgress === undefined, "an epoch ends between two batches");
    this.#queue = [];
    this.#queuedBytes = 0;
    this.#deferredTo = 0;
    this.#tickets.clear();
  }

  #applyExecuted(
    { index }: AcceptedBatch,
    { state, writes, events, appends }: Executed,
    effects: ExecutorEffect[],
  ): void {
    effects.push({
      type: "executed",
      commit: index,
      firstMessage: this.#state.messages,
      appends,
    });
    assert(state.commit.index === index, "the state is that of the batch");
    assert(state.log.size >= this.#state.log.size, "the log only grows");
    assert(state.height >= this.#state.height, "heights only grow");
    assert(state.messages >= this.#state.messages, "messages are counted up");
    this.#state = state;
    this.#unwritten.add(writes);
    if (writes.size > 0) effects.push({ type: "state", writes });
    for (const event of events) {
      if (event.type === "checkpoint-due") this.#keepDue(event.due.size);
      effects.push({ type: "mirror", event });
    }
  }
}

function batchBytes({ payloads }: AcceptedBatch): number {
  let bytes = 0;
  for (const { segments } of payloads)
    for (const segment of segments) bytes += segmentBytes(segment);
  return bytes;
}

/** The batch as the mirror sees it: application messages are only counted. */
function orderedBatch(batch: AcceptedBatch): OrderedBatch {
  const messages: OrderedMessage[] = [];
  let applications = 0;
  for (const { author, segments } of batch.payloads) {
    for (const segment of segments) {
      if (segment.kind === messageKinds.application) applications += messageCount(segment);
      else
        for (const bytes of messagesOf(segment))
          messages.push({ author, kind: segment.kind, bytes });
    }
  }
  return { index: batch.index, digest: batch.digest, tsMs: batch.tsMs, applications, messages };
}
