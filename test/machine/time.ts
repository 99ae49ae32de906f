import nodeCrypto from "node:crypto";
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import timers from "node:timers";
import promised from "node:timers/promises";
import { Prng } from "../../src/core/base/index.ts";
import { type Event, life, plan, trueMs } from "./events.ts";

/** When machines begin: before and after the rules changed (`core/base/flag-days.ts`). */
const starts = [Date.UTC(2027, 0, 4, 8), Date.UTC(2027, 5, 7, 8)];
let startMs = Date.UTC(2027, 0, 4, 8);
const RealDate = Date;

/** The time as the running process sees it. */
const wallMs = (): number => Math.floor(startMs + trueMs() + life().skewMs);

/** Chance is drawn from here, so that equal seeds give equal machines. */
let random = new Prng(1);

/** Begins with a new machine. */
export function begin(seed: number): void {
  random = new Prng(seed);
  startMs = starts[random.below(starts.length)] ?? startMs;
}

export const chance = (): Prng => random;

/** Milliseconds from 0 to `most`, for delays. */
export const someMs = (most: number): number => (random.below(1000) / 1000) * most;

type Work = (...args: unknown[]) => void;

/** What `setTimeout` and `setInterval` return. */
class Timer {
  #event: Event;
  readonly #ms: number;
  readonly #work: () => void;
  readonly #isRepeated: boolean;

  constructor(work: () => void, ms: number, { isRepeated = false } = {}) {
    // As in Node: at least 1 ms, and a delay beyond 31 bits is none.
    this.#ms = ms >= 1 && ms < 2 ** 31 ? Math.trunc(ms) : 1;
    this.#work = work;
    this.#isRepeated = isRepeated;
    this.#event = this.#planned();
  }

  #planned(): Event {
    return plan(this.#ms, () => {
      if (this.#isRepeated) this.#event = this.#planned();
      this.#work();
    });
  }

  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }

  hasRef(): boolean {
    return true;
  }

  refresh(): this {
    this.close();
    this.#event = this.#planned();
    return this;
  }

  close(): this {
    this.#event.isCancelled = true;
    return this;
  }

  [Symbol.dispose](): void {
    this.close();
  }
}

const clear = (timer: unknown): void => {
  if (timer instanceof Timer) timer.close();
};

const after = (work: Work, ms = 0, ...args: unknown[]): Timer => new Timer(() => work(...args), ms);
const every = (work: Work, ms = 0, ...args: unknown[]): Timer =>
  new Timer(() => work(...args), ms, { isRepeated: true });
const soon = (work: Work, ...args: unknown[]): Event => plan(0, () => work(...args));
const notSoon = (event: Event | null | undefined): void => {
  if (event) event.isCancelled = true;
};

/** Resolves after a while, unless a signal comes first. */
function rest<T>(ms = 0, value?: T, { signal }: { signal?: AbortSignal } = {}): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      clear(timer);
      const why = { code: "ABORT_ERR", name: "AbortError", cause: signal?.reason };
      reject(Object.assign(new Error("The operation was aborted"), why));
    };
    const timer = after(() => {
      signal?.removeEventListener("abort", abort);
      resolve(value as T);
    }, ms);
    if (signal?.aborted === true) return abort();
    signal?.addEventListener("abort", abort, { once: true });
  });
}

async function* ticks<T>(ms: number, value: T): AsyncGenerator<T> {
  for (;;) yield await rest(ms, value);
}

function replaceTimers(): void {
  const known = {
    setTimeout: Object.assign(after, { [nodePromisified]: rest }),
    setInterval: every,
    setImmediate: Object.assign(soon, { [nodePromisified]: <T>(value: T) => rest(0, value) }),
    clearTimeout: clear,
    clearInterval: clear,
    clearImmediate: notSoon,
  };
  Object.assign(globalThis, known);
  Object.assign(timers, known);
  Object.assign(promised, {
    setTimeout: rest,
    setImmediate: <T>(value: T, options: object) => rest(0, value, options),
    setInterval: ticks,
    scheduler: { wait: (ms: number) => rest(ms), yield: () => rest(0) },
  });
  AbortSignal.timeout = (ms: number) => {
    const controller = new AbortController();
    const why = "The operation was aborted due to timeout";
    after(() => controller.abort(new DOMException(why, "TimeoutError")), ms);
    return controller.signal;
  };
}
const nodePromisified = Symbol.for("nodejs.util.promisify.custom");

function replaceClocks(): void {
  function SimulatedDate(...args: unknown[]): Date {
    return Reflect.construct(RealDate, args.length === 0 ? [wallMs()] : args) as Date;
  }
  SimulatedDate.prototype = RealDate.prototype;
  Object.assign(SimulatedDate, { now: wallMs, parse: RealDate.parse, UTC: RealDate.UTC });
  globalThis.Date = SimulatedDate as unknown as DateConstructor;
  Object.defineProperty(performance, "now", { value: trueMs });
  os.uptime = () => trueMs() / 1000;
}

function replaceChance(): void {
  const fill = <T extends ArrayBufferView>(view: T): T => {
    const bytes = new Uint8Array(view.buffer, view.byteOffset, view.byteLength);
    for (let i = 0; i < bytes.length; i++) bytes[i] = random.below(256);
    return view;
  };
  const randomBytes = (length: number): Buffer => fill(Buffer.alloc(length));
  Math.random = () => random.below(2 ** 30) / 2 ** 30;
  Object.defineProperty(globalThis.crypto, "getRandomValues", { value: fill });
  Object.assign(nodeCrypto, {
    randomBytes,
    randomInt: (from: number, to?: number) =>
      to === undefined ? random.below(from) : from + random.below(to - from),
    randomUUID: () =>
      randomBytes(16)
        .toString("hex")
        .replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-"),
  });
}

/** Replaces time and chance in this process, for all code that is loaded from now on. */
export function replaceTime(): void {
  replaceTimers();
  replaceClocks();
  replaceChance();
  syncBuiltinESMExports();
}
