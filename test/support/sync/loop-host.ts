import assert from "node:assert/strict";
import { Prng } from "../../../src/core/base/index.ts";
import { type Broadcast, noProgress, type Progress } from "../../../src/core/broadcast/index.ts";
import {
  type Outcome,
  type SyncInput,
  type SyncItem,
  SyncLoop,
  type SyncPosition,
  type SyncRequest,
  type SyncSources,
} from "../../../src/core/sync/index.ts";

/** How a source responds. Times count from the request, milliseconds; without one, that event never happens. */
export interface Reply {
  readonly arrivingMs?: number;
  readonly endMs?: number;
  /** Called when the response ends, so that it can move the host as a gate would. */
  readonly outcome?: () => Outcome;
}

export interface SentRequest extends SyncRequest {
  readonly sentMs: number;
  cancelledMs?: number;
}

export const replyWith = (outcome: Outcome, endMs = 10): Reply => ({
  endMs,
  outcome: () => outcome,
});
export const empty: Reply = replyWith({ kind: "empty" });
/** The idle timeout ends the request. */
export const silent: Reply = replyWith({ kind: "silent" }, 15_000);
export const trickling: Reply = { arrivingMs: 10 };

export const namesOf = (prefix: string, count: number): readonly string[] =>
  Array.from({ length: count }, (_, i) => `${prefix}${i}`);

interface LoopHostOptions {
  readonly seed?: number;
  readonly position?: Partial<SyncPosition>;
  readonly sources?: Partial<SyncSources>;
  readonly broadcast?: Broadcast | undefined;
}

/**
 * Runs a {@link SyncLoop} in virtual time against scripted sources. By default it is one of four writers, and no source
 * has anything new. Every step is checked against the contract of the effects.
 */
export class LoopHost {
  readonly loop: SyncLoop;
  readonly requests: SentRequest[] = [];
  readonly open = new Map<number, SentRequest>();
  /** The visits that were reported to have brought no batches. */
  readonly noRanges: { readonly source: string; readonly tookMs: number }[] = [];
  position: SyncPosition;
  sources: SyncSources;
  broadcast: Broadcast | undefined;
  respond: (request: SentRequest) => Reply = () => empty;
  nowMs = 0;
  withheld = 0;
  #wakeMs = 0;
  #events: { readonly atMs: number; readonly id: number; readonly input: () => SyncInput }[] = [];

  constructor({ seed = 1, position, sources, broadcast }: LoopHostOptions = {}) {
    this.loop = new SyncLoop(new Prng(seed));
    this.broadcast = broadcast;
    this.position = {
      isWriter: true,
      isHalted: false,
      progress: noProgress,
      executed: 0,
      leaseS: 0,
      leaseAgeMs: 0,
      isBehind: false,
      laterEpochAfter: undefined,
      replayMax: 1000,
      awaitsSplit: false,
      wantsHistory: false,
      ...position,
    };
    this.sources = {
      committee: namesOf("w", 3),
      faults: { f: 1, c: 0 },
      configured: [],
      former: [],
      neighbours: [],
      isTrusted: () => true,
      ...sources,
    };
  }

  move(position: Partial<SyncPosition>): void {
    this.position = { ...this.position, ...position };
  }

  advance(changes: Partial<Progress>): void {
    const progress = { ...this.position.progress, ...changes };
    this.move({ progress, executed: progress.commit, leaseS: progress.leaseS });
  }

  /** The response of a source that has the batches up to `last`, and sends `count` at a time. */
  batchesUpTo(last: number, { count = 100, endMs = 10 } = {}): Reply {
    const after = this.position.progress.commit;
    const commit = Math.min(last, after + count);
    const outcome = (): Outcome => {
      if (commit <= after) return { kind: "empty" };
      if (commit <= this.position.progress.commit) return { kind: "overtaken" };
      this.advance({ commit });
      return { kind: "new", bytes: 1000 };
    };
    return { endMs, outcome };
  }

  /** The requests for one kind of item. Every visit begins with one for hops. */
  sent(kind: SyncItem["kind"], source?: string): readonly SentRequest[] {
    return this.requests.filter(
      (one) => one.item.kind === kind && (source === undefined || one.source === source),
    );
  }

  step(input: SyncInput): void {
    if (input.type === "outcome") this.#close(input.id);
    const { position, sources, broadcast, nowMs } = this;
    const effects = this.loop.step(input, { position, sources, broadcast }, nowMs);
    const wake = effects.at(-1);
    assert.ok(wake?.type === "wake", "every step ends with a wake");
    assert.ok(wake.atMs > nowMs && wake.atMs <= nowMs + 3000, `${wake.atMs} follows ${nowMs} soon`);
    this.#wakeMs = wake.atMs;
    for (const effect of effects) {
      if (effect.type === "request") this.#send({ ...effect, sentMs: nowMs });
      if (effect.type === "withheld") this.withheld++;
      if (effect.type === "no-range") this.noRanges.push(effect);
      if (effect.type === "cancel") this.#close(effect.id).cancelledMs = nowMs;
    }
  }

  /** Delivers the responses and ticks of the next `ms` milliseconds. */
  run(ms: number): void {
    const endMs = this.nowMs + ms;
    for (;;) {
      const [event] = this.#events.sort((a, b) => a.atMs - b.atMs);
      const atMs = Math.min(this.#wakeMs, event?.atMs ?? Infinity);
      if (atMs > endMs) break;
      this.nowMs = atMs;
      this.step(event?.atMs === atMs ? this.#takeEvent() : { type: "tick" });
    }
    this.nowMs = endMs;
  }

  #takeEvent(): SyncInput {
    return (this.#events.shift() ?? assert.fail("no event is due")).input();
  }

  #send(request: SentRequest): void {
    const { id, sentMs } = request;
    this.requests.push(request);
    this.open.set(id, request);
    const { arrivingMs, endMs, outcome } = this.respond(request);
    const at = (ms: number, input: () => SyncInput): void =>
      void this.#events.push({ atMs: sentMs + ms, id, input });
    if (arrivingMs !== undefined) at(arrivingMs, () => ({ type: "arriving", id }));
    if (endMs !== undefined && outcome !== undefined)
      at(endMs, () => ({ type: "outcome", id, outcome: outcome() }));
  }

  #close(id: number): SentRequest {
    const request = this.open.get(id) ?? assert.fail(`request ${id} is not open`);
    this.open.delete(id);
    this.#events = this.#events.filter((event) => event.id !== id);
    return request;
  }
}
