import {
  bigEndian,
  equalBytes,
  limits,
  type PublicKey,
  readBigEndian,
} from "../../../core/base/index.ts";
import { encode, fields, list, natural, read, type Shape } from "../../../core/codec/index.ts";
import { lineageOf, type Network, refoundingsOf } from "../../../core/committee/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";

/** Consecutive epochs in which this host is a writer. Later writers fetch the registers of that time from it. */
export interface WriterPeriod {
  readonly since: number;
  /** The epoch whose committee has what this host lacks: the previous one, or its own if it lost its disk. */
  readonly sourceEpoch: number;
  /** Whether this host has all registers of that time. */
  readonly isReady: boolean;
}

/** Whether the host fetches what it has lost, rather than what was written before it joined. */
export const isRecovery = ({ since, sourceEpoch }: WriterPeriod): boolean => sourceEpoch >= since;

interface StoredPeriods {
  /** The newest epoch that the host has entered, or -1. */
  readonly entered: number;
  /** Whether the local registers are being removed, because later writers have them. */
  readonly isRemoving: boolean;
  readonly periods: readonly WriterPeriod[];
}

const periodsKey = "m/periods";
const completeBeforeKey = "m/whole";
/** Periods that are kept. The oldest ones are dropped. */
const periodsMax = 64;

const periodShape: Shape<WriterPeriod> = (value, what) => {
  const [since, sourceEpoch, isReady] = fields(3)(value, what);
  return {
    since: natural(limits.epochsMax)(since, `${what}.since`),
    sourceEpoch: natural(limits.epochsMax)(sourceEpoch, `${what}.sourceEpoch`),
    isReady: isReady === true,
  };
};

const storedPeriodsShape: Shape<StoredPeriods> = (value, what) => {
  const [epochs, isGivingUp, periods] = fields(3)(value, what);
  return {
    entered: natural(limits.epochsMax)(epochs, `${what}.epochs`) - 1,
    isRemoving: isGivingUp === true,
    periods: list(periodShape, periodsMax)(periods, what),
  };
};

/**
 * Tracks the periods in which this host is or was a writer. Other writers may fetch the registers of those periods from
 * it. Stored beside the registers.
 */
export class Periods {
  readonly #store: StateStore;
  readonly #self: PublicKey;
  /** Bound: at most one per two epochs of the group. */
  #runs: readonly { readonly since: number; readonly until: number }[] = [];
  /** Cached copy of the stored value, because every request reads it. */
  #state: StoredPeriods | undefined;

  constructor(store: StateStore, self: PublicKey) {
    this.#store = store;
    this.#self = self;
    const stored = store.get(periodsKey);
    const decoded = stored && read(stored, storedPeriodsShape, "periods");
    this.#state = decoded?.ok === true ? decoded.value : undefined;
  }

  #save({ entered, isRemoving, periods }: StoredPeriods): void {
    const values = periods.map(({ since, sourceEpoch, isReady }) => [since, sourceEpoch, isReady]);
    this.#write(periodsKey, encode([entered + 1, isRemoving, values]));
    this.#state = { entered, isRemoving, periods };
  }

  /** Whether the host has entered an epoch with this store before. */
  get isKnown(): boolean {
    return this.#state !== undefined;
  }

  get entered(): number {
    return this.#state?.entered ?? -1;
  }

  get isRemoving(): boolean {
    return this.#state?.isRemoving === true;
  }

  get all(): readonly WriterPeriod[] {
    return this.#state?.periods ?? [];
  }

  /**
   * The host has every write from before this epoch. A writer that stays in the committee may have missed a write that
   * others stored, until it has fetched from them.
   */
  get completeBefore(): number {
    const stored = this.#store.get(completeBeforeKey);
    // Earlier releases did not store this number, and counted every writer that stayed as complete.
    return stored === undefined ? (this.#state?.entered ?? 0) : readBigEndian(stored);
  }

  #saveCompleteBefore(epoch: number): void {
    this.#write(completeBeforeKey, bigEndian(epoch, 6));
  }

  /** A restart changes nothing, and so works on a full disk. */
  #write(key: string, value: Uint8Array): void {
    const stored = this.#store.get(key);
    if (stored === undefined || !equalBytes(stored, value)) this.#store.write([[key, value]]);
  }

  /** Records that the host has every write from before an epoch. */
  completeUntil(epoch: number): void {
    if (epoch > this.completeBefore) this.#saveCompleteBefore(epoch);
  }

  /**
   * The epoch whose committee may have writes that this host missed while it stayed a writer. That holds even if the
   * members are the same: one may have been faulty then, and another may be now. `undefined` if it has fetched them.
   */
  missedEpoch(network: Network): number | undefined {
    const { completeBefore } = this;
    // If every member had to store every write, none has missed one.
    const mayHaveMissed = (old: Network): boolean =>
      old.group === network.group && old.epoch >= completeBefore && spareOf(old) > 0;
    return lineageOf(network).slice(0, -1).some(mayHaveMissed) ? network.epoch - 1 : undefined;
  }

  /** The last refounded epoch up to `until` that kept this host, if it has not collected from the survivors since. */
  uncollectedEpoch(network: Network, until: number): number | undefined {
    const isUncollected = ({ epoch }: { readonly epoch: number }): boolean =>
      epoch > this.completeBefore &&
      epoch <= until &&
      (this.covering(epoch)?.since ?? epoch) < epoch;
    return refoundingsOf(network).findLast(isUncollected)?.epoch;
  }

  /**
   * The first epoch since {@link completeBefore} in which the committee changed around this writer. A quorum may then
   * consist of faulty writers and of those that lack a write. The host must not respond for that epoch or a later one until
   * it has fetched.
   */
  firstUnsafeEpoch(network: Network): number | undefined {
    const { completeBefore } = this;
    let previous: Network | undefined;
    for (const one of lineageOf(network)) {
      if (one.group !== network.group || one.epoch < completeBefore) continue;
      const hasStayed = (this.covering(one.epoch)?.since ?? one.epoch) < one.epoch;
      // What a lost committee stored is not guaranteed.
      if (hasStayed && !isRefounded(one) && previous && mayExposeGap(previous, one))
        return one.epoch;
      previous = one;
    }
    return undefined;
  }

  /**
   * Records that the host enters an epoch. If it skipped epochs in which it was a writer too, it must serve the
   * registers of those as well. `lostEpoch` is the source of a recovery; `undefined` if the disk has lost nothing.
   */
  enter(network: Network, lostEpoch: number | undefined): void {
    const isIntact = lostEpoch === undefined;
    this.#runs = writerRuns(network, this.#self);
    const { epoch } = network;
    const isMember = this.#runs.at(-1)?.until === epoch;
    if (isMember && this.#store.get(completeBeforeKey) === undefined)
      this.#saveCompleteBefore(Math.max(0, this.completeBefore));
    const previous = (isIntact ? this.#state : undefined) ?? {
      entered: isIntact ? -1 : epoch - 1,
      periods: [],
    };
    const newRuns = this.#runs.filter(
      ({ since, until }) => until > previous.entered && previous.periods.at(-1)?.since !== since,
    );
    const periods = newRuns.map(({ since }): WriterPeriod => {
      // A host that returns needs what was written while it was away.
      if (lostEpoch !== undefined)
        return { since, sourceEpoch: Math.max(lostEpoch, since - 1), isReady: false };
      // The first writers of the network start without registers.
      return { since, sourceEpoch: Math.max(0, since - 1), isReady: since === 0 };
    });
    const all = [...previous.periods, ...periods].slice(-periodsMax);
    this.#save({ entered: epoch, isRemoving: false, periods: all });
  }

  /** Records that the host has all registers of a period. */
  complete({ since, sourceEpoch }: WriterPeriod): void {
    const state = this.#state;
    if (state === undefined) return;
    this.completeUntil(Math.max(since, sourceEpoch));
    const periods = state.periods.map((period) =>
      period.since === since ? { ...period, isReady: true } : period,
    );
    this.#save({ ...state, periods });
  }

  /** Returns the period that includes an epoch, if the host was a writer then and knows of it. */
  covering(epoch: number): WriterPeriod | undefined {
    const run = this.#runs.find(({ since, until }) => since <= epoch && epoch <= until);
    return this.all.find(({ since }) => since === run?.since);
  }

  /** Records that no writer needs this host's registers any more. `isDone`: all of them have been removed. */
  markRemoval(isDone: boolean): void {
    const { entered = -1 } = this.#state ?? {};
    this.#save({ entered, isRemoving: !isDone, periods: [] });
    this.#saveCompleteBefore(0);
  }
}

/** Whether the group was refounded after an epoch. */
export function isLostSince(network: Network, sourceEpoch: number): boolean {
  return refoundingsOf(network).some(({ epoch }) => epoch > sourceEpoch);
}

/** The number of writers that can miss an acknowledged write. */
const spareOf = ({ writers, quorum }: Network): number => writers.length - quorum;

/** Whether a member of a committee may lack a write, and the next one differs in its members or its fault budget. */
function mayExposeGap(old: Network, next: Network): boolean {
  const shapeOf = ({ writers, quorum, faults }: Network): string =>
    String([quorum, faults.f, ...writers.map(({ nodeKey }) => nodeKey).sort()]);
  return spareOf(old) > 0 && shapeOf(old) !== shapeOf(next);
}

const isRefounded = ({ parent }: Network): boolean => parent?.at.refounded !== undefined;

/** Returns the runs of consecutive epochs of the group in which this host is a writer. */
function writerRuns(
  network: Network,
  self: PublicKey,
): readonly { readonly since: number; readonly until: number }[] {
  const runs: { since: number; until: number }[] = [];
  for (const { group, epoch, writers } of lineageOf(network)) {
    if (group !== network.group || !writers.some(({ nodeKey }) => nodeKey === self)) continue;
    const last = runs.at(-1);
    if (last?.until === epoch - 1) last.until = epoch;
    else runs.push({ since: epoch, until: epoch });
  }
  return runs;
}
