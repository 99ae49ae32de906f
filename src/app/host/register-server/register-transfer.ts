import { setMaxListeners } from "node:events";
import { CodedError, compareText, limits } from "../../../core/base/index.ts";
import { epochOf, lineageOf, type Network } from "../../../core/committee/index.ts";
import {
  type RegisterView,
  registerKeys,
  type TransferTrust,
} from "../../../core/register/index.ts";
import { pause, type RegisterTransport } from "../../client/registers/index.ts";
import type { GroupCommit } from "./group-commit.ts";
import { InventoryScan } from "./inventory-scan.ts";
import { Offers } from "./offers.ts";
import { isLostSince } from "./periods.ts";

/** Interval between two checks whether the transfer is complete, milliseconds. */
const pollMs = 20;
/**
 * After a committee was lost, the transfer ends after `maxMs`. Each new record extends that time by its size, up to
 * `maxMs` from now.
 */
const idleTimeout = { maxMs: 30_000, msPerByte: 2 };
/** How long a member counts as reachable after it has responded, milliseconds. */
const reachableForMs = 5000;

/** For members that may have a part of the registers, or be in other hands. */
const neverEnough = Number.POSITIVE_INFINITY;

/** Progress of a state transfer to a new register server. */
export interface RegisterTransferProgress {
  /** Number of records and proposals transferred so far. */
  readonly transferred: number;
  /** Everything up to this key has been transferred. */
  readonly until: string;
}

/** The source of a transfer, and the means to fetch from it. */
export interface RegisterTransferOptions {
  readonly trust: TransferTrust;
  /** The epoch whose committee is the source: an earlier one, or the current one if this member lost its disk. */
  readonly sourceEpoch: number;
  /** This host was a member too, and has everything that it acknowledged. */
  readonly wasMember: boolean;
  /** This host has lost writes that it acknowledged. */
  readonly isRecovering?: boolean;
  /** Node key of this host. */
  readonly self: string;
  readonly view: RegisterView;
  readonly commit: GroupCommit;
  readonly transport: RegisterTransport;
  readonly nowMs: () => number;
}

/** Members of one committee. `needed` of them must have delivered everything. */
interface SourceCommittee {
  readonly needed: number;
  readonly scans: readonly InventoryScan[];
}

/**
 * State transfer: fetches the registers of a committee for a host that succeeds it. The members acknowledge nothing
 * more in that epoch, and any quorum of them includes an honest member that knows each acknowledged write. Names become
 * ready in key order.
 */
export class RegisterTransfer {
  readonly #trust: TransferTrust;
  readonly #self: string;
  readonly #view: RegisterView;
  readonly #commit: GroupCommit;
  readonly #transport: RegisterTransport;
  readonly #nowMs: () => number;
  readonly #stop = new AbortController();
  /** Bound: the committee of the source epoch, one for each later change of writers, and `committeeWritersMax` earlier ones. */
  readonly #sources: SourceCommittee[] = [];
  /** Whether no quorum has every write any more. The transfer then collects what is left, until nothing more arrives. */
  readonly #isTimed: boolean;
  #transferred = 0;
  #deadlineMs: number;

  /** Starts the scans. */
  constructor(options: RegisterTransferOptions) {
    const { trust, sourceEpoch, wasMember } = options;
    const committee = epochOf(trust.network, sourceEpoch);
    if (committee === undefined)
      throw new CodedError("INTERNAL", `epoch ${sourceEpoch} is unknown to this host`);
    this.#trust = trust;
    this.#self = options.self;
    this.#view = options.view;
    this.#commit = options.commit;
    this.#transport = options.transport;
    this.#nowMs = options.nowMs;
    this.#deadlineMs = options.nowMs() + idleTimeout.maxMs;
    setMaxListeners(0, this.#stop.signal);
    const others = committee.writers.filter(({ nodeKey }) => nodeKey !== this.#self).length;
    const isLost = isLostSince(trust.network, sourceEpoch);
    // A sole writer that lost its disk has no other source than the writers before it.
    this.#isTimed = isLost || (options.isRecovering === true && others === 0);
    if (this.#isTimed) this.#fetchFromFormer(committee);
    const needed = Math.min(committee.quorum - Number(wasMember), others);
    if (others > 0) this.#fetchFrom(committee, isLost ? neverEnough : needed);
    else if (this.#sources.length === 0) this.#fetchFrom(committee, 0);
    if (options.isRecovering && !isLost) this.#recoverFromCurrent(sourceEpoch);
    else this.#fetchFromLater(sourceEpoch);
  }

  get progress(): RegisterTransferProgress {
    const reached = this.#sources.map(({ needed, scans }) => {
      if (needed === 0) return registerKeys.end;
      const furthest = scans.map((scan) => scan.reached).sort((a, b) => compareText(b, a));
      return furthest[needed - 1] ?? "";
    });
    return { transferred: this.#transferred, until: reached.sort(compareText).at(-1) ?? "" };
  }

  stop(): void {
    this.#stop.abort();
  }

  /** Resolves with true once everything is transferred and durable, or with false if the transfer was stopped. */
  async run(): Promise<boolean> {
    const { signal } = this.#stop;
    while (!signal.aborted && !this.#isComplete) await pause(this.#transport, pollMs, signal);
    const isComplete = !signal.aborted;
    this.stop();
    if (isComplete)
      for (const scan of this.#sources.flatMap(({ scans }) => scans)) scan.forgetCursor();
    return isComplete;
  }

  get #isComplete(): boolean {
    if (this.progress.until === registerKeys.end) return true;
    if (!this.#isTimed) return false;
    if (this.#isCutOff) this.#extendDeadline(Number.POSITIVE_INFINITY);
    return this.#nowMs() > this.#deadlineMs;
  }

  #extendDeadline(ms: number): void {
    this.#deadlineMs = Math.min(this.#deadlineMs + ms, this.#nowMs() + idleTimeout.maxMs);
  }

  /** Whether too few current members respond. An idle transfer then does not mean that they have nothing more. */
  get #isCutOff(): boolean {
    const { needed = 0, scans = [] } = this.#sources.at(-1) ?? {};
    const isReachable = ({ reached, lastResponseMs }: InventoryScan): boolean =>
      reached === registerKeys.end || this.#nowMs() - lastResponseMs < reachableForMs;
    return (
      needed < neverEnough && scans.filter(isReachable).length < Math.min(needed, scans.length)
    );
  }

  #fetchFrom(
    committee: Network,
    needed: number,
    { epoch = this.#trust.network.epoch, members = committee.writers } = {},
  ): void {
    const { signal } = this.#stop;
    const { f } = committee.faults;
    const context = {
      committee,
      trust: this.#trust,
      epoch,
      view: this.#view,
      commit: this.#commit,
      transport: this.#transport,
      signal,
      nowMs: this.#nowMs,
      offers: new Offers(this.#view, needed === neverEnough ? committee.writers.length : f),
      isTimed: this.#isTimed,
      onTransferred: (newBytes: number): void => {
        this.#transferred++;
        this.#extendDeadline(newBytes * idleTimeout.msPerByte);
      },
    };
    const others = members.filter(({ nodeKey }) => nodeKey !== this.#self);
    const scans = others.map(({ index }) => new InventoryScan(context, Number(index)));
    this.#sources.push({ needed, scans });
    for (const scan of scans) void scan.run();
  }

  /** Writers that left before a committee may still have registers that it never received. */
  #fetchFromFormer(committee: Network): void {
    const known = new Set([this.#self, ...committee.writers.map(({ nodeKey }) => nodeKey)]);
    const knownMax = known.size + limits.committeeWritersMax;
    for (const earlier of lineageOf(committee).toReversed()) {
      if (earlier.group !== committee.group || known.size >= knownMax) return;
      const members = earlier.writers.filter(({ nodeKey }) => !known.has(nodeKey));
      for (const { nodeKey } of members) known.add(nodeKey);
      if (members.length > 0) this.#fetchFrom(earlier, neverEnough, { members });
    }
  }

  /** Unless a writer has joined, members do not fetch what they missed. So only a quorum of them has every write. */
  #recoverFromCurrent(sourceEpoch: number): void {
    const { network } = this.#trust;
    const others = network.writers.filter(({ nodeKey }) => nodeKey !== this.#self).length;
    if (sourceEpoch < network.epoch && others > 0)
      this.#fetchFrom(network, Math.min(network.quorum, others));
  }

  /**
   * Fetches from later committees too. Old members drop their registers once a quorum of a later epoch has everything,
   * and that need not be the current epoch. Members respond for their own epoch only once they have every write from
   * before it, including those that they missed. So one honest member suffices, and f+1 include one.
   */
  #fetchFromLater(sourceEpoch: number): void {
    const { network } = this.#trust;
    const keysOf = ({ writers }: Network): string => String(writers.map(({ nodeKey }) => nodeKey));
    let previous = "";
    for (const later of lineageOf(network)) {
      if (later.group !== network.group || later.epoch <= sourceEpoch) continue;
      const isSame = keysOf(later) === previous && later.epoch < network.epoch;
      previous = keysOf(later);
      if (isSame) continue;
      if (isLostSince(network, later.epoch)) this.#fetchFrom(later, neverEnough);
      else this.#fetchFrom(later, later.faults.f + 1, { epoch: later.epoch });
    }
  }
}
