import type { Author } from "../../src/core/base/index.ts";
import {
  type BatchRange,
  type Consensus,
  type ConsensusEffect,
  type ConsensusInput,
  type ConsensusStep,
  type LogRecord,
  type Protocol,
  type RecordName,
  recordKey,
} from "../../src/core/consensus/index.ts";
import { nonceOf, type Signatures } from "../kernel/crypto.ts";
import type { Scheduler } from "../kernel/scheduler.ts";

/** What a bare writer runs in. */
export interface Surroundings {
  readonly protocol: Protocol;
  readonly scheduler: Scheduler;
  readonly signatures: Signatures;
  readonly perform: (writer: BareWriter, effect: ConsensusEffect) => void;
}

/** An instance of a consensus algorithm without a host. Its log is a list, and it executes nothing. */
export class BareWriter {
  readonly id: string;
  readonly author: Author;
  readonly #around: Surroundings;
  #records: LogRecord[] = [];
  readonly #named = new Map<string, Uint8Array>();
  #guard = 0;
  #isGuardIntact = true;
  #wakeAtMs = Number.POSITIVE_INFINITY;
  consensus: Consensus | undefined;
  starts = 0;

  constructor(id: string, author: Author, around: Surroundings) {
    this.id = id;
    this.author = author;
    this.#around = around;
  }

  /** Starts a new process from the log. */
  start(): void {
    const { protocol, signatures } = this.#around;
    const { author } = this;
    const records = this.#records.map(({ type, bytes }) => {
      const record = protocol.readRecord(type, bytes);
      if (!record.ok) throw new Error(`${this.id} cannot read its log: ${record.error.detail}`);
      return record.value;
    });
    if (!protocol.isVouchedFor(records, { guard: this.#guard, self: author }))
      throw new Error(`the guard of ${this.id} is ahead of its log`);
    this.consensus = protocol.participant({
      author,
      sign: signatures.signer(`w${author} block`).sign,
      verifier: signatures.verifier,
      pacing: { leaderTimeoutMs: 250, minRoundMs: 0 },
      records,
      guard: this.#guard,
      maySign: this.#isGuardIntact,
      hasLeft: false,
      seed: 0,
      nonce: nonceOf(`${this.id} ${++this.starts}`),
    });
    this.step({ type: "start" });
  }

  /** Loses the disk. The next process knows that. */
  wipe(): void {
    [this.#records, this.#guard, this.#isGuardIntact] = [[], 0, false];
    this.#named.clear();
  }

  step(input: ConsensusInput): void {
    this.#perform(this.consensus?.step(input, this.#around.scheduler.nowMs));
  }

  /** Takes the batches that an honest peer has and this writer lacks. */
  fetchFrom(source: BareWriter): void {
    const range = source.#rangeAfter(this.consensus?.progress.lastCommit ?? 0);
    const step = this.consensus?.stepRange?.(range, this.#around.scheduler.nowMs);
    if (step?.ok === false) throw new Error(`${this.id} refuses a range: ${step.error.detail}`);
    this.#perform(step?.value);
  }

  #rangeAfter(after: number): BatchRange {
    const batches = this.#records.flatMap(({ bytes, batch }) =>
      batch !== undefined && batch.index > after
        ? { record: bytes, parts: this.read(batch.parts) }
        : [],
    );
    const range = this.#around.protocol.rangeOf(batches, undefined);
    if (!range.ok) throw new Error(`${this.id} cannot serve its log: ${range.error.detail}`);
    return range.value;
  }

  read(names: readonly RecordName[]): readonly Uint8Array[] {
    return names.flatMap(
      (name) => this.#named.get(recordKey(name)) ?? this.consensus?.recent(name) ?? [],
    );
  }

  #perform(step: ConsensusStep | undefined): void {
    if (step === undefined || this.consensus === undefined) return;
    const steps = [step, this.consensus.look(this.#around.scheduler.nowMs)];
    for (const record of steps.flatMap(({ records }) => records))
      if (record.type === "log") this.#append(record.record);
      else [this.#guard, this.#isGuardIntact] = [record.place, true];
    for (const effect of steps.flatMap(({ effects }) => effects))
      if (effect.type === "wake") this.#wakeAt(effect.atMs);
      else this.#around.perform(this, effect);
  }

  #append(record: LogRecord): void {
    this.#records.push(record);
    if (record.name !== undefined) this.#named.set(recordKey(record.name), record.bytes);
  }

  #wakeAt(atMs: number): void {
    const { scheduler } = this.#around;
    if (atMs < scheduler.nowMs) throw new Error(`${this.id} wants to be woken in the past`);
    if (atMs >= this.#wakeAtMs) return;
    this.#wakeAtMs = atMs;
    scheduler.after(Math.max(1, atMs - scheduler.nowMs), () => {
      if (this.#wakeAtMs !== atMs) return;
      this.#wakeAtMs = Number.POSITIVE_INFINITY;
      this.step({ type: "tick" });
    });
  }
}
