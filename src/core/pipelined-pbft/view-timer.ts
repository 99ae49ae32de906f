import { type Author, assert } from "../base/index.ts";
import type { Pacing } from "../consensus/index.ts";
import type { PbftConfig } from "./config.ts";

/** A reachable primary has this many leader timeouts to order a pending request: a batch takes three rounds. */
const leaderTimeoutsPerView = 4;
/** The timeout doubles with each view that orders nothing, at most this many times. */
const doublingsMax = 10;

/** The parts of the agreement that the timer reads. */
interface AgreementState {
  readonly view: number;
  readonly isActive: boolean;
  readonly primary: Author;
  /** Batches up to this index are wanted, even without payload. */
  readonly wantedUntil: number;
  readonly chain: { readonly accepted: { readonly index: number } };
  readonly requests: { readonly oldest: { readonly sinceMs: number } | undefined };
  /** View changes for this view or later ones. */
  readonly viewChanges: { from(view: number): readonly { readonly view: number }[] };
}

/** What the host has to do about its view. */
interface TimerResult {
  /** The view to change to; `undefined` if the host stays in its view. */
  readonly view: number | undefined;
  readonly wakeAtMs: number | undefined;
  /** True once in each timeout, after half of it. */
  readonly isHalfOver: boolean;
}

/**
 * Decides when a view has failed: its primary did not order the longest-pending request in time, regardless of its
 * author. f writers alone never end a view. Once f+1 have sent view changes, all honest writers follow. A host that is
 * alone in suspecting the primary waits for them.
 */
export class ViewTimer {
  readonly #config: PbftConfig;
  readonly #pacing: Pacing;
  /** Writers that get less time as primary. Bound: the writers. */
  suspected: ReadonlySet<Author> = new Set();
  #failedViews = 0;
  #view = 0;
  /** When the view started or, before that, when a quorum began to wait for it. */
  #sinceMs: number | undefined;
  /** Since when the next batch is wanted without payload. */
  #wantedSinceMs: number | undefined;
  #retransmittedMs = Number.NEGATIVE_INFINITY;

  constructor(config: PbftConfig, pacing: Pacing) {
    assert(config.quorum > config.f, "a quorum has an honest writer");
    this.#config = config;
    this.#pacing = pacing;
  }

  /** How long a view may take to order a pending request, milliseconds. */
  get timeoutMs(): number {
    return (
      leaderTimeoutsPerView *
      this.#pacing.leaderTimeoutMs *
      2 ** Math.min(this.#failedViews, doublingsMax)
    );
  }

  /** Resets the timeout to its shortest value, because a batch was ordered. */
  onProgress(): void {
    this.#failedViews = 0;
    this.#wantedSinceMs = undefined;
  }

  poll(
    agreement: AgreementState,
    {
      reachable,
      monotonicMs,
    }: { readonly reachable: ReadonlySet<Author>; readonly monotonicMs: number },
  ): TimerResult {
    const { view, isActive, primary } = agreement;
    if (view !== this.#view) {
      this.#view = view;
      this.#sinceMs = undefined;
    }
    const viewToJoin = this.#viewToJoin(agreement);
    assert(
      viewToJoin === undefined || viewToJoin > view,
      "a host joins others in later views only",
    );
    if (viewToJoin !== undefined)
      return { view: viewToJoin, wakeAtMs: undefined, isHalfOver: false };
    const startMs = this.#startMs(agreement, monotonicMs);
    if (startMs === undefined) return { view: undefined, wakeAtMs: undefined, isHalfOver: false };
    const isSuspected = !reachable.has(primary) || this.suspected.has(primary);
    const durationMs = isSuspected && isActive ? this.#pacing.leaderTimeoutMs : this.timeoutMs;
    const endMs = startMs + durationMs;
    if (monotonicMs >= endMs) {
      this.#failedViews++;
      return { view: view + 1, wakeAtMs: undefined, isHalfOver: false };
    }
    const halfMs = startMs + durationMs / 2;
    const isHalfOver = monotonicMs >= halfMs && this.#retransmittedMs < halfMs;
    if (isHalfOver) this.#retransmittedMs = monotonicMs;
    const wakeAtMs = monotonicMs < halfMs ? halfMs : endMs;
    assert(wakeAtMs > monotonicMs, "a view that lasts is polled again later");
    return { view: undefined, wakeAtMs, isHalfOver };
  }

  /** The highest view for which f+1 others have sent view changes: one of them is honest. */
  #viewToJoin(agreement: AgreementState): number | undefined {
    const views = agreement.viewChanges
      .from(agreement.view + 1)
      .map(({ view }) => view)
      .sort((a, b) => b - a);
    return views[this.#config.f];
  }

  /** When the timeout of the current view starts; `undefined` while nothing waits for the view. */
  #startMs(agreement: AgreementState, monotonicMs: number): number | undefined {
    if (!agreement.isActive) {
      // Alone, this host would leave one view after the other and be of no use in any.
      if (agreement.viewChanges.from(agreement.view).length < this.#config.quorum) return undefined;
      this.#sinceMs ??= monotonicMs;
      return this.#sinceMs;
    }
    this.#sinceMs ??= monotonicMs;
    const { oldest } = agreement.requests;
    const isWanted = agreement.wantedUntil > agreement.chain.accepted.index;
    this.#wantedSinceMs = isWanted ? (this.#wantedSinceMs ?? monotonicMs) : undefined;
    const pendingSinceMs = Math.min(oldest?.sinceMs ?? Infinity, this.#wantedSinceMs ?? Infinity);
    return Number.isFinite(pendingSinceMs) ? Math.max(pendingSinceMs, this.#sinceMs) : undefined;
  }
}
