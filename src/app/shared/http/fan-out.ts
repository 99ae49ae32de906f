import { setMaxListeners } from "node:events";
import { CodedError } from "../../../core/base/index.ts";
import { stragglerMs } from "./hedging.ts";

/** Decides which hosts a {@link fanOut} contacts, and when enough of them have responded. */
export interface HostSelector<Host> {
  readonly isDone: boolean;
  /** Returns the hosts to contact now. It returns each host only once. */
  next(): readonly Host[];
  onResponse(host: Host): void;
  /** The host has not responded in time, or its response is unusable. */
  onFailure(host: Host): void;
}

/** Contacts `atOnce` hosts at first, and the next host for each one that fails, until `enough` have responded. */
export class OrderedSelector<Host> implements HostSelector<Host> {
  readonly #hosts: readonly Host[];
  readonly #enough: number;
  /** Bound: one entry per contacted host, for the duration of one fan-out. */
  readonly #failed = new Set<Host>();
  #contacted = 0;
  #toContact: number;
  #responded = 0;

  constructor(
    hosts: readonly Host[],
    { atOnce = 1, enough = 1 }: { readonly atOnce?: number; readonly enough?: number } = {},
  ) {
    this.#hosts = [...new Set(hosts)];
    this.#enough = enough;
    this.#toContact = atOnce;
  }

  get isDone(): boolean {
    return this.#responded >= this.#enough;
  }

  next(): readonly Host[] {
    const batch = this.#hosts.slice(this.#contacted, this.#contacted + this.#toContact);
    this.#contacted += batch.length;
    this.#toContact = 0;
    return batch;
  }

  onResponse(): void {
    this.#responded++;
  }

  onFailure(host: Host): void {
    if (!this.#failed.has(host)) this.#toContact++;
    this.#failed.add(host);
  }
}

/** A request to several untrusted hosts. */
export interface FanOutOptions<Host, T> {
  readonly selector: HostSelector<Host>;
  /**
   * Sends the request to one host. Rejects if the response is unusable. Calls `onError` if it keeps retrying and
   * another host should be contacted as well. `signal` aborts once the response is no longer needed.
   */
  request(
    host: Host,
    context: { readonly signal: AbortSignal; readonly onError: (error: unknown) => void },
  ): Promise<T>;
  /** Time after which hedged requests go to other hosts, milliseconds. The slow hosts may still respond. */
  readonly hedgeMs?: number | undefined;
  /** Time after which the fan-out ends if too few hosts have responded, milliseconds. */
  readonly timeoutMs?: number;
  /** Whether to give up on the last hosts long after most have responded or failed. All must be contacted at once. */
  readonly cutsStragglers?: boolean;
  /** How long to wait for further responses once there are enough, milliseconds. */
  readonly graceMs?: (responses: ReadonlyMap<Host, T>) => number;
  /** How long pending requests continue after the result is known, so that all hosts receive them, milliseconds. */
  readonly lingerMs?: number;
  /** Whether an error ends the whole fan-out, which then rejects with that error. */
  readonly isFinal?: (error: unknown) => boolean;
  /** Called for each host that has not responded within `hedgeMs`. */
  readonly onLate?: (host: Host) => void;
  /** Schedules `run` after `ms` milliseconds. Returns the function that cancels it. */
  readonly schedule?: (ms: number, run: () => void) => () => void;
  /** Cancels the whole fan-out, which then rejects with STOPPED. */
  readonly signal?: AbortSignal | undefined;
}

/** The outcome of a {@link fanOut}. */
export interface FanOutResult<Host, T> {
  readonly isEnough: boolean;
  readonly responses: ReadonlyMap<Host, T>;
  /** The error of each host that failed. */
  readonly errors: ReadonlyMap<Host, unknown>;
  /** Hosts that had not responded by the end. */
  readonly silent: readonly Host[];
}

/** The usual abort reason, created once: its stack trace costs as much as all the rest of a short fan-out. */
const notNeeded = new DOMException("This operation was aborted", "AbortError");

function scheduleTimeout(ms: number, run: () => void): () => void {
  const timer = setTimeout(run, ms);
  return () => clearTimeout(timer);
}

/** Sends a request to several hosts, with hedging, until enough have responded or no host is left. */
export function fanOut<Host, T>(options: FanOutOptions<Host, T>): Promise<FanOutResult<Host, T>> {
  return new FanOut(options).run();
}

class FanOut<Host, T> {
  readonly #options: FanOutOptions<Host, T>;
  readonly #schedule: NonNullable<FanOutOptions<Host, T>["schedule"]>;
  readonly #stop = new AbortController();
  /** Bound: one entry per contacted host. */
  readonly #responses = new Map<Host, T>();
  /** Bound: one entry per contacted host. */
  readonly #errors = new Map<Host, unknown>();
  /** Bound: one entry per contacted host. */
  readonly #pending = new Set<Host>();
  /** Functions that cancel the pending timers. Bound: one per request in flight. */
  readonly #timers: (() => void)[] = [];
  readonly #startedMs = performance.now();
  #isOver = false;
  #resolve: (result: FanOutResult<Host, T>) => void = () => undefined;
  #reject: (error: unknown) => void = () => undefined;

  constructor(options: FanOutOptions<Host, T>) {
    this.#options = options;
    this.#schedule = options.schedule ?? scheduleTimeout;
    // Each request and each pause adds a listener.
    setMaxListeners(0, this.#stop.signal);
  }

  run(): Promise<FanOutResult<Host, T>> {
    const { timeoutMs, signal: callerSignal } = this.#options;
    const { signal } = this.#stop;
    return new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
      const cancel = (): void => this.#fail(new CodedError("STOPPED", "the call was cancelled"));
      if (callerSignal?.aborted === true) return cancel();
      callerSignal?.addEventListener("abort", cancel, { signal });
      this.#contactNext();
      if (timeoutMs !== undefined) this.#startTimer(timeoutMs, () => this.#onTimeout());
      this.#hedge();
    });
  }

  #startTimer(ms: number, run: () => void): void {
    if (!this.#isOver) this.#timers.push(this.#schedule(ms, run));
  }

  #contactNext(): void {
    if (this.#isOver) return;
    const { selector } = this.#options;
    if (!selector.isDone) for (const host of selector.next()) this.#send(host);
    if (this.#pending.size === 0) this.#end();
    else if (this.#options.cutsStragglers === true) this.#limitStragglers();
  }

  #limitStragglers(): void {
    const ended = this.#responses.size + this.#errors.size;
    const ms = stragglerMs(ended, this.#pending.size, performance.now() - this.#startedMs);
    if (ms !== undefined) this.#startTimer(ms, () => this.#end());
  }

  /** Contacts another host for each one that has not responded within `hedgeMs`, as long as hosts are left. */
  #hedge(): void {
    const { selector, hedgeMs, onLate } = this.#options;
    if (hedgeMs === undefined || selector.isDone) return;
    this.#startTimer(hedgeMs, () => {
      for (const host of this.#pending) {
        selector.onFailure(host);
        onLate?.(host);
      }
      this.#contactNext();
      this.#hedge();
    });
  }

  #send(host: Host): void {
    const { selector, request, isFinal } = this.#options;
    this.#pending.add(host);
    const onError = (error: unknown): void => {
      this.#errors.set(host, error);
      selector.onFailure(host);
      this.#contactNext();
    };
    void request(host, { signal: this.#stop.signal, onError }).then(
      (response) => {
        this.#pending.delete(host);
        if (this.#isOver) return;
        this.#errors.delete(host);
        this.#responses.set(host, response);
        selector.onResponse(host);
        this.#onResponse();
      },
      (error: unknown) => {
        this.#pending.delete(host);
        if (this.#isOver) return;
        if (isFinal?.(error) === true) return this.#fail(error);
        onError(error);
      },
    );
  }

  #onResponse(): void {
    const { selector, graceMs } = this.#options;
    if (!selector.isDone) return this.#contactNext();
    const ms = this.#pending.size === 0 ? 0 : (graceMs?.(this.#responses) ?? 0);
    if (ms === 0) this.#end();
    else this.#startTimer(ms, () => this.#end());
  }

  #onTimeout(): void {
    if (!this.#options.selector.isDone) this.#end();
  }

  #end(): void {
    if (this.#isOver) return;
    const { selector, lingerMs = 0 } = this.#options;
    const isEnough = selector.isDone;
    this.#resolve({
      isEnough,
      responses: new Map(this.#responses),
      errors: new Map(this.#errors),
      silent: [...this.#pending],
    });
    this.#cancelTimers();
    if (isEnough && lingerMs > 0 && this.#pending.size > 0)
      this.#schedule(lingerMs, () => this.#stop.abort(notNeeded));
    else this.#stop.abort(notNeeded);
  }

  #fail(error: unknown): void {
    this.#reject(error);
    this.#cancelTimers();
    this.#stop.abort(notNeeded);
  }

  #cancelTimers(): void {
    this.#isOver = true;
    for (const cancel of this.#timers.splice(0)) cancel();
  }
}
