import { Author, limits, type Steps } from "../../base/index.ts";
import { configurationDigest } from "../../committee/index.ts";
import { stateKeys } from "../keys.ts";
import { liarIn } from "./key-evidence.ts";
import {
  dealingsNeeded,
  dealingWork,
  emptySession,
  handoverTo,
  isShareOf,
  type KeyRecords,
  type SharingRules,
} from "./key-records.ts";
import type { Custody, Handover, JointKey } from "./key-state.ts";
import {
  encodeJointWord,
  isDealingSound,
  isKind,
  jointWordId,
  type KeyMessage,
  type SignedJointWord,
  signersOf,
} from "./messages.ts";

/** For this long after an epoch begins, its writers can complain about a share. Order time, milliseconds. */
const complaintWindowMs = 1_800_000;

/** The order time from which a quorum of confirmations finishes a session that has all its dealings. */
export function quorumSufficesAtMs(
  { round }: JointKey,
  { enoughMs: completeSinceMs }: Handover,
): number {
  return completeSinceMs + (round === 0 ? 600_000 : 2000);
}

/**
 * The DKG and resharing of protocol version 1. They are frozen, because every release must compute the same state from
 * a network's history. This version treats a missing complaint as a confirmation, and its complaints leak shares.
 * `dkg-v2.ts` replaces it.
 */
export class SharingV1 implements SharingRules {
  readonly #records: KeyRecords;

  constructor(records: KeyRecords) {
    this.#records = records;
  }

  get #epoch(): number {
    return this.#records.config.configuration.epoch;
  }

  #currentSharing(name: string): Custody | undefined {
    return this.#records.sharing(stateKeys.jointNow(name));
  }

  #session(name: string): Handover {
    return handoverTo(this.#records.ledger.get(stateKeys.jointNext(name)), this.#epoch);
  }

  #setSession(name: string, session: Handover): void {
    this.#records.setSession(stateKeys.jointNext(name), session);
  }

  *execute(message: SignedJointWord, key: JointKey): Steps<string | undefined> {
    if (isKind(message, "deals")) return yield* this.#onDealing(message, key);
    if (isKind(message, "agrees")) return this.#onConfirmation(message, key);
    if (isKind(message, "complains")) return yield* this.#onComplaint(message, key);
    return "UNKNOWN_MESSAGE";
  }

  *#onDealing(message: KeyMessage<"deals">, key: JointKey): Steps<string | undefined> {
    const { ledger, config } = this.#records;
    const { key: name, place: index, says: body } = message;
    const [current, session] = [this.#currentSharing(name), this.#session(name)];
    if (key.round > 0 && key.epoch === this.#epoch) return "NOT_PENDING";
    if (body.to !== configurationDigest(config.configuration)) return "OTHER_EPOCH";
    if (session.liars.has(index)) return "KNOWN_LIAR";
    const needed = dealingsNeeded(current, session, config);
    if (session.dealings.size >= needed || session.dealings.has(index)) return "KNOWN_SHARE";
    yield dealingWork;
    const faulty = new Set([...session.liars, index]);
    if (!isDealingSound(message, config.configuration)) {
      this.#setSession(name, { ...session, liars: faulty });
      ledger.events.push({ type: "false-part", word: message, about: new Uint8Array(0) });
      return undefined;
    }
    if (current !== undefined && !isShareOf(body, current, index)) {
      this.#setSession(name, { ...session, liars: faulty });
      return "OTHER_SHARE";
    }
    const dealings = new Map([...session.dealings, [index, message]]);
    const completeSinceMs = dealings.size === needed ? ledger.state.tsMs : 0;
    this.#setSession(name, { ...session, dealings, enoughMs: completeSinceMs });
    this.#records.setKey(name, key);
    return undefined;
  }

  /**
   * Whether the previous holders still have their shares, so that a complaint about the current shares can be acted on.
   */
  #isCorrectable({ epoch }: JointKey): boolean {
    const { ledger, config } = this.#records;
    return epoch === this.#epoch && ledger.state.tsMs <= config.startMs + complaintWindowMs;
  }

  #onConfirmation(
    { key: name, round, place: index, says: body }: KeyMessage<"agrees">,
    key: JointKey,
  ): string | undefined {
    const isLate = round !== key.round;
    if (isLate && key.epoch !== this.#epoch) return "OTHER_EPOCH";
    const [current, session] = [this.#currentSharing(name), this.#session(name)];
    const shares = isLate ? current : session;
    const hasAllDealings = isLate || session.enoughMs > 0;
    if (shares === undefined || !hasAllDealings || !areDealers(shares, body.dealers))
      return "OTHER_SHARE";
    if (shares.agreed.has(index)) return "KNOWN_SHARE";
    const confirmed = new Set([...shares.agreed, index]);
    if (current !== undefined && isLate) {
      this.#records.setSharing(stateKeys.jointNow(name), { ...current, agreed: confirmed });
      // Every holder has confirmed, so no complaint can follow.
      if (confirmed.size === current.holders.keys.length)
        this.#records.setSharing(stateKeys.jointBefore(name), undefined);
    } else this.#setSession(name, { ...session, agreed: confirmed });
    this.#records.setKey(name, key);
    this.#finishIfDue(name);
    return undefined;
  }

  *#onComplaint(message: KeyMessage<"complains">, key: JointKey): Steps<string | undefined> {
    const { ledger, config } = this.#records;
    const { key: name, says: body, round } = message;
    const isLate = round !== key.round;
    if (isLate && !this.#isCorrectable(key)) return "OTHER_EPOCH";
    const dealing = (isLate ? this.#currentSharing(name) : this.#session(name))?.dealings.get(
      body.dealer,
    );
    if (dealing === undefined || jointWordId(dealing) !== body.dealing) return "NOT_PENDING";
    yield dealingWork;
    const offender = liarIn(message, dealing, config.configuration);
    // Only its owner can deal an imported key, so an invalid dealing ends the import.
    if (dealing.place === 0)
      return offender === message ? "NOT_PROVEN" : void this.#records.forget(name);
    ledger.events.push({ type: "false-part", word: message, about: encodeJointWord(dealing) });
    if (offender === message) return undefined;
    return isLate ? this.#revert(name, key, body.dealer) : this.#exclude(name, key, body.dealer);
  }

  /** Removes a faulty dealer's dealing. Another writer deals instead. */
  #exclude(name: string, key: JointKey, offender: number): undefined {
    const session = this.#session(name);
    const dealings = new Map([...session.dealings].filter(([index]) => index !== offender));
    const faulty = new Set([...session.liars, offender]);
    this.#setSession(name, { ...session, dealings, liars: faulty, agreed: new Set(), enoughMs: 0 });
    this.#records.setKey(name, key);
  }

  /** Restores the previous sharing, whose holders then reshare again without the dealers of invalid shares. */
  #revert(name: string, key: JointKey, offender: number): string | undefined {
    const faulty = new Set([...(this.#currentSharing(name)?.liars ?? []), offender]);
    const previous = this.#records.sharing(stateKeys.jointBefore(name));
    if (previous === undefined) return "NOT_PENDING";
    this.#records.setSharing(stateKeys.jointNow(name), previous);
    this.#records.setSharing(stateKeys.jointBefore(name), undefined);
    this.#setSession(name, { ...emptySession(this.#epoch), liars: faulty });
    this.#records.signings.forgetOpen(name);
    this.#records.setKey(name, { ...key, epoch: previous.epoch, round: key.round + 1 });
    return undefined;
  }

  /** Installs the new shares once all holders have confirmed them, or a quorum has and the others have timed out. */
  #finishIfDue(name: string): void {
    const { jointKeys, tsMs, convicted, policy } = this.#records.ledger.state;
    const key = jointKeys.get(name);
    const session = this.#session(name);
    if (key === undefined || session.enoughMs === 0) return;
    const holders = signersOf(this.#records.config.configuration);
    const isUnanimous = holders.keys.every(
      (_, i) => session.agreed.has(i + 1) || convicted.has(Author(i)),
    );
    const isQuorumDue =
      session.agreed.size >= holders.needs && tsMs >= quorumSufficesAtMs(key, session);
    const fitsPolicy = key.round > 0 || policy.publishers.length < limits.publishersMax;
    if ((!isUnanimous && !isQuorumDue) || !fitsPolicy) return;
    const current = this.#currentSharing(name);
    this.#records.install(
      [name, key],
      session,
      isUnanimous || current === undefined ? [] : [current],
    );
  }

  advance(name: string, key: JointKey): void {
    const fallbackKey = stateKeys.jointBefore(name);
    if (key.round === 0 || key.epoch !== this.#epoch) this.#finishIfDue(name);
    else if (!this.#isCorrectable(key) && this.#records.ledger.get(fallbackKey))
      this.#records.setSharing(fallbackKey, undefined);
  }
}

/** Whether exactly these writers dealt the shares. */
function areDealers({ dealings }: Pick<Custody, "dealings">, dealers: readonly number[]): boolean {
  return dealings.size === dealers.length && dealers.every((index) => dealings.has(index));
}
