import { type Author, assert } from "../base/index.ts";
import type { Pacing } from "../consensus/index.ts";
import type { PbftConfig } from "./config.ts";

/** A reachable primary has so many leader time-outs to order a waiting request: a batch takes three rounds. */
const patience = 4;
/** The time-out doubles with each view that orders nothing, at most so many times. */
const doublingsMax = 10;

/** The parts of the agreement that the timer reads. */
interface Watched {
  readonly view: number;
  readonly isActive: boolean;
  readonly primary: Author;
  /** Batches up to this index are wanted, even without payload. */
  readonly wantedUntil: number;
  readonly chain: { readonly accepted: { readonly index: number } };
  readonly requests: { readonly oldest: { readonly sinceMs: number } | undefined };
  /** View changes for this view or later ones. */
  readonly departures: { from(view: number): readonly { readonly view: number }[] };
}

/** What the host has to do about its view. */
interface Verdict {
  /** The view for which the host has to leave its own; `undefined`: it stays. */
  readonly view: number | undefined;
  readonly wakeAtMs: number | undefined;
  /** True once in each time-out, after half of it. */
  readonly isHalfOver: boolean;
}

/**
 * Decides when a view has failed: its primary did not order the longest waiting request in time, whoever submitted it.
 * f writers alone never end a view. Once f+1 have left, all honest writers follow. A host that suspects the primary
 * alone waits for them.
 */
export class ViewTimer {
  readonly #config: PbftConfig;
  readonly #pacing: Pacing;
  /** Writers that get less time as primary. Bound: the writers. */
  avoided: ReadonlySet<Author> = new Set();
  #failed = 0;
  #view = 0;
  /** When the view opened or, before that, when a quorum began to wait for it. */
  #sinceMs: number | undefined;
  /** Since when batches are wanted without payload. */
  #owedMs: number | undefined;
  #remindedMs = Number.NEGATIVE_INFINITY;

  constructor(config: PbftConfig, pacing: Pacing) {
    assert(config.quorum > config.f, "a quorum has an honest writer");
    this.#config = config;
    this.#pacing = pacing;
  }

  /** How long a view may take to order a waiting request, milliseconds. */
  get timeoutMs(): number {
    return patience * this.#pacing.leaderTimeoutMs * 2 ** Math.min(this.#failed, doublingsMax);
  }

  /** A batch was ordered: the time-out is the shortest again. */
  progressed(): void {
    this.#failed = 0;
  }

  look(
    agreement: Watched,
    { reachable, paceMs }: { readonly reachable: ReadonlySet<Author>; readonly paceMs: number },
  ): Verdict {
    const { view, isActive, primary } = agreement;
    if (view !== this.#view) {
      this.#view = view;
      this.#sinceMs = undefined;
    }
    const joined = this.#joined(agreement);
    assert(joined === undefined || joined > view, "a host joins others in later views only");
    if (joined !== undefined) return { view: joined, wakeAtMs: undefined, isHalfOver: false };
    const startMs = this.#startMs(agreement, paceMs);
    if (startMs === undefined) return { view: undefined, wakeAtMs: undefined, isHalfOver: false };
    const isGone = !reachable.has(primary) || this.avoided.has(primary);
    const forMs = isGone && isActive ? this.#pacing.leaderTimeoutMs : this.timeoutMs;
    const endMs = startMs + forMs;
    if (paceMs >= endMs) {
      this.#failed++;
      return { view: view + 1, wakeAtMs: undefined, isHalfOver: false };
    }
    const halfMs = startMs + forMs / 2;
    const isHalfOver = paceMs >= halfMs && this.#remindedMs < halfMs;
    if (isHalfOver) this.#remindedMs = paceMs;
    const wakeAtMs = paceMs < halfMs ? halfMs : endMs;
    assert(wakeAtMs > paceMs, "a view that lasts is looked at later");
    return { view: undefined, wakeAtMs, isHalfOver };
  }

  /** The highest view that f+1 others have left for: one of them is honest. */
  #joined(agreement: Watched): number | undefined {
    const views = agreement.departures
      .from(agreement.view + 1)
      .map(({ view }) => view)
      .sort((a, b) => b - a);
    return views[this.#config.f];
  }

  /** When the time-out of the current view starts; `undefined` while nothing waits for the view. */
  #startMs(agreement: Watched, paceMs: number): number | undefined {
    if (!agreement.isActive) {
      // Alone, this host would leave one view after the other and be of no use in any.
      if (agreement.departures.from(agreement.view).length < this.#config.quorum) return undefined;
      this.#sinceMs ??= paceMs;
      return this.#sinceMs;
    }
    this.#sinceMs ??= paceMs;
    const { oldest } = agreement.requests;
    const isOwed = agreement.wantedUntil > agreement.chain.accepted.index;
    this.#owedMs = isOwed ? (this.#owedMs ?? paceMs) : undefined;
    const waitsMs = Math.min(oldest?.sinceMs ?? Infinity, this.#owedMs ?? Infinity);
    return Number.isFinite(waitsMs) ? Math.max(waitsMs, this.#sinceMs) : undefined;
  }
}
