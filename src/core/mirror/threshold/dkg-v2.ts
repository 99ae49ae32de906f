import { Author, defined, limits, type PublicKey, type Steps } from "../../base/index.ts";
import { configurationDigest, type EpochConfiguration } from "../../committee/index.ts";
import { quorumOf } from "../../consensus/index.ts";
import { stateKeys } from "../keys.ts";
import type { MirrorState } from "../state.ts";
import { liarIn } from "./key-evidence.ts";
import {
  dealingsNeeded,
  dealingWork,
  fallbacksMax,
  isShareOf,
  type KeyRecords,
  type SharingRules,
} from "./key-records.ts";
import { excludedIn, type Session, type Sharings, sessionsOf, sharingsOf } from "./key-sessions.ts";
import { type Custody, excludedMax, type Handover, type JointKey } from "./key-state.ts";
import {
  encodeJointWord,
  isDealingSound,
  isDkgMessage,
  isKind,
  jointWordId,
  type KeyMessage,
  type SignedJointWord,
  transcriptOf,
} from "./messages.ts";
import { areSameRecipients } from "./share-keys.ts";

/** Order time for which a complete session waits for the last confirmations, milliseconds. */
const confirmMs = 2000;

interface Committee {
  readonly configuration: EpochConfiguration;
  readonly state: Pick<MirrorState, "convicted">;
}

/** Number of writers that confirmed their shares, or are convicted and need not. */
function settled({ agreed }: Pick<Custody, "agreed">, { state, configuration }: Committee): number {
  return configuration.members.filter((_, i) => agreed.has(i + 1) || state.convicted.has(Author(i)))
    .length;
}

/** Whether honest writers alone can sign with these shares, although f of the confirmations may be lies. */
export function isConfirmed(shares: Pick<Custody, "agreed">, committee: Committee): boolean {
  const { faults } = committee.configuration;
  const quorum = quorumOf(faults);
  return shares.agreed.size >= quorum && settled(shares, committee) >= quorum + faults.f;
}

/** Order time from which a session is finished; `undefined` while it lacks dealings or confirmations. */
export function finishesAtMs(
  key: JointKey,
  session: Handover,
  committee: Committee,
): number | undefined {
  const { faults } = committee.configuration;
  if (session.enoughMs === 0 || session.agreed.size < quorumOf(faults)) return undefined;
  // A new key has no earlier sharing to fall back on. The owner of an imported one has dealt right shares to enough writers.
  const isNew = key.round === 0 && !session.dealings.has(0);
  if (isNew && key.dkg?.allowsAbsent !== true && !isConfirmed(session, committee)) return undefined;
  return session.enoughMs + (settled(session, committee) === faults.n ? 0 : confirmMs);
}

/**
 * Key generation and resharing from protocol version 2 on (`docs/spec/threshold-keys.md`). Silence is never consent: a
 * new key waits for the confirmations, and a reshared key keeps an earlier sharing until it has them.
 */
export class SharingV2 implements SharingRules {
  readonly #records: KeyRecords;

  constructor(records: KeyRecords) {
    this.#records = records;
  }

  get #view(): Committee & Parameters<typeof sessionsOf>[2] {
    const { ledger, config } = this.#records;
    const get = (storeKey: string): Uint8Array | undefined => ledger.get(storeKey);
    return { state: ledger.state, configuration: config.configuration, get };
  }

  #read(name: string): Sharings & { readonly sessions: readonly Session[] } {
    const sharings = sharingsOf(name, this.#view);
    return { ...sharings, sessions: sessionsOf(name, sharings, this.#view) };
  }

  *execute(message: SignedJointWord, key: JointKey): Steps<string | undefined> {
    if (!isDkgMessage(message)) return "UNKNOWN_MESSAGE";
    yield dealingWork;
    if (isKind(message, "deals")) return yield* this.#onDealing(message, key);
    if (isKind(message, "confirms")) return this.#onConfirmation(message, key);
    return isKind(message, "blames") ? this.#onBlame(message, key) : "UNKNOWN_MESSAGE";
  }

  #nodeKeyOf({ epoch, place }: SignedJointWord): PublicKey {
    const member = this.#records.config.configurationOf(epoch)?.members[place - 1];
    return defined(member, "the sender of a message was verified").nodeKey;
  }

  *#onDealing(message: KeyMessage<"deals">, key: JointKey): Steps<string | undefined> {
    const { ledger, config } = this.#records;
    const { configuration } = config;
    const { key: name, place, says } = message;
    if (says.to !== configurationDigest(configuration)) return "OTHER_EPOCH";
    if (excludedIn(key, configuration.epoch).includes(this.#nodeKeyOf(message)))
      return "KNOWN_LIAR";
    const session = this.#read(name).sessions.find((one) => isForSession(message, one));
    if (session === undefined) return "OTHER_SHARE";
    const needed = dealingsNeeded(session.source, session, config);
    if (session.dealings.size >= needed || session.dealings.has(place)) return "KNOWN_SHARE";
    yield dealingWork * Math.ceil(configuration.members.length / 4);
    if (!isDealingSound(message, configuration)) {
      ledger.events.push({ type: "false-part", word: message, about: new Uint8Array(0) });
      return this.#exclude(message, key);
    }
    const dealings = new Map([...session.dealings, [place, message]]);
    const enoughMs = dealings.size === needed ? Math.max(1, ledger.state.tsMs) : 0;
    this.#records.setSession(session.storeKey, { ...session, dealings, enoughMs });
    this.#records.setKey(name, key);
    return undefined;
  }

  /** Ignores a dealer's further dealings in this epoch, so that it cannot make the writers reshare forever. */
  #exclude(dealing: SignedJointWord, key: JointKey): undefined {
    const { epoch } = this.#records.config.configuration;
    const dealers = new Set([...excludedIn(key, epoch), this.#nodeKeyOf(dealing)]);
    const excluded = [...dealers].slice(-excludedMax);
    const allowsAbsent = key.dkg?.allowsAbsent === true;
    this.#records.setKey(dealing.key, { ...key, dkg: { allowsAbsent, excluded, epoch } });
  }

  #onConfirmation(
    { key: name, place, says }: KeyMessage<"confirms">,
    key: JointKey,
  ): string | undefined {
    const { current, sessions } = this.#read(name);
    const isMeant = ({ dealings }: Pick<Custody, "dealings">): boolean =>
      transcriptOf(dealings) === says.transcript;
    const session = sessions.find((one) => one.enoughMs > 0 && isMeant(one));
    const isLate = current?.epoch === this.#view.configuration.epoch && isMeant(current);
    const shares = isLate ? current : session;
    if (shares === undefined) return "OTHER_SHARE";
    if (shares.agreed.has(place)) return "KNOWN_SHARE";
    const agreed = new Set([...shares.agreed, place]);
    if ("storeKey" in shares) this.#records.setSession(shares.storeKey, { ...shares, agreed });
    else this.#updateCurrent(name, { ...shares, agreed });
    this.#records.setKey(name, key);
    return undefined;
  }

  #updateCurrent(name: string, current: Custody): void {
    this.#records.setSharing(stateKeys.jointNow(name), current);
    if (current.liars.size === 0 && isConfirmed(current, this.#view))
      this.#records.setFallbacks(name, []);
  }

  #onBlame(message: KeyMessage<"blames">, key: JointKey): string | undefined {
    const { ledger, config } = this.#records;
    const { key: name, place, says } = message;
    // Nobody counts on the share of a convicted writer.
    if (ledger.state.convicted.has(Author(place - 1))) return "KNOWN_LIAR";
    const { current, sessions } = this.#read(name);
    const candidates =
      current?.epoch === config.configuration.epoch ? [...sessions, current] : sessions;
    const shares = candidates.find(({ dealings }) => {
      const dealing = dealings.get(says.dealer);
      return (
        dealing !== undefined && isDkgMessage(dealing) && jointWordId(dealing) === says.dealing
      );
    });
    const dealing = shares?.dealings.get(says.dealer);
    if (shares === undefined || dealing === undefined) return "NOT_PENDING";
    if (shares.agreed.has(place) || shares.liars.has(says.dealer)) return "KNOWN_SHARE";
    const isProven = liarIn(message, dealing, config.configuration) === dealing;
    const isImport = dealing.place === 0;
    if (!isImport)
      ledger.events.push({ type: "false-part", word: message, about: encodeJointWord(dealing) });
    if (!isProven) return "NOT_PROVEN";
    // Nobody else can deal an imported key. Once it is in use, the holders of right shares reshare it.
    if (isImport && key.round === 0) return void this.#records.forget(name);
    this.#removeDealing(name, shares, says.dealer);
    return isImport ? void this.#records.setKey(name, key) : this.#exclude(dealing, key);
  }

  /** A session goes on without a wrong dealing. Installed shares keep signing until a resharing replaces them. */
  #removeDealing(name: string, shares: Session | Custody, dealer: number): void {
    if (!("storeKey" in shares))
      return this.#updateCurrent(name, { ...shares, liars: new Set([...shares.liars, dealer]) });
    const dealings = new Map([...shares.dealings].filter(([place]) => place !== dealer));
    const session = { ...shares, dealings, agreed: new Set<number>(), enoughMs: 0 };
    this.#records.setSession(shares.storeKey, session);
  }

  advance(name: string, key: JointKey): void {
    const { ledger } = this.#records;
    const { tsMs, policy } = ledger.state;
    if (key.round === 0 && policy.publishers.length >= limits.publishersMax) return;
    const repairs = Array.from({ length: fallbacksMax }, (_, slot) =>
      stateKeys.jointRepair(name, slot),
    );
    const hasSession = [stateKeys.jointNext(name), ...repairs].some((one) => ledger.get(one));
    const hasConviction = ledger.events.some(({ type }) => type === "convicted");
    // Most batches end here, without decoding anything.
    if (!hasSession && !hasConviction) return;
    const { sessions, ...sharings } = this.#read(name);
    const finished = sessions.find(
      (one) => tsMs >= (finishesAtMs(key, one, this.#view) ?? Infinity),
    );
    if (finished !== undefined)
      return this.#records.install([name, key], finished, this.#fallbacksFor(finished, sharings));
    const { current, fallbacks } = sharings;
    if (hasConviction && fallbacks.length > 0 && current?.epoch === this.#view.configuration.epoch)
      this.#updateCurrent(name, current);
  }

  /**
   * Chooses the sharings from which a finished session can be repeated if one of its shares turns out to be wrong. Nobody
   * knows which confirmations were lies. So a sharing goes only if a newer one has the confirmations of the same writers,
   * or to make room, and then the one with the fewest confirmations by present writers.
   */
  #fallbacksFor(finished: Session, { current, fallbacks }: Sharings): readonly Custody[] {
    if (current === undefined || isConfirmed(finished, this.#view)) return [];
    const { configuration, configurationOf } = this.#records.config;
    const confirmers = ({
      epoch,
      agreed,
    }: Pick<Custody, "epoch" | "agreed">): readonly PublicKey[] =>
      (configurationOf(epoch)?.members ?? []).flatMap(({ nodeKey }, i) =>
        agreed.has(i + 1) ? [nodeKey] : [],
      );
    const newest = confirmers(finished);
    // A sharing without a fallback is the last one that was confirmed, or the first one.
    const kept = [...fallbacks, current].filter(
      (one, i) => i === 0 || !confirmers(one).every((key) => newest.includes(key)),
    );
    if (kept.length <= fallbacksMax) return kept;
    const writers = new Set(configuration.members.map(({ nodeKey }) => nodeKey));
    const counts = kept.map((one) => confirmers(one).filter((key) => writers.has(key)).length);
    return kept.toSpliced(counts.indexOf(Math.min(...counts)), 1);
  }
}

/** Whether a dealing is for the recipients of a session, and shares what its dealer must share there. */
function isForSession({ epoch, place, says }: KeyMessage<"deals">, session: Session): boolean {
  const { source, recipients } = session;
  if (!areSameRecipients(says.encryption?.recipients, recipients)) return false;
  if (source === undefined) return epoch === session.epoch;
  return epoch === source.epoch && isShareOf(says, source, place);
}
