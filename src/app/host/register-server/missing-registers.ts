import type { Network } from "../../../core/committee/index.ts";
import { registerKeys } from "../../../core/register/index.ts";
import { isRecovery, type Periods } from "./periods.ts";
import {
  RegisterTransfer,
  type RegisterTransferOptions,
  type RegisterTransferProgress,
} from "./register-transfer.ts";

type Source = Pick<RegisterTransferOptions, "sourceEpoch" | "isRecovering" | "wasMember">;

interface MissingOptions {
  readonly network: Network;
  readonly periods: Periods;
  readonly isWriter: boolean;
  /** The epoch since which the store may be an old copy. */
  readonly doubtedEpoch: number | undefined;
  /** What all transfers have in common. */
  readonly transfer: Omit<RegisterTransferOptions, keyof Source>;
  /** Called once a transfer has removed the doubt. */
  readonly onConfirmed: (() => Promise<void>) | undefined;
  /** Awaited before a period counts as complete. */
  readonly activate: (() => Promise<void>) | undefined;
}

/** What a host lacks when it enters an epoch. Fetches it, and tells which names have arrived. */
export class MissingRegisters {
  readonly #options: MissingOptions;
  #doubtedEpoch: number | undefined;
  #unsafeEpoch: number | undefined;
  /** One transfer runs at a time. */
  #running: RegisterTransfer | undefined;
  /** Fetches registers that this host needs before it can serve them. */
  #transfer: RegisterTransfer | undefined;
  /** Fetches what this host lacks for the current epoch, if that is the unsafe one. */
  #catchUp: RegisterTransfer | undefined;
  #isStopped = false;
  #fetching: Promise<void> = Promise.resolve();

  constructor(options: MissingOptions) {
    this.#options = options;
    this.#doubtedEpoch = options.doubtedEpoch;
    this.#unsafeEpoch = options.periods.firstUnsafeEpoch(options.network);
  }

  get doubtedEpoch(): number | undefined {
    return this.#doubtedEpoch;
  }

  /** See {@link Periods.firstUnsafeEpoch}. */
  get unsafeEpoch(): number | undefined {
    return this.#unsafeEpoch;
  }

  /** Progress of the transfer from earlier writers, while there is one. */
  get progress(): RegisterTransferProgress | undefined {
    return this.#transfer?.progress;
  }

  /** Whether the host may have missed writes to a name while it stayed in a committee that has changed. */
  isUnsafe(name: string | undefined): boolean {
    return this.#unsafeEpoch !== undefined && !hasArrived(this.#catchUp, name);
  }

  /** Whether the last transfer that the host needs has brought a name. */
  hasArrived(name: string | undefined): boolean {
    const isLastOne = this.#options.periods.all.filter(({ isReady }) => !isReady).length === 1;
    return this.#doubtedEpoch === undefined && isLastOne && hasArrived(this.#transfer, name);
  }

  start(): void {
    // A disk error stops the host anyway.
    this.#fetching = this.#fetchAll().catch(() => undefined);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#running?.stop();
    await this.#fetching;
    [this.#transfer, this.#catchUp] = [undefined, undefined];
  }

  /**
   * Fetches the oldest period first. Past periods count too: later writers fetch them from this host, which may itself
   * have to fetch them from later writers.
   */
  async #fetchAll(): Promise<void> {
    const { activate, periods, transfer } = this.#options;
    if (!(await this.#removeDoubt())) return;
    for (const period of periods.all.filter(({ isReady }) => !isReady)) {
      if (!(await this.#fetchUnsafe(period.since))) return;
      const { sourceEpoch } = period;
      this.#transfer = this.#open({
        sourceEpoch,
        isRecovering: isRecovery(period),
        wasMember: false,
      });
      if (!(await this.#run(this.#transfer))) return;
      await activate?.();
      this.#transfer = undefined;
      periods.complete(period);
      await transfer.commit.sync();
    }
    if (await this.#fetchUnsafe()) await this.#fetchMissed();
  }

  /** Returns false if it was stopped, as the next methods do. */
  async #removeDoubt(): Promise<boolean> {
    const sourceEpoch = this.#doubtedEpoch;
    if (sourceEpoch === undefined) return true;
    this.#transfer = this.#open({ sourceEpoch, isRecovering: true, wasMember: false });
    if (!(await this.#run(this.#transfer))) return false;
    await this.#options.transfer.commit.sync();
    await this.#options.onConfirmed?.();
    [this.#transfer, this.#doubtedEpoch] = [undefined, undefined];
    return true;
  }

  /** Fetches what this host missed before committees that were refounded or changed, up to an epoch. */
  async #fetchUnsafe(before = Number.POSITIVE_INFINITY): Promise<boolean> {
    const { network, periods } = this.#options;
    const refounded = periods.uncollectedEpoch(network, before - 1);
    if (refounded !== undefined) {
      if (!(await this.#run(this.#backfill(refounded - 1)))) return false;
      await this.#completeUntil(refounded);
    }
    for (;;) {
      const epoch = periods.firstUnsafeEpoch(network);
      this.#unsafeEpoch = epoch;
      if (epoch === undefined || epoch >= before) return !this.#isStopped;
      const transfer = this.#backfill(epoch - 1);
      this.#catchUp = epoch === network.epoch ? transfer : undefined;
      if (!(await this.#run(transfer))) return false;
      await this.#completeUntil(epoch);
    }
  }

  /** Fetches what this host missed while it stayed a writer. */
  async #fetchMissed(): Promise<void> {
    const { isWriter, network, periods } = this.#options;
    if (!isWriter) return;
    const missedEpoch = periods.missedEpoch(network);
    if (missedEpoch === undefined || (await this.#run(this.#backfill(missedEpoch))))
      await this.#completeUntil(network.epoch);
  }

  async #completeUntil(epoch: number): Promise<void> {
    this.#options.periods.completeUntil(epoch);
    await this.#options.transfer.commit.sync();
  }

  #backfill(sourceEpoch: number): RegisterTransfer {
    return this.#open({ sourceEpoch, wasMember: true });
  }

  #open(source: Source): RegisterTransfer {
    return new RegisterTransfer({ ...this.#options.transfer, ...source });
  }

  #run(transfer: RegisterTransfer): Promise<boolean> {
    this.#running = transfer;
    if (this.#isStopped) transfer.stop();
    return transfer.run();
  }
}

function hasArrived(transfer: RegisterTransfer | undefined, name: string | undefined): boolean {
  return name !== undefined && (transfer?.progress.until ?? "") > registerKeys.after(name);
}
