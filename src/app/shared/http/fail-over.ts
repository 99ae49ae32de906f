import { setTimeout as sleep } from "node:timers/promises";
import { CodedError, defined, unreachable } from "../../../core/base/index.ts";
import { decide, type Runner, slowFactor, stragglerMs, TrialSchedule } from "./hedging.ts";
import { minBytesPerMs } from "./minimum-rate.ts";
import { Progress } from "./progress.ts";
import { linkedAbort, ServerError } from "./request.ts";

/** Interval at which the rule is applied, milliseconds. */
const tickMs = 100;
/** A reserve that has failed is tried again after this many milliseconds: it may have the content by then. */
const retryMs = 1000;
/** A party that has lost its turn gets no trial for this many milliseconds. */
const firstPenaltyMs = 8000;
/** That penalty, and the tolerated stall, grow by this factor with each turn. So an honest party soon gets enough time. */
const backoffFactor = 4;
const busyRetriesMs = [500, 1000, 2000, 4000];
/** The usual abort reason, created once: its stack trace costs as much as all the rest of a short request. */
const notNeeded = new DOMException("This operation was aborted", "AbortError");

/** One attempt at one party. Its requests must get both fields as options; short ones need no `progress`. */
export interface Attempt {
  readonly signal: AbortSignal;
  readonly progress: Progress;
}

/** A request that any one of several untrusted parties can serve. */
export interface FailOverOptions<T> {
  /** Rejects unless the party gives a usable result. What it has verified should serve the next attempt. */
  request(party: string, attempt: Attempt): Promise<T>;
  /**
   * Required if two attempts cannot run at once. It receives a sample from a party, and discards it. If that party is
   * faster, the running attempt is aborted, and has ended before the next one starts.
   */
  readonly probe?: (party: string, attempt: Attempt) => Promise<void>;
  /** Parties that are tried only beside another one, also after they have failed. They may be among the others too. */
  readonly reserves?: readonly string[];
  /** Milliseconds without progress after which another party is tried too. */
  readonly stallMs: number;
  /** The bytes that are progress. Default: `received`. */
  readonly counts?: Progress["counts"];
  /** The most attempts that run at once. */
  readonly atOnceMax?: number;
  /** Whether to give up on the last parties if they stall for long after most have failed. */
  readonly cutsStragglers?: boolean;
  /** The schedule of the whole operation, if it has further requests. */
  readonly trials?: TrialSchedule | undefined;
  /** Whether a party was slow before. It is then compared at once. */
  readonly isSlow?: (party: string) => boolean;
  /** Called when this party has stalled and another is tried, or when a later attempt has finished first. */
  readonly onLate?: (party: string) => void;
  /** Called when another party has proved much faster than this one. */
  readonly onSlow?: ((party: string) => void) | undefined;
  /** Whether an error ends the whole request, which then rejects with that error. */
  readonly isFinal?: (error: unknown) => boolean;
  /** Cancels the request, which then rejects with STOPPED. */
  readonly signal?: AbortSignal | undefined;
}

/** The outcome of a {@link failOver}. */
export interface FailOverResult<T> {
  /** `undefined` if all parties have failed. */
  readonly winner: { readonly party: string; readonly response: T } | undefined;
  readonly errors: ReadonlyMap<string, unknown>;
}

/** Whether a server asks for the same request later. */
export function isBusy(error: unknown): boolean {
  return error instanceof ServerError && error.code === "BUSY";
}

/**
 * Tries parties in order until one succeeds, and tries the next one beside any that stalls or may be slow. Starts
 * again, with backoff, while at least half of them are busy, unless there are reserves: then the caller chooses anew.
 */
export async function failOver<T>(
  parties: readonly string[],
  options: FailOverOptions<T>,
): Promise<FailOverResult<T>> {
  for (let round = 0; ; round++) {
    const result = await new Race(parties, options).run();
    const busy = [...result.errors.values()].filter(isBusy).length;
    const isOverloaded =
      options.reserves === undefined && busy > 0 && 2 * busy >= result.errors.size;
    if (result.winner || !isOverloaded || round === busyRetriesMs.length) return result;
    // The next race reports a cancellation.
    await sleep(busyRetriesMs[round], undefined, { signal: options.signal }).catch(() => undefined);
  }
}

/** A party's place in one race. */
interface Party {
  readonly url: string;
  isReserve: boolean;
  /** It is not tried before `readyMs`, and not beside an attempt that makes progress before `trialMs`. */
  readyMs: number;
  trialMs: number;
  penaltyMs: number;
}

interface Running {
  readonly party: Party;
  readonly progress: Progress;
  readonly stop: ReturnType<typeof linkedAbort>;
  readonly isProbe: boolean;
  readonly startedMs: number;
  /** The part of its waiting time that the schedule has counted. */
  countedMs: number;
  /** The projection of a probe that has received its whole sample. */
  finalMs?: number;
  /** The callbacks that have named its party. Bound: two. */
  readonly reported: Set<"onLate" | "onSlow">;
}

class Race<T> {
  readonly #options: FailOverOptions<T>;
  readonly #trials: TrialSchedule;
  /** The parties that are neither running nor failed, in the order in which they are tried. Bound: the parties. */
  readonly #waiting: Party[];
  /** Oldest first. Bound: one per party. */
  #running: Running[] = [];
  /** Aborted attempts that have not ended. With a probe, nothing starts or ends before they have. Bound: one per party. */
  readonly #ending = new Set<Running>();
  /** Bound: one per party. */
  readonly #errors = new Map<string, unknown>();
  readonly #startedMs = performance.now();
  #stallMs: number;
  #hasWonTrial = false;
  #giveUpMs = Number.POSITIVE_INFINITY;
  /** Set once the result is known. It settles the promise. */
  #settle: (() => void) | undefined;
  #resolve: (result: FailOverResult<T>) => void = () => undefined;
  #reject: (error: unknown) => void = () => undefined;

  constructor(parties: readonly string[], options: FailOverOptions<T>) {
    this.#options = options;
    this.#trials = options.trials ?? new TrialSchedule();
    this.#stallMs = options.stallMs;
    const main = new Set(parties);
    this.#waiting = Array.from(new Set([...main, ...(options.reserves ?? [])]), (url) => ({
      url,
      isReserve: !main.has(url),
      readyMs: 0,
      trialMs: 0,
      penaltyMs: firstPenaltyMs,
    }));
  }

  async run(): Promise<FailOverResult<T>> {
    const { signal } = this.#options;
    const cancel = (): void => this.#fail(new CodedError("STOPPED", "the call was cancelled"));
    const timer = setInterval(() => this.#tick(), tickMs);
    signal?.addEventListener("abort", cancel);
    try {
      return await new Promise((resolve, reject) => {
        [this.#resolve, this.#reject] = [resolve, reject];
        if (signal?.aborted === true) cancel();
        else this.#continue();
      });
    } finally {
      clearInterval(timer);
      signal?.removeEventListener("abort", cancel);
    }
  }

  /** Settles the result if there is one, and otherwise makes sure that an attempt is running. */
  #continue(): void {
    if (this.#options.probe !== undefined && this.#ending.size > 0) return;
    if (this.#settle !== undefined) return this.#settle();
    if (this.#running.some(({ isProbe }) => !isProbe)) return this.#apply();
    for (const probe of this.#running.toReversed()) this.#stop(probe, "front");
    const party = this.#take(({ isReserve }) => !isReserve);
    if (party === undefined) return this.#finish(undefined);
    this.#start(party, false);
    // The request may be over before the first tick.
    if (this.#trials.isDue) this.#apply();
  }

  #take(isEligible: (party: Party) => boolean): Party | undefined {
    const index = this.#waiting.findIndex(isEligible);
    return index < 0 ? undefined : this.#waiting.splice(index, 1)[0];
  }

  #tick(): void {
    this.#countWaits();
    if (this.#settle !== undefined || this.#running.length === 0) return;
    if (!this.#areStragglersOverdue()) return this.#apply();
    for (const { party } of this.#running)
      this.#errors.set(party.url, new CodedError("SILENT", "no response, long after the others"));
    this.#finish(undefined);
  }

  #areStragglersOverdue(): boolean {
    if (this.#options.cutsStragglers !== true || this.#waiting.length > 0) return false;
    const nowMs = performance.now();
    const ms = stragglerMs(this.#errors.size, this.#running.length, nowMs - this.#startedMs);
    this.#giveUpMs = Math.min(this.#giveUpMs, nowMs + (ms ?? Number.POSITIVE_INFINITY));
    return nowMs >= this.#giveUpMs && this.#running.every((one) => this.#toRunner(one).isStalled);
  }

  #countWaits(): void {
    const longestMs = this.#running.reduce((most, running) => {
      const ms = running.progress.waitedMs - running.countedMs;
      running.countedMs += ms;
      return Math.max(most, ms);
    }, 0);
    this.#trials.addWait(longestMs);
  }

  #apply(): void {
    const running = this.#running;
    const at = (index: number): Running => defined(running[index], "the rule names a runner");
    const runners = running.map((one) => this.#toRunner(one));
    const current = running[runners.findIndex(({ isStalled }) => !isStalled)];
    if (current?.progress.isMeasured === true)
      for (const earlier of this.#before(current)) this.#report(earlier, "onSlow");
    const decision = decide(runners, current !== undefined && this.#isTrialDue(current));
    switch (decision.type) {
      case "wait":
        return;
      case "start":
        return this.#startRival(current === undefined);
      case "keep":
        this.#trials.onCompared(false);
        this.#hasWonTrial = true;
        at(decision.leader).progress.restartRate();
        return this.#stop(at(decision.loser), "back");
      case "switch":
        return this.#switch(at(decision.loser), at(decision.leader), decision.isSlow);
      default:
        return unreachable(decision);
    }
  }

  #isTrialDue({ party, progress }: Running): boolean {
    const { isSlow } = this.#options;
    const [next] = this.#waiting;
    if (next === undefined) return false;
    const isSuspect = !this.#hasWonTrial && isSlow?.(party.url) === true && !isSlow(next.url);
    if (this.#trials.isDue || isSuspect) return true;
    const isCrawling = progress.bytes > 0 && progress.bytes < minBytesPerMs * progress.waitedMs;
    return isCrawling && progress.waitedMs >= this.#stallMs && !this.#trials.hasCompared;
  }

  #startRival(areAllStalled: boolean): void {
    const { probe, atOnceMax = Number.POSITIVE_INFINITY } = this.#options;
    if (this.#running.length >= atOnceMax) return;
    const nowMs = performance.now();
    // Reserves that have failed must not keep the race alive among themselves.
    const mayRetry = this.#running.some(({ party }) => !party.isReserve);
    const party = this.#take(
      ({ url, readyMs, trialMs }) =>
        readyMs <= nowMs &&
        (areAllStalled || trialMs <= nowMs) &&
        (mayRetry || !this.#errors.has(url)),
    );
    if (party === undefined) return;
    if (areAllStalled) for (const running of this.#running) this.#report(running, "onLate");
    this.#start(party, probe !== undefined);
  }

  #switch(loser: Running, leader: Running, isSlow: boolean): void {
    this.#trials.onCompared(true);
    if (isSlow) this.#report(loser, "onSlow");
    if (this.#toRunner(loser).isStalled) this.#stallMs *= backoffFactor;
    penalise(loser.party);
    this.#stop(loser, "back");
    leader.party.isReserve = false;
    if (!leader.isProbe) return;
    for (const other of this.#running) if (other !== leader) this.#stop(other, "back");
    this.#stop(leader, "front");
  }

  #toRunner({ party, progress, isProbe, finalMs }: Running): Runner {
    const isOver = finalMs !== undefined;
    return {
      isProbe,
      isReserve: party.isReserve,
      isStalled: !isOver && progress.isStalled(isProbe ? this.#options.stallMs : this.#stallMs),
      hasDelivered: progress.bytes > 0,
      isMeasured: isOver || progress.isMeasured,
      finishMs: finalMs ?? progress.finishMs,
    };
  }

  #before(running: Running): readonly Running[] {
    return this.#running.slice(0, Math.max(0, this.#running.indexOf(running)));
  }

  #report({ party, reported }: Running, callback: "onLate" | "onSlow"): void {
    if (!reported.has(callback)) this.#options[callback]?.(party.url);
    reported.add(callback);
  }

  #start(party: Party, isProbe: boolean): void {
    const { request, probe, counts = "received" } = this.#options;
    const [progress, stop] = [new Progress(counts), linkedAbort(undefined)];
    const times = { startedMs: performance.now(), countedMs: 0 };
    const running: Running = { party, progress, stop, isProbe, reported: new Set(), ...times };
    this.#running = [...this.#running, running];
    const attempt = { signal: stop.signal, progress };
    if (isProbe)
      void probe?.(party.url, attempt).then(
        () => this.#onProbed(running, true),
        () => this.#onProbed(running, false),
      );
    else
      void request(party.url, attempt).then(
        (response) => this.#onResponse(running, response),
        (error: unknown) => this.#onError(running, error),
      );
  }

  /** Aborts an attempt. Its party may be tried again. */
  #stop(running: Running, place: "front" | "back"): void {
    this.#remove(running);
    if (!running.isProbe) this.#ending.add(running);
    if (place === "front") this.#waiting.unshift(running.party);
    else this.#waiting.push(running.party);
    running.stop.abort(notNeeded);
  }

  #remove(running: Running): void {
    this.#running = this.#running.filter((other) => other !== running);
  }

  #onProbed(probe: Running, isComplete: boolean): void {
    if (!this.#running.includes(probe)) return;
    if (isComplete && probe.progress.bytes > 0) probe.finalMs = probe.progress.finishMs;
    else {
      probe.party.readyMs = performance.now() + retryMs;
      this.#stop(probe, "back");
    }
    this.#continue();
  }

  #onResponse(winner: Running, response: T): void {
    this.#ending.delete(winner);
    if (this.#settle !== undefined) return this.#continue();
    this.#countWaits();
    const ageOf = ({ startedMs }: Running): number => performance.now() - startedMs;
    for (const earlier of this.#before(winner))
      this.#report(earlier, ageOf(earlier) > slowFactor * ageOf(winner) ? "onSlow" : "onLate");
    // A rival that began late has had no chance, so the next request repeats the trial.
    const [first, second] = this.#running;
    if (first && second && (winner !== first || second.startedMs - first.startedMs < 2 * tickMs))
      this.#trials.onCompared(winner !== first);
    this.#remove(winner);
    this.#finish({ party: winner.party.url, response });
  }

  #onError(running: Running, error: unknown): void {
    const wasAborted = this.#ending.delete(running);
    this.#countWaits();
    this.#remove(running);
    if (this.#options.isFinal?.(error) === true) return this.#fail(error);
    if (!wasAborted) this.#onFailed(running, error);
    this.#continue();
  }

  #onFailed({ party, progress }: Running, error: unknown): void {
    this.#errors.set(party.url, error);
    if (this.#options.reserves?.includes(party.url) !== true) return;
    if (progress.bytes > 0) penalise(party);
    this.#waiting.push({ ...party, isReserve: true, readyMs: performance.now() + retryMs });
  }

  #finish(winner: FailOverResult<T>["winner"]): void {
    this.#end(() => this.#resolve({ winner, errors: this.#errors }));
  }

  #fail(error: unknown): void {
    this.#end(() => this.#reject(error));
  }

  #end(settle: () => void): void {
    this.#settle ??= settle;
    for (const running of this.#running) this.#stop(running, "back");
    this.#continue();
  }
}

function penalise(party: Party): void {
  party.trialMs = performance.now() + party.penaltyMs;
  party.penaltyMs *= backoffFactor;
}
