import { type Author, type Fault, MonotonicClock, StepBuilder } from "../base/index.ts";
import type {
  ConsensusEffect,
  ConsensusRecord,
  ConsensusStep,
  LogRecord,
} from "../consensus/index.ts";
import { encodeMessage, type PbftMessage } from "./messages.ts";

/** The time, the records and the effects of the step in progress. */
export class Outbox {
  readonly #clock = new MonotonicClock();
  #step = new StepBuilder<ConsensusRecord, ConsensusEffect>();
  #wakeAtMs = Number.POSITIVE_INFINITY;

  /** The time by a clock that never goes back, milliseconds. */
  get nowMs(): number {
    return this.#clock.latestMs;
  }

  /** The time by the host's clock, POSIX milliseconds. */
  get wallMs(): number {
    return this.#clock.toCaller(this.nowMs);
  }

  /** Returns the step that `work` produces. */
  collect(wallMs: number, work: () => void): ConsensusStep {
    this.#clock.read(wallMs);
    this.#step = new StepBuilder();
    this.#wakeAtMs = Number.POSITIVE_INFINITY;
    work();
    if (Number.isFinite(this.#wakeAtMs))
      this.emit({ type: "wake", atMs: Math.ceil(this.#clock.toCaller(this.#wakeAtMs)) });
    return this.#step;
  }

  wakeAt(atMs: number): void {
    this.#wakeAtMs = Math.min(this.#wakeAtMs, atMs);
  }

  /** Whether a time has come. If not, the host is woken then. */
  isDue(atMs: number): boolean {
    if (atMs > this.nowMs) this.wakeAt(atMs);
    return atMs <= this.nowMs;
  }

  log(record: LogRecord): void {
    this.#step.records.push({ type: "log", record });
  }

  guard(place: number): void {
    this.#step.records.push({ type: "guard", place });
  }

  emit(effect: ConsensusEffect): void {
    this.#step.effects.push(effect);
  }

  send(peer: Author, message: PbftMessage): void {
    this.emit({ type: "send", peer, frame: encodeMessage(message) });
  }

  broadcast(message: PbftMessage, except: readonly Author[] = []): void {
    this.emit({
      type: "broadcast",
      frame: encodeMessage(message),
      ...(except.length > 0 && { except }),
    });
  }

  fault(peer: Author, { code, detail }: Fault): void {
    this.emit({ type: "fault", peer, code, detail });
  }
}
