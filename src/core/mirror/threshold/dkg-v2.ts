import { Author, defined, limits, type PublicKey, type Steps } from "../../base/index.ts";
import { configurationDigest, type EpochConfiguration } from "../../committee/index.ts";
import { quorumOf } from "../../consensus/index.ts";
import { stateKeys } from "../keys.ts";
import type { MirrorState } from "../state.ts";
import { judgeComplaint } from "./key-evidence.ts";
import {
  type DkgRules,
  dealingsNeeded,
  dealingWork,
  fallbacksMax,
  type KeyRecords,
  resharesOwnShare,
} from "./key-records.ts";
import {
  type DkgSession,
  excludedDealers,
  openSessions,
  readSharings,
  type Sharings,
} from "./key-sessions.ts";
import { excludedMax, type SessionRecord, type Sharing, type ThresholdKey } from "./key-state.ts";
import {
  encodeThresholdMessage,
  isDealingSound,
  isKind,
  isV2Message,
  type KeyMessage,
  type SignedThresholdMessage,
  thresholdMessageId,
  transcriptDigest,
} from "./messages.ts";
import { areSameRecipients } from "./share-keys.ts";

/** How long a session with all its dealings waits for the last confirmations. Order time, milliseconds. */
const confirmMs = 2000;

interface Committee {
  readonly configuration: EpochConfiguration;
  readonly state: Pick<MirrorState, "convicted">;
}

/** Counts the writers that have confirmed their shares, or are convicted and need not confirm. */
function countSettled(
  { confirmed }: Pick<Sharing, "confirmed">,
  { state, configuration }: Committee,
): number {
  return configuration.members.filter(
    (_, i) => confirmed.has(i + 1) || state.convicted.has(Author(i)),
  ).length;
}

/** Whether the honest writers alone can sign with these shares, even if f of the confirmations are false. */
export function isConfirmed(shares: Pick<Sharing, "confirmed">, committee: Committee): boolean {
  const { faults } = committee.configuration;
  const quorum = quorumOf(faults);
  return shares.confirmed.size >= quorum && countSettled(shares, committee) >= quorum + faults.f;
}

/** The order time at which a session finishes; `undefined` while it lacks dealings or confirmations. */
export function finishesAtMs(
  key: ThresholdKey,
  session: SessionRecord,
  committee: Committee,
): number | undefined {
  const { faults } = committee.configuration;
  if (session.completeSinceMs === 0 || session.confirmed.size < quorumOf(faults)) return undefined;
  // A new key has no earlier sharing to fall back on. For an imported key, the owner dealt valid shares to enough
  // writers.
  const isNew = key.round === 0 && !session.dealings.has(0);
  if (isNew && key.dkg?.allowsAbsent !== true && !isConfirmed(session, committee)) return undefined;
  return session.completeSinceMs + (countSettled(session, committee) === faults.n ? 0 : confirmMs);
}

/**
 * The DKG (PedPoP) and resharing from protocol version 2 on (`docs/spec/threshold-keys.md`). A missing complaint never
 * counts as a confirmation: a new key waits for confirmations, and a reshared key keeps an earlier sharing until it has
 * them.
 */
export class DkgV2 implements DkgRules {
  readonly #records: KeyRecords;

  constructor(records: KeyRecords) {
    this.#records = records;
  }

  get #view(): Committee & Parameters<typeof openSessions>[2] {
    const { ledger, config } = this.#records;
    const get = (storeKey: string): Uint8Array | undefined => ledger.get(storeKey);
    return { state: ledger.state, configuration: config.configuration, get };
  }

  #read(name: string): Sharings & { readonly sessions: readonly DkgSession[] } {
    const sharings = readSharings(name, this.#view);
    return { ...sharings, sessions: openSessions(name, sharings, this.#view) };
  }

  *execute(message: SignedThresholdMessage, key: ThresholdKey): Steps<string | undefined> {
    if (!isV2Message(message)) return "UNKNOWN_MESSAGE";
    yield dealingWork;
    if (isKind(message, "deals")) return yield* this.#onDealing(message, key);
    if (isKind(message, "confirms")) return this.#onConfirmation(message, key);
    return isKind(message, "blames") ? this.#onBlame(message, key) : "UNKNOWN_MESSAGE";
  }

  #senderNodeKey({ epoch, index }: SignedThresholdMessage): PublicKey {
    const member = this.#records.config.configurationOf(epoch)?.members[index - 1];
    return defined(member, "the sender of a message was verified").nodeKey;
  }

  *#onDealing(message: KeyMessage<"deals">, key: ThresholdKey): Steps<string | undefined> {
    const { ledger, config } = this.#records;
    const { configuration } = config;
    const { key: name, index, body } = message;
    if (body.to !== configurationDigest(configuration)) return "OTHER_EPOCH";
    if (excludedDealers(key, configuration.epoch).includes(this.#senderNodeKey(message)))
      return "KNOWN_LIAR";
    const session = this.#read(name).sessions.find((candidate) => isForSession(message, candidate));
    if (session === undefined) return "OTHER_SHARE";
    const needed = dealingsNeeded(session.source, session, config);
    if (session.dealings.size >= needed || session.dealings.has(index)) return "KNOWN_SHARE";
    yield dealingWork * Math.ceil(configuration.members.length / 4);
    if (!isDealingSound(message, configuration)) {
      ledger.events.push({ type: "false-part", message, subject: new Uint8Array(0) });
      return this.#exclude(message, key);
    }
    const dealings = new Map([...session.dealings, [index, message]]);
    const completeSinceMs = dealings.size === needed ? Math.max(1, ledger.state.tsMs) : 0;
    this.#records.setSession(session.storeKey, { ...session, dealings, completeSinceMs });
    this.#records.setKey(name, key);
    return undefined;
  }

  /** Ignores a dealer's further dealings in this epoch, so that it cannot make the writers reshare forever. */
  #exclude(dealing: SignedThresholdMessage, key: ThresholdKey): undefined {
    const { epoch } = this.#records.config.configuration;
    const dealers = new Set([...excludedDealers(key, epoch), this.#senderNodeKey(dealing)]);
    const excluded = [...dealers].slice(-excludedMax);
    const allowsAbsent = key.dkg?.allowsAbsent === true;
    this.#records.setKey(dealing.key, { ...key, dkg: { allowsAbsent, excluded, epoch } });
  }

  #onConfirmation(
    { key: name, index, body }: KeyMessage<"confirms">,
    key: ThresholdKey,
  ): string | undefined {
    const { current, sessions } = this.#read(name);
    const hasTranscript = ({ dealings }: Pick<Sharing, "dealings">): boolean =>
      transcriptDigest(dealings) === body.transcript;
    const session = sessions.find(
      (candidate) => candidate.completeSinceMs > 0 && hasTranscript(candidate),
    );
    const isLate = current?.epoch === this.#view.configuration.epoch && hasTranscript(current);
    const shares = isLate ? current : session;
    if (shares === undefined) return "OTHER_SHARE";
    if (shares.confirmed.has(index)) return "KNOWN_SHARE";
    const confirmed = new Set([...shares.confirmed, index]);
    if ("storeKey" in shares) this.#records.setSession(shares.storeKey, { ...shares, confirmed });
    else this.#updateCurrent(name, { ...shares, confirmed });
    this.#records.setKey(name, key);
    return undefined;
  }

  #updateCurrent(name: string, current: Sharing): void {
    this.#records.setSharing(stateKeys.currentSharing(name), current);
    if (current.faulty.size === 0 && isConfirmed(current, this.#view))
      this.#records.setFallbacks(name, []);
  }

  #onBlame(message: KeyMessage<"blames">, key: ThresholdKey): string | undefined {
    const { ledger, config } = this.#records;
    const { key: name, index, body } = message;
    // Signing does not rely on the share of a convicted writer.
    if (ledger.state.convicted.has(Author(index - 1))) return "KNOWN_LIAR";
    const { current, sessions } = this.#read(name);
    const candidates =
      current?.epoch === config.configuration.epoch ? [...sessions, current] : sessions;
    const shares = candidates.find(({ dealings }) => {
      const dealing = dealings.get(body.dealer);
      return (
        dealing !== undefined &&
        isV2Message(dealing) &&
        thresholdMessageId(dealing) === body.dealing
      );
    });
    const dealing = shares?.dealings.get(body.dealer);
    if (shares === undefined || dealing === undefined) return "NOT_PENDING";
    if (shares.confirmed.has(index) || shares.faulty.has(body.dealer)) return "KNOWN_SHARE";
    const isProven = judgeComplaint(message, dealing, config.configuration) === dealing;
    const isImport = dealing.index === 0;
    if (!isImport)
      ledger.events.push({ type: "false-part", message, subject: encodeThresholdMessage(dealing) });
    if (!isProven) return "NOT_PROVEN";
    // Only its owner can deal an imported key. Once the key is in use, the holders of valid shares reshare it.
    if (isImport && key.round === 0) return void this.#records.forget(name);
    this.#removeDealing(name, shares, body.dealer);
    return isImport ? void this.#records.setKey(name, key) : this.#exclude(dealing, key);
  }

  /** A session continues without the invalid dealing. Installed shares keep signing until a resharing replaces them. */
  #removeDealing(name: string, shares: DkgSession | Sharing, dealer: number): void {
    if (!("storeKey" in shares))
      return this.#updateCurrent(name, { ...shares, faulty: new Set([...shares.faulty, dealer]) });
    const dealings = new Map([...shares.dealings].filter(([index]) => index !== dealer));
    const session = { ...shares, dealings, confirmed: new Set<number>(), completeSinceMs: 0 };
    this.#records.setSession(shares.storeKey, session);
  }

  advance(name: string, key: ThresholdKey): void {
    const { ledger } = this.#records;
    const { tsMs, policy } = ledger.state;
    if (key.round === 0 && policy.publishers.length >= limits.publishersMax) return;
    const repairs = Array.from({ length: fallbacksMax }, (_, slot) =>
      stateKeys.repairSession(name, slot),
    );
    const hasSession = [stateKeys.dkgSession(name), ...repairs].some((storeKey) =>
      ledger.get(storeKey),
    );
    const hasConviction = ledger.events.some(({ type }) => type === "convicted");
    // Most batches end here, without decoding anything.
    if (!hasSession && !hasConviction) return;
    const { sessions, ...sharings } = this.#read(name);
    const finished = sessions.find(
      (session) => tsMs >= (finishesAtMs(key, session, this.#view) ?? Infinity),
    );
    if (finished !== undefined)
      return this.#records.install(
        [name, key],
        finished,
        this.#chooseFallbacks(finished, sharings),
      );
    const { current, fallbacks } = sharings;
    if (hasConviction && fallbacks.length > 0 && current?.epoch === this.#view.configuration.epoch)
      this.#updateCurrent(name, current);
  }

  /**
   * Chooses the sharings from which resharing can be repeated if a share of the finished session turns out to be
   * invalid. It is unknown which confirmations were false. So a sharing is dropped only if the same writers have
   * confirmed a newer one, or if there are too many. In that case the one with the fewest confirmations by current
   * writers is dropped.
   */
  #chooseFallbacks(finished: DkgSession, { current, fallbacks }: Sharings): readonly Sharing[] {
    if (current === undefined || isConfirmed(finished, this.#view)) return [];
    const { configuration, configurationOf } = this.#records.config;
    const confirmers = ({
      epoch,
      confirmed,
    }: Pick<Sharing, "epoch" | "confirmed">): readonly PublicKey[] =>
      (configurationOf(epoch)?.members ?? []).flatMap(({ nodeKey }, i) =>
        confirmed.has(i + 1) ? [nodeKey] : [],
      );
    const newest = confirmers(finished);
    // The oldest sharing has no fallback: it is the last one that was fully confirmed, or the key's first one.
    const retained = [...fallbacks, current].filter(
      (sharing, i) => i === 0 || !confirmers(sharing).every((key) => newest.includes(key)),
    );
    if (retained.length <= fallbacksMax) return retained;
    const writers = new Set(configuration.members.map(({ nodeKey }) => nodeKey));
    const counts = retained.map(
      (sharing) => confirmers(sharing).filter((key) => writers.has(key)).length,
    );
    return retained.toSpliced(counts.indexOf(Math.min(...counts)), 1);
  }
}

/** Whether a dealing is encrypted to a session's recipients and, in a resharing, shares the dealer's own share. */
function isForSession({ epoch, index, body }: KeyMessage<"deals">, session: DkgSession): boolean {
  const { source, recipients } = session;
  if (!areSameRecipients(body.encryption?.recipients, recipients)) return false;
  if (source === undefined) return epoch === session.epoch;
  return epoch === source.epoch && resharesOwnShare(body, source, index);
}
