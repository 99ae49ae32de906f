import { setMaxListeners } from "node:events";
import { CodedError, compareText } from "../../../core/base/index.ts";
import { epochOf, lineageOf, type Network } from "../../../core/committee/index.ts";
import { registerKeys, type TransferTrust } from "../../../core/register/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { pause, type RegisterWay } from "../../client/registers/index.ts";
import { Offers } from "./offers.ts";
import { Walk } from "./walk.ts";

/** Interval between two checks whether everything is here, milliseconds. */
const lookMs = 20;
/** After a committee was lost, the transfer ends once nothing has arrived for so long, milliseconds. */
const lostMs = 30_000;
/** Time for which a member that has answered counts as reachable, milliseconds. */
const heardForMs = 5000;

/** Progress of a new server of registers. */
export interface ArrivalProgress {
  /** Number of registers and proposals taken over so far. */
  readonly taken: number;
  /** Everything up to this key is here. */
  readonly until: string;
}

/** Members of one committee. `needed` of them must have delivered everything. */
interface Circle {
  readonly needed: number;
  readonly walks: readonly Walk[];
}

/**
 * Transfers the registers of a committee to a host that takes over from it. The members acknowledge nothing more in
 * that epoch, and for everything that they acknowledged, any quorum of them has an honest member that knows it. Names
 * become ready one after the other.
 */
export class Arrival {
  readonly #trust: TransferTrust;
  readonly #self: string;
  readonly #store: StateStore;
  readonly #way: RegisterWay;
  readonly #nowMs: () => number;
  readonly #stop = new AbortController();
  /** Bound: two: the previous committee and the present one. */
  readonly #circles: Circle[] = [];
  /** Whether a committee was lost since the epoch in question. */
  readonly #isLost: boolean;
  #taken = 0;
  #movedMs: number;

  /**
   * `of`: the epoch whose committee is asked: an earlier one, or the present one if this member lost its disk. `hasOwn`:
   * this host was a member too, and has everything that it acknowledged.
   */
  constructor(options: {
    readonly trust: TransferTrust;
    readonly of: number;
    readonly hasOwn: boolean;
    /** Node key of this host. */
    readonly self: string;
    readonly store: StateStore;
    readonly way: RegisterWay;
    readonly nowMs: () => number;
  }) {
    const { trust, of, hasOwn } = options;
    const committee = epochOf(trust.network, of);
    if (committee === undefined) throw new CodedError("INTERNAL", `epoch ${of} is not known here`);
    this.#trust = trust;
    this.#self = options.self;
    this.#store = options.store;
    this.#way = options.way;
    this.#nowMs = options.nowMs;
    this.#movedMs = options.nowMs();
    this.#isLost = lineageOf(trust.network).some(
      ({ group, epoch, parent }) =>
        group === trust.network.group && epoch > of && parent?.at.refounded !== undefined,
    );
    setMaxListeners(0, this.#stop.signal);
    // A single writer that lost its disk has nobody to ask.
    const others = committee.writers.filter(({ nodeKey }) => nodeKey !== this.#self).length;
    this.#ask(committee, Math.min(committee.quorum - Number(hasOwn), others));
    if (of < trust.network.epoch) this.#askOwn();
  }

  get progress(): ArrivalProgress {
    const reached = this.#circles.map(({ needed, walks }) => {
      if (needed === 0) return registerKeys.end;
      const furthest = walks.map((walk) => walk.reached).sort((a, b) => compareText(b, a));
      return furthest[needed - 1] ?? "";
    });
    return { taken: this.#taken, until: reached.sort(compareText).at(-1) ?? "" };
  }

  stop(): void {
    this.#stop.abort();
  }

  /** Resolves with true once everything is here and durable, or with false if the transfer was stopped. */
  async run(): Promise<boolean> {
    const { signal } = this.#stop;
    while (!signal.aborted && !this.#isComplete) await pause(this.#way, lookMs, signal);
    const isComplete = !signal.aborted;
    this.stop();
    return isComplete;
  }

  get #isComplete(): boolean {
    if (this.progress.until === registerKeys.end) return true;
    if (!this.#isLost) return false;
    if (this.#isCutOff) this.#movedMs = this.#nowMs();
    return this.#nowMs() - this.#movedMs > lostMs;
  }

  /** Whether too few present members answer. Silence then says nothing about what they have. */
  get #isCutOff(): boolean {
    const { needed = 0, walks = [] } = this.#circles.at(-1) ?? {};
    const isThere = ({ reached, heardMs }: Walk): boolean =>
      reached === registerKeys.end || this.#nowMs() - heardMs < heardForMs;
    return walks.filter(isThere).length < Math.min(needed, walks.length);
  }

  #ask(committee: Network, needed: number): void {
    const { signal } = this.#stop;
    const trail = {
      ...{ committee, trust: this.#trust, store: this.#store, way: this.#way, signal },
      nowMs: this.#nowMs,
      offers: new Offers(this.#store, committee.faults.f),
      onTaken: (): void => {
        this.#taken++;
        this.#movedMs = this.#nowMs();
      },
    };
    const others = committee.writers.filter(({ nodeKey }) => nodeKey !== this.#self);
    const walks = others.map(({ index }) => new Walk(trail, Number(index)));
    this.#circles.push({ needed, walks });
    for (const walk of walks) void walk.run();
  }

  /**
   * Asks the present committee too. Old members drop their registers once a quorum of the present ones has everything,
   * and are turned off some day. Present members answer once they have what was written before this epoch, also while
   * they were away. So one honest one suffices, which is among f+1. In this epoch, the newcomer has acknowledged nothing
   * yet.
   */
  #askOwn(): void {
    const { network } = this.#trust;
    this.#ask(network, network.faults.f + 1);
  }
}
