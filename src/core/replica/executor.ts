import { assert, equalBytes, limits, Overlay, type Steps, utf8 } from "../base/index.ts";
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
const defaultWorkAtOnce = 1024;

/** Batches, and their bytes, that wait in memory for a change list. Further ones stay in the log and are read back. */
const waitingMax = { batches: 256, bytes: 32 * 1024 * 1024 };

/** What the executor asks of its host, in this order. */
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
 * Stores the state at a certified checkpoint, from which a split may start, together with the note that proves it. After
 * a crash a host must have both or neither: with the state alone it could take part in no split.
 */
export function certifiedWrites(state: MirrorState, note: string): ExecutorEffect {
  const writes = new Map([
    [stateKeys.certifiedState, encodeState(state)],
    [stateKeys.checkpoint(state.log.size), utf8(note)],
  ]);
  return { type: "state", writes };
}

/**
 * Executes accepted batches in order. It stops at a batch whose change list is missing, while ordering goes on: batches
 * that find no room in memory stay in the log and are read back later.
 */
export class Executor {
  readonly #config: MirrorConfig;
  readonly #view: MirrorView;
  /**
   * Writes that the store does not have yet. Later batches of the same step read them here. Bound: the writes of one
   * turn, each batch within `PublishingRoom`; cleared once the store has them.
   */
  readonly #unwritten = new Overlay<Uint8Array | undefined>();
  /**
   * Log size → state, for checkpoints that are due and not certified yet. Bound: `cosignaturesPendingMax` states; the
   * oldest is dropped, and a certified size removes those below.
   */
  readonly #dueStates = new Map<number, MirrorState>();
  /** Bound: 256 batches or 32 MiB (`waitingMax`), and one more; the others stay in the log. */
  #queue: { readonly batch: OrderedBatch; readonly bytes: number }[] = [];
  #queuedBytes = 0;
  /** Index of the newest batch that was left in the log; 0 while none is there. */
  #deferredTo = 0;
  /**
   * This host's tickets in those batches, which the log does not keep: batch → payload → tickets. Bound: own payloads
   * in batches that stay in the log, bounded by what may wait to be proposed; reading back removes them.
   */
  readonly #tickets = new Map<number, ReadonlyMap<number, readonly number[]>>();
  /** Whether a `batches-needed` is not answered yet. */
  #isAsking = false;
  #state: MirrorState;
  readonly #workAtOnce: number;
  /** Execution of the first queued batch, in progress. None of its effects are visible until it completes. */
  #begun: Executing<Executed> | undefined;

  // biome-ignore lint/complexity/useMaxParams: the time slice is there for tests
  constructor(
    state: MirrorState,
    config: MirrorConfig,
    view: MirrorView,
    workAtOnce: number = defaultWorkAtOnce,
  ) {
    assert(workAtOnce > 0, "a time slice has room for work");
    this.#workAtOnce = workAtOnce;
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

  /** What holds between two calls. */
  #assertInvariants(): void {
    const { length } = this.#queue;
    const last = this.#lastQueued;
    assert(length <= waitingMax.batches, "the queue is bounded");
    assert(last === this.#state.commit.index + length, "the queue continues the state");
    assert(length > 0 || this.#queuedBytes === 0, "an empty queue has no bytes");
    assert(length > 0 || this.#begun === undefined, "only a queued batch is in progress");
    assert(length === 0 || !this.isOver, "no batch waits once the epoch has ended");
    assert(this.#deferredTo === 0 || this.#deferredTo > last, "deferred batches follow the queue");
    const deferred = Math.max(0, this.#deferredTo - last);
    assert(this.#tickets.size <= deferred, "only deferred batches keep tickets");
    assert(!this.#isAsking || deferred > 0 || this.isOver, "only deferred batches are asked for");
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
   * Restores the state at the last due checkpoint after a restart. If something followed the checkpoint, an empty batch
   * or the first leaf of a new group, the recovered state is another one. No split may start from it.
   */
  rememberDue({ size, commit }: DueRecord): void {
    const isThere = this.#state.commit.index === commit && this.#state.log.size === size;
    if (isThere) this.#dueStates.set(size, this.#state);
  }

  /** Number of accepted batches that are not executed yet, in memory and in the log. */
  get backlog(): number {
    return Math.max(this.#lastQueued, this.#deferredTo) - this.#state.commit.index;
  }

  /** Bytes of the batches that wait in memory. */
  get backlogBytes(): number {
    return this.#queuedBytes;
  }

  get #lastQueued(): number {
    return this.#queue.at(-1)?.batch.index ?? this.#state.commit.index;
  }

  get #isFull(): boolean {
    return this.#queue.length >= waitingMax.batches || this.#queuedBytes >= waitingMax.bytes;
  }

  /** Whether the epoch has ended. What the old committee orders beyond its last batch is void. */
  get isOver(): boolean {
    return this.#state.membership.next !== undefined;
  }

  /** Takes the next batch of the total order. */
  accept(batch: AcceptedBatch): readonly ExecutorEffect[] {
    this.#assertInvariants();
    if (this.isOver) return [];
    // After a restart, consensus may repeat batches that the state has executed.
    if (batch.index <= Math.max(this.#lastQueued, this.#deferredTo)) return [];
    if (this.#isFull || this.#deferredTo > 0) return this.#defer(batch);
    return this.#take(batch);
  }

  /** Takes batches read back from the log. Ignores batches that are not next in order, or find no room. */
  acceptAgain(batches: readonly AcceptedBatch[]): readonly ExecutorEffect[] {
    this.#assertInvariants();
    this.#isAsking = false;
    const effects: ExecutorEffect[] = [];
    for (const batch of batches) {
      if (batch.index !== this.#lastQueued + 1 || this.#isFull || this.isOver) continue;
      const tickets = this.#tickets.get(batch.index);
      this.#tickets.delete(batch.index);
      const payloads = batch.payloads.map((payload, i) => ({
        ...payload,
        tickets: tickets?.get(i) ?? payload.tickets,
      }));
      effects.push(...this.#take({ ...batch, payloads }));
    }
    if (this.#lastQueued >= this.#deferredTo) this.#deferredTo = 0;
    // If none could be read, the next input asks again.
    return effects.length === 0 ? [] : [...effects, ...this.#ask()];
  }

  /** Leaves a batch in the log, and remembers this host's tickets in it. */
  #defer({ index, payloads }: AcceptedBatch): readonly ExecutorEffect[] {
    const last = Math.max(this.#lastQueued, this.#deferredTo);
    assert(index === last + 1, "batches are accepted in order");
    this.#deferredTo = index;
    const own = payloads.flatMap(({ tickets }, i) =>
      tickets.some((ticket) => ticket !== 0) ? [[i, tickets] as const] : [],
    );
    if (own.length > 0) this.#tickets.set(index, new Map(own));
    return this.#ask();
  }

  /** Asks for deferred batches once half of the room is free. */
  #ask(): readonly ExecutorEffect[] {
    if (this.#deferredTo === 0 || this.#isAsking || this.#queue.length > waitingMax.batches / 2)
      return [];
    if (this.#queuedBytes > waitingMax.bytes / 2) return [];
    this.#isAsking = true;
    const after = this.#lastQueued;
    const until = Math.min(this.#deferredTo, after + waitingMax.batches / 2);
    assert(until > after, "deferred batches follow the queue");
    return [{ type: "batches-needed", after, until }];
  }

  #take(batch: AcceptedBatch): readonly ExecutorEffect[] {
    assert(batch.index === this.#lastQueued + 1, "batches are executed in order");
    const isWaiting = this.#queue.length > 0;
    const bytes = bytesOf(batch);
    this.#queue.push({ batch: orderedBatch(batch), bytes });
    this.#queuedBytes += bytes;
    // What the first batch waits for was requested already.
    return [{ type: "accepted", batch }, ...(isWaiting ? [] : this.#run())];
  }

  #keepDue(size: number): void {
    assert(this.#state.log.size === size, "a checkpoint covers the whole log");
    this.#dueStates.set(size, this.#state);
    const [oldest] = this.#dueStates.keys();
    if (this.#dueStates.size > limits.cosignaturesPendingMax && oldest !== undefined)
      this.#dueStates.delete(oldest);
    assert(this.#dueStates.size <= limits.cosignaturesPendingMax, "due states are bounded");
  }

  /** Executes queued batches until one needs a change list or the time slice is used up. */
  run(): readonly ExecutorEffect[] {
    this.#assertInvariants();
    return [...this.#run(), ...this.#ask()];
  }

  /** Executes a batch until it is `done`, lacks a change list, or used up `left` units of work. */
  #advance(
    batch: OrderedBatch,
    left: number,
  ): { readonly done?: Executed; readonly missing?: MissingChanges; readonly left: number } {
    assert(left > 0, "the time slice is not used up");
    const use = { view: this.#view, config: this.#config };
    this.#begun ??= executing(this.#state, batch, use);
    for (let work = left; ; ) {
      const step = this.#begun.next();
      if (step.done === true) {
        this.#begun = undefined;
        return { done: step.value, left: work };
      }
      if (typeof step.value !== "number") return { missing: step.value, left: work };
      work -= step.value;
      if (work <= 0) return { left: 0 };
    }
  }

  #run(): readonly ExecutorEffect[] {
    const effects: ExecutorEffect[] = [];
    let work = this.#workAtOnce;
    for (let first = this.#queue[0]; first !== undefined; first = this.#queue[0]) {
      const { done, missing, left } = this.#advance(first.batch, work);
      work = left;
      if (missing !== undefined) return [...effects, { type: "changes-needed", ...missing }];
      if (done === undefined) return [...effects, { type: "execution-paused" }];
      this.#queue.shift();
      this.#queuedBytes -= first.bytes;
      assert(this.#queuedBytes >= 0, "the queue never has negative bytes");
      this.#executed(first.batch, done, effects);
      if (this.isOver) this.#forgetRest();
    }
    return effects;
  }

  /** Drops everything that waits, since the epoch has ended. */
  #forgetRest(): void {
    assert(this.#begun === undefined, "an epoch ends between two batches");
    this.#queue = [];
    this.#queuedBytes = 0;
    this.#deferredTo = 0;
    this.#tickets.clear();
  }

  #executed(
    { index }: OrderedBatch,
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

function bytesOf({ payloads }: AcceptedBatch): number {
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
