import { bigEndian, limits, type PublicKey, readBigEndian } from "../../../core/base/index.ts";
import { encode, fields, list, natural, read, type Shape } from "../../../core/codec/index.ts";
import { lineageOf, type Network } from "../../../core/committee/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";

/** Consecutive epochs in which this host is a writer. Later writers ask it for the registers of that time. */
export interface Period {
  readonly since: number;
  /** The epoch whose committee has what this host lacks: the previous one, or its own if it lost its disk. */
  readonly of: number;
  /** Whether this host has all registers of that time. */
  readonly isReady: boolean;
}

interface Kept {
  /** The newest epoch that the host has entered, or -1. */
  readonly entered: number;
  /** Whether the registers here are being removed, because others have them. */
  readonly isGivingUp: boolean;
  readonly periods: readonly Period[];
}

const key = "m/periods";
const wholeKey = "m/whole";
/** Periods that are kept. The oldest ones are dropped. */
const periodsMax = 64;

const periodShape: Shape<Period> = (value, what) => {
  const [since, of, isReady] = fields(3)(value, what);
  return {
    since: natural(limits.epochsMax)(since, `${what}.since`),
    of: natural(limits.epochsMax)(of, `${what}.of`),
    isReady: isReady === true,
  };
};

const keptShape: Shape<Kept> = (value, what) => {
  const [epochs, isGivingUp, periods] = fields(3)(value, what);
  return {
    entered: natural(limits.epochsMax)(epochs, `${what}.epochs`) - 1,
    isGivingUp: isGivingUp === true,
    periods: list(periodShape, periodsMax)(periods, what),
  };
};

/**
 * Tracks the periods in which this host is or was a writer. Other writers may ask it for the registers of that time.
 * Stored beside the registers.
 */
export class Periods {
  readonly #store: StateStore;
  readonly #self: PublicKey;
  /** Bound: at most one per two epochs of the group. */
  #runs: readonly { readonly since: number; readonly until: number }[] = [];
  /** As in the store. Every request looks at it. */
  #kept: Kept | undefined;

  constructor(store: StateStore, self: PublicKey) {
    this.#store = store;
    this.#self = self;
    const stored = store.get(key);
    const said = stored && read(stored, keptShape, "periods");
    this.#kept = said?.ok === true ? said.value : undefined;
  }

  #keep({ entered, isGivingUp, periods }: Kept): void {
    const values = periods.map(({ since, of, isReady }) => [since, of, isReady]);
    this.#store.write([[key, encode([entered + 1, isGivingUp, values])]]);
    this.#kept = { entered, isGivingUp, periods };
  }

  /** Whether the host has entered an epoch with this store before. */
  get isKnown(): boolean {
    return this.#kept !== undefined;
  }

  get isGivingUp(): boolean {
    return this.#kept?.isGivingUp === true;
  }

  get all(): readonly Period[] {
    return this.#kept?.periods ?? [];
  }

  /**
   * The host has everything that was written before this epoch. A writer that continues may have missed a write that
   * others stored, until it has asked them.
   */
  get whole(): number {
    const stored = this.#store.get(wholeKey);
    // Earlier releases did not keep this number, and counted every writer that continued.
    return stored === undefined ? (this.#kept?.entered ?? 0) : readBigEndian(stored);
  }

  #keepWhole(epoch: number): void {
    this.#store.write([[wholeKey, bigEndian(epoch, 6)]]);
  }

  /** Records that everything written before an epoch is here. */
  completeUntil(epoch: number): void {
    if (epoch > this.whole) this.#keepWhole(epoch);
  }

  /**
   * The epoch whose committee may have what this host missed while it served on: the last one to whose successor a new
   * writer came. `undefined` if none came since {@link whole}.
   */
  missedIn(network: Network): number | undefined {
    for (let next = network; next.epoch > this.whole; ) {
      const before = next.parent?.network;
      if (before?.group !== network.group) return undefined;
      const old = new Set(before.writers.map(({ nodeKey }) => nodeKey));
      if (next.writers.some(({ nodeKey }) => !old.has(nodeKey))) return before.epoch;
      next = before;
    }
    return undefined;
  }

  /**
   * Records that the host enters an epoch. If it skipped epochs in which it was a writer too, it has the same duties
   * for those. `isWhole`: the disk has lost nothing.
   */
  enter(network: Network, isWhole: boolean): void {
    this.#runs = runsOf(network, this.#self);
    const { epoch } = network;
    const isMember = this.#runs.at(-1)?.until === epoch;
    if (isMember && this.#store.get(wholeKey) === undefined)
      this.#keepWhole(Math.max(0, this.whole));
    const before = (isWhole ? this.#kept : undefined) ?? {
      entered: isWhole ? -1 : epoch - 1,
      periods: [],
    };
    const fresh = this.#runs.filter(
      ({ since, until }) => until > before.entered && before.periods.at(-1)?.since !== since,
    );
    const periods = fresh.map(({ since }): Period => {
      if (!isWhole) return { since, of: epoch, isReady: false };
      // The first writers of the network start without registers.
      return { since, of: Math.max(0, since - 1), isReady: since === 0 };
    });
    const all = [...before.periods, ...periods].slice(-periodsMax);
    this.#keep({ entered: epoch, isGivingUp: false, periods: all });
  }

  /** Records that everything of a period is here. */
  complete({ since, of }: Period): void {
    const kept = this.#kept;
    if (kept === undefined) return;
    this.completeUntil(Math.max(since, of));
    const periods = kept.periods.map((one) =>
      one.since === since ? { ...one, isReady: true } : one,
    );
    this.#keep({ ...kept, periods });
  }

  /** Returns the period that includes an epoch, if the host was a writer then and knows of it. */
  covering(epoch: number): Period | undefined {
    const run = this.#runs.find(({ since, until }) => since <= epoch && epoch <= until);
    return this.all.find(({ since }) => since === run?.since);
  }

  /** Records that others need nothing from this host any more. `isOver`: its registers are all removed. */
  giveUp(isOver: boolean): void {
    const { entered = -1 } = this.#kept ?? {};
    this.#keep({ entered, isGivingUp: !isOver, periods: [] });
    this.#store.write([[wholeKey, undefined]]);
  }
}

/** Returns the runs of consecutive epochs of the group in which this host is a writer. */
function runsOf(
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
