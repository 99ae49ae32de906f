import { Author, limits, type Steps } from "../../base/index.ts";
import { configurationDigest } from "../../committee/index.ts";
import { stateKeys } from "../keys.ts";
import { judgeComplaint } from "./key-evidence.ts";
import {
  type DkgRules,
  dealingsNeeded,
  dealingWork,
  emptySession,
  type KeyRecords,
  resharesOwnShare,
  sessionForEpoch,
} from "./key-records.ts";
import type { SessionRecord, Sharing, ThresholdKey } from "./key-state.ts";
import {
  encodeThresholdMessage,
  isDealingSound,
  isKind,
  type KeyMessage,
  type SignedThresholdMessage,
  thresholdKeyHolders,
  thresholdMessageId,
} from "./messages.ts";

/** For this long after an epoch begins, its writers can complain about a share. Order time, milliseconds. */
const complaintWindowMs = 1_800_000;

/** The order time from which a quorum of confirmations finishes a session that has all its dealings. */
export function quorumSufficesAtMs(
  { round }: ThresholdKey,
  { completeSinceMs }: SessionRecord,
): number {
  return completeSinceMs + (round === 0 ? 600_000 : 2000);
}

/**
 * The DKG and resharing of protocol version 1. They are frozen, because every release must compute the same state from
 * a network's history. This version treats a missing complaint as a confirmation, and its complaints leak shares.
 * `dkg-v2.ts` replaces it.
 */
export class DkgV1 implements DkgRules {
  readonly #records: KeyRecords;

  constructor(records: KeyRecords) {
    this.#records = records;
  }

  get #epoch(): number {
    return this.#records.config.configuration.epoch;
  }

  #currentSharing(name: string): Sharing | undefined {
    return this.#records.sharing(stateKeys.currentSharing(name));
  }

  #session(name: string): SessionRecord {
    return sessionForEpoch(this.#records.ledger.get(stateKeys.dkgSession(name)), this.#epoch);
  }

  #setSession(name: string, session: SessionRecord): void {
    this.#records.setSession(stateKeys.dkgSession(name), session);
  }

  *execute(message: SignedThresholdMessage, key: ThresholdKey): Steps<string | undefined> {
    if (isKind(message, "deals")) return yield* this.#onDealing(message, key);
    if (isKind(message, "agrees")) return this.#onConfirmation(message, key);
    if (isKind(message, "complains")) return yield* this.#onComplaint(message, key);
    return "UNKNOWN_MESSAGE";
  }

  *#onDealing(message: KeyMessage<"deals">, key: ThresholdKey): Steps<string | undefined> {
    const { ledger, config } = this.#records;
    const { key: name, index, body } = message;
    const current = this.#currentSharing(name);
    const session = this.#session(name);
    if (key.round > 0 && key.epoch === this.#epoch) return "NOT_PENDING";
    if (body.to !== configurationDigest(config.configuration)) return "OTHER_EPOCH";
    if (session.faulty.has(index)) return "KNOWN_LIAR";
    const needed = dealingsNeeded(current, session, config);
    if (session.dealings.size >= needed || session.dealings.has(index)) return "KNOWN_SHARE";
    yield dealingWork;
    const faulty = new Set([...session.faulty, index]);
    if (!isDealingSound(message, config.configuration)) {
      this.#setSession(name, { ...session, faulty });
      ledger.events.push({ type: "false-part", message, subject: new Uint8Array(0) });
      return undefined;
    }
    if (current !== undefined && !resharesOwnShare(message, current, ledger.state)) {
      this.#setSession(name, { ...session, faulty });
      return "OTHER_SHARE";
    }
    const dealings = new Map([...session.dealings, [index, message]]);
    const completeSinceMs = dealings.size === needed ? ledger.state.tsMs : 0;
    this.#setSession(name, { ...session, dealings, completeSinceMs });
    this.#records.setKey(name, key);
    return undefined;
  }

  /**
   * Whether the previous holders still have their shares, so that a complaint about the current shares can be acted on.
   */
  #isCorrectable({ epoch }: ThresholdKey): boolean {
    const { ledger, config } = this.#records;
    return epoch === this.#epoch && ledger.state.tsMs <= config.startMs + complaintWindowMs;
  }

  #onConfirmation(
    { key: name, round, index, body }: KeyMessage<"agrees">,
    key: ThresholdKey,
  ): string | undefined {
    const isLate = round !== key.round;
    if (isLate && key.epoch !== this.#epoch) return "OTHER_EPOCH";
    const current = this.#currentSharing(name);
    const session = this.#session(name);
    const shares = isLate ? current : session;
    const hasAllDealings = isLate || session.completeSinceMs > 0;
    if (shares === undefined || !hasAllDealings || !areDealers(shares, body.dealers))
      return "OTHER_SHARE";
    if (shares.confirmed.has(index)) return "KNOWN_SHARE";
    const confirmed = new Set([...shares.confirmed, index]);
    if (current !== undefined && isLate) {
      this.#records.setSharing(stateKeys.currentSharing(name), { ...current, confirmed });
      // Every holder has confirmed, so no complaint can follow.
      if (confirmed.size === current.holders.keys.length)
        this.#records.setSharing(stateKeys.fallbackSharing(name), undefined);
    } else this.#setSession(name, { ...session, confirmed });
    this.#records.setKey(name, key);
    this.#finishIfDue(name);
    return undefined;
  }

  *#onComplaint(message: KeyMessage<"complains">, key: ThresholdKey): Steps<string | undefined> {
    const { ledger, config } = this.#records;
    const { key: name, body, round } = message;
    const isLate = round !== key.round;
    if (isLate && !this.#isCorrectable(key)) return "OTHER_EPOCH";
    const dealing = (isLate ? this.#currentSharing(name) : this.#session(name))?.dealings.get(
      body.dealer,
    );
    if (dealing === undefined || thresholdMessageId(dealing) !== body.dealing) return "NOT_PENDING";
    yield dealingWork;
    const offender = judgeComplaint(message, dealing, {
      to: config.configuration,
      ordered: ledger.state,
    });
    // Only its owner can deal an imported key, so an invalid dealing ends the import.
    if (dealing.index === 0)
      return offender === message ? "NOT_PROVEN" : void this.#records.forget(name);
    ledger.events.push({ type: "false-part", message, subject: encodeThresholdMessage(dealing) });
    if (offender === message) return undefined;
    return isLate ? this.#revert(name, key, body.dealer) : this.#exclude(name, key, body.dealer);
  }

  /** Removes a faulty dealer's dealing. Another writer deals instead. */
  #exclude(name: string, key: ThresholdKey, offender: number): undefined {
    const session = this.#session(name);
    const dealings = new Map([...session.dealings].filter(([index]) => index !== offender));
    const faulty = new Set([...session.faulty, offender]);
    this.#setSession(name, {
      ...session,
      dealings,
      faulty,
      confirmed: new Set(),
      completeSinceMs: 0,
    });
    this.#records.setKey(name, key);
  }

  /** Restores the previous sharing, whose holders then reshare again without the dealers of invalid shares. */
  #revert(name: string, key: ThresholdKey, offender: number): string | undefined {
    const faulty = new Set([...(this.#currentSharing(name)?.faulty ?? []), offender]);
    const previous = this.#records.sharing(stateKeys.fallbackSharing(name));
    if (previous === undefined) return "NOT_PENDING";
    this.#records.setSharing(stateKeys.currentSharing(name), previous);
    this.#records.setSharing(stateKeys.fallbackSharing(name), undefined);
    this.#setSession(name, { ...emptySession(this.#epoch), faulty });
    this.#records.signings.forgetOpen(name);
    this.#records.setKey(name, { ...key, epoch: previous.epoch, round: key.round + 1 });
    return undefined;
  }

  /** Installs the new shares once all holders have confirmed them, or a quorum has and the others have timed out. */
  #finishIfDue(name: string): void {
    const { thresholdKeys, tsMs, convicted, policy } = this.#records.ledger.state;
    const key = thresholdKeys.get(name);
    const session = this.#session(name);
    if (key === undefined || session.completeSinceMs === 0) return;
    const holders = thresholdKeyHolders(this.#records.config.configuration);
    const isUnanimous = holders.keys.every(
      (_, i) => session.confirmed.has(i + 1) || convicted.has(Author(i)),
    );
    const isQuorumDue =
      session.confirmed.size >= holders.threshold && tsMs >= quorumSufficesAtMs(key, session);
    const fitsPolicy = key.round > 0 || policy.publishers.length < limits.publishersMax;
    if ((!isUnanimous && !isQuorumDue) || !fitsPolicy) return;
    const current = this.#currentSharing(name);
    this.#records.install(
      [name, key],
      session,
      isUnanimous || current === undefined ? [] : [current],
    );
  }

  advance(name: string, key: ThresholdKey): void {
    const fallbackKey = stateKeys.fallbackSharing(name);
    if (key.round === 0 || key.epoch !== this.#epoch) this.#finishIfDue(name);
    else if (!this.#isCorrectable(key) && this.#records.ledger.get(fallbackKey))
      this.#records.setSharing(fallbackKey, undefined);
  }
}

/** Whether exactly these writers dealt the shares. */
function areDealers({ dealings }: Pick<Sharing, "dealings">, dealers: readonly number[]): boolean {
  return dealings.size === dealers.length && dealers.every((index) => dealings.has(index));
}
