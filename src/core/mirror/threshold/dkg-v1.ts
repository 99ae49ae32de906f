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

/** Order time after the beginning of an epoch until which its writers can complain of a share, milliseconds. */
const complainMs = 1_800_000;

/** Order time from which the confirmations of a quorum finish a session that has all its dealings. */
export function quorumSufficesAtMs({ round }: JointKey, { enoughMs }: Handover): number {
  return enoughMs + (round === 0 ? 600_000 : 2000);
}

/**
 * Key generation and resharing in protocol version 1. It is frozen: every release must compute the same state from the
 * history of a network. It takes silence for consent, and its complaints leak shares; `sharing-v2.ts` replaces it.
 */
export class SharingV1 implements SharingRules {
  readonly #records: KeyRecords;

  constructor(records: KeyRecords) {
    this.#records = records;
  }

  get #epoch(): number {
    return this.#records.config.configuration.epoch;
  }

  #now(name: string): Custody | undefined {
    return this.#records.sharing(stateKeys.jointNow(name));
  }

  #next(name: string): Handover {
    return handoverTo(this.#records.ledger.get(stateKeys.jointNext(name)), this.#epoch);
  }

  #setNext(name: string, next: Handover): void {
    this.#records.setSession(stateKeys.jointNext(name), next);
  }

  *execute(message: SignedJointWord, key: JointKey): Steps<string | undefined> {
    if (isKind(message, "deals")) return yield* this.#onDeals(message, key);
    if (isKind(message, "agrees")) return this.#onAgrees(message, key);
    if (isKind(message, "complains")) return yield* this.#onComplains(message, key);
    return "UNKNOWN_MESSAGE";
  }

  *#onDeals(word: KeyMessage<"deals">, key: JointKey): Steps<string | undefined> {
    const { ledger, config } = this.#records;
    const { key: name, place, says } = word;
    const [now, next] = [this.#now(name), this.#next(name)];
    if (key.round > 0 && key.epoch === this.#epoch) return "NOT_PENDING";
    if (says.to !== configurationDigest(config.configuration)) return "OTHER_EPOCH";
    if (next.liars.has(place)) return "KNOWN_LIAR";
    const needed = dealingsNeeded(now, next, config);
    if (next.dealings.size >= needed || next.dealings.has(place)) return "KNOWN_SHARE";
    yield dealingWork;
    const liars = new Set([...next.liars, place]);
    if (!isDealingSound(word, config.configuration)) {
      this.#setNext(name, { ...next, liars });
      ledger.events.push({ type: "false-part", word, about: new Uint8Array(0) });
      return undefined;
    }
    if (now !== undefined && !isShareOf(says, now, place)) {
      this.#setNext(name, { ...next, liars });
      return "OTHER_SHARE";
    }
    const dealings = new Map([...next.dealings, [place, word]]);
    const enoughMs = dealings.size === needed ? ledger.state.tsMs : 0;
    this.#setNext(name, { ...next, dealings, enoughMs });
    this.#records.setKey(name, key);
    return undefined;
  }

  /** Whether the previous holders still have their shares, so that a complaint about the current ones counts. */
  #isCorrectable({ epoch }: JointKey): boolean {
    const { ledger, config } = this.#records;
    return epoch === this.#epoch && ledger.state.tsMs <= config.startMs + complainMs;
  }

  #onAgrees(
    { key: name, round, place, says }: KeyMessage<"agrees">,
    key: JointKey,
  ): string | undefined {
    const isLate = round !== key.round;
    if (isLate && key.epoch !== this.#epoch) return "OTHER_EPOCH";
    const [now, next] = [this.#now(name), this.#next(name)];
    const shares = isLate ? now : next;
    const isEnough = isLate || next.enoughMs > 0;
    if (shares === undefined || !isEnough || !areDealers(shares, says.dealers))
      return "OTHER_SHARE";
    if (shares.agreed.has(place)) return "KNOWN_SHARE";
    const agreed = new Set([...shares.agreed, place]);
    if (now !== undefined && isLate) {
      this.#records.setSharing(stateKeys.jointNow(name), { ...now, agreed });
      // Nobody can complain any more.
      if (agreed.size === now.holders.keys.length)
        this.#records.setSharing(stateKeys.jointBefore(name), undefined);
    } else this.#setNext(name, { ...next, agreed });
    this.#records.setKey(name, key);
    this.#finishIfDue(name);
    return undefined;
  }

  *#onComplains(word: KeyMessage<"complains">, key: JointKey): Steps<string | undefined> {
    const { ledger, config } = this.#records;
    const { key: name, says, round } = word;
    const isLate = round !== key.round;
    if (isLate && !this.#isCorrectable(key)) return "OTHER_EPOCH";
    const dealt = (isLate ? this.#now(name) : this.#next(name))?.dealings.get(says.dealer);
    if (dealt === undefined || jointWordId(dealt) !== says.dealing) return "NOT_PENDING";
    yield dealingWork;
    const liar = liarIn(word, dealt, config.configuration);
    // There is nobody else from whom the writers could get an imported key.
    if (dealt.place === 0) return liar === word ? "NOT_PROVEN" : void this.#records.forget(name);
    ledger.events.push({ type: "false-part", word, about: encodeJointWord(dealt) });
    if (liar === word) return undefined;
    return isLate ? this.#revert(name, key, says.dealer) : this.#exclude(name, key, says.dealer);
  }

  /** Removes a liar's dealing. Another writer deals instead. */
  #exclude(name: string, key: JointKey, liar: number): undefined {
    const next = this.#next(name);
    const dealings = new Map([...next.dealings].filter(([place]) => place !== liar));
    const liars = new Set([...next.liars, liar]);
    this.#setNext(name, { ...next, dealings, liars, agreed: new Set(), enoughMs: 0 });
    this.#records.setKey(name, key);
  }

  /** Has the previous holders reshare once more, without those that dealt wrong shares. */
  #revert(name: string, key: JointKey, liar: number): string | undefined {
    const liars = new Set([...(this.#now(name)?.liars ?? []), liar]);
    const before = this.#records.sharing(stateKeys.jointBefore(name));
    if (before === undefined) return "NOT_PENDING";
    this.#records.setSharing(stateKeys.jointNow(name), before);
    this.#records.setSharing(stateKeys.jointBefore(name), undefined);
    this.#setNext(name, { ...emptySession(this.#epoch), liars });
    this.#records.signings.forgetOpen(name);
    this.#records.setKey(name, { ...key, epoch: before.epoch, round: key.round + 1 });
    return undefined;
  }

  /** Installs the new shares once all holders have confirmed them, or a quorum has and the others had time to. */
  #finishIfDue(name: string): void {
    const { jointKeys, tsMs, convicted, policy } = this.#records.ledger.state;
    const key = jointKeys.get(name);
    const next = this.#next(name);
    if (key === undefined || next.enoughMs === 0) return;
    const holders = signersOf(this.#records.config.configuration);
    const isAll = holders.keys.every((_, i) => next.agreed.has(i + 1) || convicted.has(Author(i)));
    const isTime = next.agreed.size >= holders.needs && tsMs >= quorumSufficesAtMs(key, next);
    const isNamed = key.round > 0 || policy.publishers.length < limits.publishersMax;
    if ((!isAll && !isTime) || !isNamed) return;
    const now = this.#now(name);
    this.#records.install([name, key], next, isAll || now === undefined ? [] : [now]);
  }

  advance(name: string, key: JointKey): void {
    const before = stateKeys.jointBefore(name);
    if (key.round === 0 || key.epoch !== this.#epoch) this.#finishIfDue(name);
    else if (!this.#isCorrectable(key) && this.#records.ledger.get(before))
      this.#records.setSharing(before, undefined);
  }
}

/** Whether these writers, and no others, dealt the shares. */
function areDealers({ dealings }: Pick<Custody, "dealings">, dealers: readonly number[]): boolean {
  return dealings.size === dealers.length && dealers.every((place) => dealings.has(place));
}
