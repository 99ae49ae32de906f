import { setMaxListeners } from "node:events";
import { CodedError } from "../../../core/base/index.ts";

/** Decides whom a question goes to, and whether enough hosts have answered. */
export interface Choice<Host> {
  readonly isDone: boolean;
  /** Hosts to ask now, each only once. */
  next(): readonly Host[];
  onAnswer(host: Host): void;
  /** The host is silent, or its answer is of no use. */
  onSilence(host: Host): void;
}

/** Asks `atOnce` hosts at first, and the next one in the place of each that is silent, until `enough` have answered. */
export class InOrder<Host> implements Choice<Host> {
  readonly #hosts: readonly Host[];
  readonly #enough: number;
  /** Bound: one question: one per host that is asked. */
  readonly #silent = new Set<Host>();
  #asked = 0;
  #due: number;
  #answered = 0;

  constructor(
    hosts: readonly Host[],
    { atOnce = 1, enough = 1 }: { readonly atOnce?: number; readonly enough?: number } = {},
  ) {
    this.#hosts = [...new Set(hosts)];
    this.#enough = enough;
    this.#due = atOnce;
  }

  get isDone(): boolean {
    return this.#answered >= this.#enough;
  }

  next(): readonly Host[] {
    const now = this.#hosts.slice(this.#asked, this.#asked + this.#due);
    this.#asked += now.length;
    this.#due = 0;
    return now;
  }

  onAnswer(): void {
    this.#answered++;
  }

  onSilence(host: Host): void {
    if (!this.#silent.has(host)) this.#due++;
    this.#silent.add(host);
  }
}

/** A question to several hosts that nobody trusts. */
export interface Asking<Host, T> {
  readonly choice: Choice<Host>;
  /**
   * Asks a host. Rejects if the answer is of no use. Calls `inTrouble` if it keeps trying and another host should be asked
   * as well. `signal` aborts once the answer is not needed any more.
   */
  ask(
    host: Host,
    how: { readonly signal: AbortSignal; readonly inTrouble: (why: unknown) => void },
  ): Promise<T>;
  /** Time after which others are asked in the place of silent hosts, milliseconds. They may still answer. */
  readonly hedgeMs?: number | undefined;
  /** Time after which the question ends if too few have answered, milliseconds. */
  readonly timeoutMs?: number;
  /** How long it still waits for others after an answer, once there are enough, milliseconds. */
  readonly graceMs?: (answers: ReadonlyMap<Host, T>) => number;
  /** How long the question still goes to the others after its end, because they should get it too, milliseconds. */
  readonly lingerMs?: number;
  /** Whether an error ends the whole question. It then rejects with that error. */
  readonly isFinal?: (error: unknown) => boolean;
  /** Called for a host that keeps the others waiting. */
  readonly onLate?: (host: Host) => void;
  /** Runs something after `ms` milliseconds. Returns the function that cancels it. */
  readonly later?: (ms: number, run: () => void) => () => void;
  /** Cancels the whole question, which then rejects with STOPPED. */
  readonly signal?: AbortSignal | undefined;
}

/** What became of a question. */
export interface Asked<Host, T> {
  readonly isEnough: boolean;
  readonly answers: ReadonlyMap<Host, T>;
  /** Why the answers of others are of no use. */
  readonly errors: ReadonlyMap<Host, unknown>;
  /** Hosts that had not answered at the end. */
  readonly silent: readonly Host[];
}

/** The usual reason of an abort, made once: a stack trace costs as much as all the rest of a short question. */
const notNeeded = new DOMException("This operation was aborted", "AbortError");

function afterMs(ms: number, run: () => void): () => void {
  const timer = setTimeout(run, ms);
  return () => clearTimeout(timer);
}

/** Asks several hosts until there are enough answers, or nobody is left to ask. */
export function askMany<Host, T>(asking: Asking<Host, T>): Promise<Asked<Host, T>> {
  return new Question(asking).run();
}

class Question<Host, T> {
  readonly #asking: Asking<Host, T>;
  readonly #later: NonNullable<Asking<Host, T>["later"]>;
  readonly #stop = new AbortController();
  /** Bound: one question: one per host that is asked. */
  readonly #answers = new Map<Host, T>();
  /** Bound: one question: one per host that is asked. */
  readonly #errors = new Map<Host, unknown>();
  /** Bound: one question: one per host that is asked. */
  readonly #waiting = new Set<Host>();
  /** Functions that cancel the pending timers. */
  /** Bound: one per request in flight. */
  readonly #timers: (() => void)[] = [];
  #isOver = false;
  #resolve: (asked: Asked<Host, T>) => void = () => undefined;
  #reject: (error: unknown) => void = () => undefined;

  constructor(asking: Asking<Host, T>) {
    this.#asking = asking;
    this.#later = asking.later ?? afterMs;
    // Each request and each pause adds a listener.
    setMaxListeners(0, this.#stop.signal);
  }

  run(): Promise<Asked<Host, T>> {
    const { timeoutMs, signal: from } = this.#asking;
    const { signal } = this.#stop;
    return new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
      const callOff = (): void => this.#fail(new CodedError("STOPPED", "the call was cancelled"));
      if (from?.aborted === true) return callOff();
      from?.addEventListener("abort", callOff, { signal });
      this.#more();
      if (timeoutMs !== undefined) this.#in(timeoutMs, () => this.#giveUp());
      this.#hedge();
    });
  }

  #in(ms: number, run: () => void): void {
    if (!this.#isOver) this.#timers.push(this.#later(ms, run));
  }

  #more(): void {
    if (this.#isOver) return;
    const { choice } = this.#asking;
    if (!choice.isDone) for (const host of choice.next()) this.#ask(host);
    if (this.#waiting.size === 0) this.#end();
  }

  /** Replaces hosts that have been silent for a moment, as long as there are others. */
  #hedge(): void {
    const { choice, hedgeMs, onLate } = this.#asking;
    if (hedgeMs === undefined || choice.isDone) return;
    this.#in(hedgeMs, () => {
      for (const host of this.#waiting) {
        choice.onSilence(host);
        onLate?.(host);
      }
      this.#more();
      this.#hedge();
    });
  }

  #ask(host: Host): void {
    const { choice, ask, isFinal } = this.#asking;
    this.#waiting.add(host);
    const inTrouble = (why: unknown): void => {
      this.#errors.set(host, why);
      choice.onSilence(host);
      this.#more();
    };
    void ask(host, { signal: this.#stop.signal, inTrouble }).then(
      (answer) => {
        this.#waiting.delete(host);
        if (this.#isOver) return;
        this.#errors.delete(host);
        this.#answers.set(host, answer);
        choice.onAnswer(host);
        this.#answered();
      },
      (error: unknown) => {
        this.#waiting.delete(host);
        if (this.#isOver) return;
        if (isFinal?.(error) === true) return this.#fail(error);
        inTrouble(error);
      },
    );
  }

  #answered(): void {
    const { choice, graceMs } = this.#asking;
    if (!choice.isDone) return this.#more();
    const ms = this.#waiting.size === 0 ? 0 : (graceMs?.(this.#answers) ?? 0);
    if (ms === 0) this.#end();
    else this.#in(ms, () => this.#end());
  }

  #giveUp(): void {
    if (!this.#asking.choice.isDone) this.#end();
  }

  #end(): void {
    if (this.#isOver) return;
    const { choice, lingerMs = 0 } = this.#asking;
    const isEnough = choice.isDone;
    this.#resolve({
      isEnough,
      answers: new Map(this.#answers),
      errors: new Map(this.#errors),
      silent: [...this.#waiting],
    });
    this.#callOff();
    if (isEnough && lingerMs > 0 && this.#waiting.size > 0)
      this.#later(lingerMs, () => this.#stop.abort(notNeeded));
    else this.#stop.abort(notNeeded);
  }

  #fail(error: unknown): void {
    this.#reject(error);
    this.#callOff();
    this.#stop.abort(notNeeded);
  }

  #callOff(): void {
    this.#isOver = true;
    for (const callOff of this.#timers.splice(0)) callOff();
  }
}
