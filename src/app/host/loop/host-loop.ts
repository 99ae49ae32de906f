import { type Author, CodedError, type Step, StepBuilder } from "../../../core/base/index.ts";
import type { MirrorState } from "../../../core/mirror/index.ts";
import {
  canWait,
  type HostEffect,
  type HostInput,
  type HostRecord,
  type WriterEffect,
} from "../../../core/replica/index.ts";
import type { HostStore } from "../store/index.ts";
import { Inbox, type LoopInput } from "./inbox.ts";

/**
 * Records that no caller waits for are synced together with later ones: after `deferMs` milliseconds at the latest, or
 * once `deferredMax` records and effects have accumulated.
 */
const deferMs = 20;
const deferredMax = 1024;
/** Writers and followers both take this input. */
const tick: LoopInput = { type: "tick" };
/** Resolution of the wall clock, milliseconds. Times that differ by less count as equal. */
const clockStepMs = 1;

/** The clocks and timers that the loop needs. */
export interface LoopClock {
  /** The wall clock, which may jump. */
  readonly nowMs: () => number;
  /** A monotonic clock. */
  readonly elapsedMs: () => number;
  /** Starts a timer. Returns a function that cancels it. */
  readonly after: (ms: number, callback: () => void) => () => void;
  /** Resolves once all inputs that have already arrived have been pushed. */
  readonly arrived: () => Promise<void>;
}

/** The state machine that the loop drives. */
export interface LoopHost<Input extends LoopInput, Effect extends HostEffect> {
  readonly horizon: number;
  readonly state: MirrorState;
  step(input: Input, nowMs: number): Step<HostRecord, Effect>;
  stateWritten(): void;
}

/** Effects that the loop performs itself. */
type LoopEffect = "wake" | "violation";

/** Effects that the loop leaves to its `perform` callback. */
export type DelegatedEffect<Effect extends HostEffect = WriterEffect> = Exclude<
  Effect,
  { type: LoopEffect }
>;

function isDeferrable(effect: HostEffect): boolean {
  return effect.type === "accepted" ? effect.batch.payloads.length === 0 : canWait[effect.type];
}

/**
 * The main loop of every host. Each iteration steps the state machine with the queued inputs, makes all records durable
 * with one sync of the write-ahead log (group commit), then performs the other effects in order. A peer therefore never
 * learns anything that this host could forget in a power failure.
 */
export class HostLoop<
  Input extends LoopInput = HostInput,
  Effect extends HostEffect = WriterEffect,
> {
  readonly #host: LoopHost<Input, Effect>;
  readonly #store: HostStore;
  readonly #clock: LoopClock;
  readonly #perform: (effect: DelegatedEffect<Effect>) => void;
  readonly #onStep: (input: Input) => void;
  readonly #onSync: (seconds: number) => void;
  readonly #onFatal: (error: unknown) => Promise<void>;
  readonly #inbox = new Inbox<Input>();
  /**
   * Queued inputs whose callers wait for the sync. Bound: one per HTTP request that waits for a sync; removed after its
   * iteration, or when the loop stops.
   */
  readonly #awaited = new Map<Input, (isDurable: boolean) => void>();
  /** Bound: `deferredMax` (1024) records and effects, which are written after `deferMs` (20 ms) at the latest. */
  #deferred = new StepBuilder<HostRecord, Effect>();
  #cancelDeferred: (() => void) | undefined;
  #cancelWake: (() => void) | undefined;
  /** When the next wake-up is due, by the monotonic clock. */
  #wakeDueMs = Number.POSITIVE_INFINITY;
  #isRunning = false;
  #isStopped = false;
  #idle: Promise<void> = Promise.resolve();
  /** The running or last iteration. It stays rejected after a failure. */
  #iteration: Promise<void> = Promise.resolve();

  constructor(options: {
    readonly host: LoopHost<Input, Effect>;
    readonly store: HostStore;
    readonly clock: LoopClock;
    /** Performs an effect. An exception stops the host. */
    readonly perform: (effect: DelegatedEffect<Effect>) => void;
    /** Called after each input that the state machine processed. */
    readonly stepped?: (input: Input) => void;
    readonly synced?: (seconds: number) => void;
    /** Called after a storage error, a safety violation or a bug. The loop has stopped permanently. */
    readonly onFatal: (error: unknown) => Promise<void>;
  }) {
    this.#host = options.host;
    this.#store = options.store;
    this.#clock = options.clock;
    this.#perform = options.perform;
    this.#onStep = options.stepped ?? (() => undefined);
    this.#onSync = options.synced ?? (() => undefined);
    this.#onFatal = options.onFatal;
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  push(input: Input): void {
    if (this.#isStopped) return;
    this.#inbox.push(input);
    if (!this.#isRunning) this.#idle = this.#run();
  }

  /**
   * Pushes an input. Resolves to true once its records are synced and its effects performed, or to false if the loop
   * stops first.
   */
  pushAndWait(input: Input): Promise<boolean> {
    if (this.#isStopped) return Promise.resolve(false);
    return new Promise((resolve) => {
      this.#awaited.set(input, resolve);
      this.push(input);
    });
  }

  /**
   * Resolves once all that the state machine has signed so far is durable; rejects if it never will be. Whatever is read
   * from the machine, instead of arriving as an effect, must wait for this before it leaves the host.
   */
  whenDurable(): Promise<void> {
    return this.#iteration;
  }

  #settle(inputs: Iterable<Input>, isDurable: boolean): void {
    if (this.#awaited.size === 0) return;
    for (const input of inputs) {
      this.#awaited.get(input)?.(isDurable);
      this.#awaited.delete(input);
    }
  }

  /** Bytes of a peer's queued frames, with the overhead of each frame. */
  queuedBytes(peer: Author): number {
    return this.#inbox.queuedBytes(peer);
  }

  /** Removes and returns the inputs that were still queued when the loop stopped. */
  takeUnprocessed(): readonly Input[] {
    const inputs: Input[] = [];
    while (!this.#inbox.isEmpty) inputs.push(...this.#inbox.take());
    return inputs;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelWake?.();
    this.#cancelDeferred?.();
    await this.#idle;
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    try {
      while (!this.#inbox.isEmpty && !this.#isStopped) {
        // Inputs that arrive together are stepped together and share one sync.
        await this.#clock.arrived();
        this.#iteration = this.#runIteration();
        await this.#iteration;
      }
    } catch (error) {
      this.#isStopped = true;
      this.#settle(this.#awaited.keys(), false);
      await this.#onFatal(error);
    } finally {
      this.#settle(this.#awaited.keys(), false);
      this.#isRunning = false;
    }
  }

  async #runIteration(): Promise<void> {
    const pending = this.#deferred;
    const inputs: Input[] = [];
    for (const input of this.#inbox.take(this.#clock.elapsedMs)) {
      inputs.push(input);
      const { records, effects } = this.#host.step(input, this.#clock.nowMs());
      for (const record of records) pending.records.push(record);
      for (const effect of effects) pending.effects.push(effect);
      this.#onStep(input);
    }
    if (this.#canDefer(inputs, pending)) return this.#defer(pending);
    this.#deferred = new StepBuilder();
    this.#cancelDeferred?.();
    this.#cancelDeferred = undefined;
    await this.#persist(pending.records);
    // A host that was stopped during the sync performs no further effects.
    if (this.#isStopped) return;
    this.#writeState(pending);
    for (const effect of pending.effects) this.#performEffect(effect);
    this.#settle(inputs, true);
  }

  async #persist(records: readonly HostRecord[]): Promise<void> {
    if (records.length === 0) return;
    for (const record of records) this.#store.append(record);
    const startedMs = this.#clock.nowMs();
    await this.#store.sync();
    this.#onSync((this.#clock.nowMs() - startedMs) / 1000);
  }

  /** Writes the state of everything executed in one batch, after the sync of its records. */
  #writeState({ effects }: Step<HostRecord, Effect>): void {
    const writes = effects.flatMap((effect) => (effect.type === "state" ? [effect.writes] : []));
    if (writes.length === 0 && !this.#store.hasUnindexedBatches) return;
    this.#store.writeState(writes, this.#host.state, this.#host.horizon);
    this.#host.stateWritten();
  }

  #performEffect(effect: Effect): void {
    if (effect.type === "wake") return this.#wake(effect.atMs);
    if (effect.type === "violation")
      throw new CodedError("SAFETY_VIOLATION", `safety violation: ${effect.detail}`);
    this.#perform(effect as DelegatedEffect<Effect>);
  }

  /**
   * Whether an iteration can share the sync of a later one: it only logged messages from peers, and no caller waits for
   * its effects.
   */
  #canDefer(inputs: readonly Input[], { records, effects }: Step<HostRecord, Effect>): boolean {
    const isForced = inputs.some(
      (input) =>
        input.type === "tick" || input.type === "changes-stored" || this.#awaited.has(input),
    );
    return (
      !isForced &&
      records.length + effects.length < deferredMax &&
      records.every(({ type }) => type === "log") &&
      effects.every(isDeferrable)
    );
  }

  #defer({ records, effects }: Step<HostRecord, Effect>): void {
    const deferred = new StepBuilder<HostRecord, Effect>();
    deferred.records.push(...records);
    for (const effect of effects) {
      if (effect.type === "wake") this.#wake(effect.atMs);
      else deferred.effects.push(effect);
    }
    this.#deferred = deferred;
    if (deferred.records.length + deferred.effects.length > 0)
      this.#cancelDeferred ??= this.#clock.after(deferMs, () => this.push(tick as Input));
  }

  /**
   * Sets the timer for `atMs` unless an earlier wake-up is due. It compares remaining times, because the wall clock may
   * have jumped since the timer was set.
   */
  #wake(atMs: number): void {
    const delayMs = Math.max(0, atMs - this.#clock.nowMs());
    const dueMs = this.#clock.elapsedMs() + delayMs;
    if (dueMs >= this.#wakeDueMs - clockStepMs) return;
    this.#cancelWake?.();
    this.#wakeDueMs = dueMs;
    this.#cancelWake = this.#clock.after(delayMs, () => {
      this.#wakeDueMs = Number.POSITIVE_INFINITY;
      this.push(tick as Input);
    });
  }
}
