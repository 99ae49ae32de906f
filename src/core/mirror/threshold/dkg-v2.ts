import { defined, hasRule, limits, type Steps } from "../../base/index.ts";
import { configurationDigest } from "../../committee/index.ts";
import { quorumOf } from "../../consensus/index.ts";
import { offenceKey } from "../governance/convictions.ts";
import { stateKeys } from "../keys.ts";
import { chooseFallbacks } from "./fallbacks.ts";
import { judgeComplaint } from "./key-evidence.ts";
import { type Committee, excludedDealers, excludedWriters, onKeyFault } from "./key-offenders.ts";
import {
  type DkgRules,
  dealingsNeeded,
  dealingWork,
  emptySession,
  fallbacksMax,
  type KeyRecords,
} from "./key-records.ts";
import {
  type DkgSession,
  isForSession,
  openSessions,
  readSharings,
  type Sharings,
} from "./key-sessions.ts";
import type { SessionRecord, Sharing, ThresholdKey } from "./key-state.ts";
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

/** Marks a dealing as proven false, or all of a writer's blames of one dealing. */
function falseMessageKey(message: SignedThresholdMessage): string {
  return offenceKey(
    isKind(message, "blames")
      ? `false-blame ${message.epoch} ${message.index} ${message.body.dealing}`
      : `false-dealing ${thresholdMessageId(message)}`,
  );
}

type NamedKey = readonly [name: string, key: ThresholdKey];

/** How long a session with all its dealings waits for the last confirmations. Order time, milliseconds. */
const confirmMs = 2000;

/** Counts the writers that have confirmed their shares, or are faulty and need not confirm. */
function countSettled(
  key: ThresholdKey,
  { confirmed }: Pick<Sharing, "confirmed">,
  committee: Committee,
): number {
  return new Set([...confirmed, ...excludedWriters(key, committee)]).size;
}

/** The writers that must have shares so that t remain, although f of them lie and c crash. */
export function holdersNeeded({ configuration: { faults }, state }: Committee): number {
  // Without faulty writers, no share is wrong.
  const crashes = faults.f > 0 && hasRule("keptFallbacks", state) ? faults.c : 0;
  return quorumOf(faults) + faults.f + crashes;
}

/** Whether the honest writers alone can sign with these shares, even if f of the confirmations are false. */
export function isConfirmed(
  key: ThresholdKey,
  shares: Pick<Sharing, "confirmed">,
  committee: Committee,
): boolean {
  return (
    shares.confirmed.size >= quorumOf(committee.configuration.faults) &&
    countSettled(key, shares, committee) >= holdersNeeded(committee)
  );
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
  if (isNew && key.dkg?.allowsAbsent !== true && !isConfirmed(key, session, committee))
    return undefined;
  return (
    session.completeSinceMs + (countSettled(key, session, committee) === faults.n ? 0 : confirmMs)
  );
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
    return isKind(message, "blames") ? yield* this.#onBlame(message, key) : "UNKNOWN_MESSAGE";
  }

  *#onDealing(message: KeyMessage<"deals">, key: ThresholdKey): Steps<string | undefined> {
    const { ledger, config } = this.#records;
    const { configuration } = config;
    const { key: name, index, body } = message;
    if (body.to !== configurationDigest(configuration)) return "OTHER_EPOCH";
    const dealers = defined(config.configurationOf(message.epoch), "the sender was verified");
    if (excludedDealers(key, dealers, this.#view).includes(index)) return "KNOWN_LIAR";
    // A faulty dealer can give a writer the same share in two sharings. That writer's dealing then serves both sessions.
    const matching = this.#read(name)
      .sessions.filter((session) => isForSession(message, session, ledger.state))
      .slice(0, hasRule("sharedDealings", ledger.state) ? undefined : 1);
    if (matching.length === 0) return "OTHER_SHARE";
    const needed = (session: DkgSession): number => dealingsNeeded(session.source, session, config);
    const sessions = matching.filter(
      (one) => one.dealings.size < needed(one) && !one.dealings.has(index),
    );
    if (sessions.length === 0) return "KNOWN_SHARE";
    if (this.#isProvenFalse(message)) return "KNOWN_LIAR";
    yield dealingWork * Math.ceil(configuration.members.length / 4);
    if (!isDealingSound(message, configuration)) {
      this.#rememberFalse(message);
      const about = new Uint8Array(0);
      return void onKeyFault(ledger, config, { message, about, offender: message });
    }
    for (const session of sessions) {
      const dealings = new Map([...session.dealings, [index, message]]);
      const completeSinceMs =
        dealings.size === needed(session) ? Math.max(1, ledger.state.tsMs) : 0;
      this.#records.setSession(session.storeKey, { ...session, dealings, completeSinceMs });
    }
    this.#records.setKey(name, key);
    return undefined;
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
    else this.#updateCurrent([name, key], { ...shares, confirmed });
    this.#records.setKey(name, key);
    return undefined;
  }

  #updateCurrent([name, key]: NamedKey, current: Sharing): void {
    this.#records.setSharing(stateKeys.currentSharing(name), current);
    if (current.faulty.size === 0 && isConfirmed(key, current, this.#view))
      this.#records.setFallbacks(name, []);
  }

  *#onBlame(message: KeyMessage<"blames">, key: ThresholdKey): Steps<string | undefined> {
    const { ledger, config } = this.#records;
    const { key: name, index, body } = message;
    // Signing does not rely on the share of an excluded writer.
    if (excludedWriters(key, this.#view).includes(index) || this.#isProvenFalse(message))
      return "KNOWN_LIAR";
    const affected = this.#accusedIn(message);
    const [shares] = affected;
    const dealing = shares?.dealings.get(body.dealer);
    if (shares === undefined || dealing === undefined) return "NOT_PENDING";
    if (shares.confirmed.has(index) || shares.faulty.has(body.dealer)) return "KNOWN_SHARE";
    yield 3 * dealingWork;
    const offender = judgeComplaint(message, dealing, {
      to: config.configuration,
      ordered: ledger.state,
    });
    const isImport = dealing.index === 0;
    if (!isImport)
      onKeyFault(ledger, config, { message, about: encodeThresholdMessage(dealing), offender });
    this.#rememberFalse(offender);
    if (offender !== dealing) return "NOT_PROVEN";
    // Only its owner can deal an imported key. Once the key is in use, the holders of valid shares reshare it.
    if (isImport && key.round === 0) return void this.#records.forget(name);
    for (const one of affected) this.#removeDealing([name, key], one, body.dealer);
    if (isImport) this.#records.setKey(name, key);
    return undefined;
  }

  /** A false message is not judged again. Its sender is not always excluded, and a pardon readmits it. */
  #rememberFalse(message: SignedThresholdMessage): void {
    const { ledger } = this.#records;
    const rule = isKind(message, "blames") ? "boundedRepeats" : "containedShareFaults";
    if (hasRule(rule, ledger.state)) ledger.writes.set(falseMessageKey(message), new Uint8Array(0));
  }

  #isProvenFalse(message: SignedThresholdMessage): boolean {
    return this.#records.ledger.get(falseMessageKey(message)) !== undefined;
  }

  /** The open sessions and the current shares that contain the dealing which a blame accuses. */
  #accusedIn({ key, body }: KeyMessage<"blames">): readonly (DkgSession | Sharing)[] {
    const { current, sessions } = this.#read(key);
    const candidates =
      current?.epoch === this.#view.configuration.epoch ? [...sessions, current] : sessions;
    return candidates.filter(({ dealings }) => {
      const dealing = dealings.get(body.dealer);
      return (
        dealing !== undefined &&
        isV2Message(dealing) &&
        thresholdMessageId(dealing) === body.dealing
      );
    });
  }

  /** A session continues without the invalid dealing. Installed shares keep signing until a resharing replaces them. */
  #removeDealing(key: NamedKey, shares: DkgSession | Sharing, dealer: number): void {
    if (!("storeKey" in shares))
      return this.#updateCurrent(key, { ...shares, faulty: new Set([...shares.faulty, dealer]) });
    const dealings = new Map([...shares.dealings].filter(([index]) => index !== dealer));
    this.#records.setSession(shares.storeKey, { ...emptySession(shares.epoch), dealings });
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
    const hasOffence = ledger.events.some(
      ({ type }) => type === "convicted" || type === "share-fault",
    );
    // Most batches end here, without decoding anything.
    if (!hasSession && !hasOffence) return;
    const { sessions, current, fallbacks } = this.#read(name);
    const due = sessions.filter((one) => tsMs >= (finishesAtMs(key, one, this.#view) ?? Infinity));
    if (due.some((session) => this.#finish([name, key], session, { current, fallbacks }))) return;
    if (hasOffence && fallbacks.length > 0 && current?.epoch === this.#view.configuration.epoch)
      this.#updateCurrent([name, key], current);
  }

  /** Installs the shares of a session that is due. Returns false if the key has no room for another fallback. */
  #finish([name, key]: NamedKey, session: DkgSession, { current, fallbacks }: Sharings): boolean {
    const isFinal = current === undefined || isConfirmed(key, session, this.#view);
    const kept = isFinal ? [] : chooseFallbacks([...fallbacks, current], session, this.#records);
    if (kept !== undefined) this.#records.install([name, key], session, kept);
    else if (session.isHeldBack !== true) {
      // Only more confirmations can finish it, so the writers must stop advancing order time.
      this.#records.setSession(session.storeKey, { ...session, isHeldBack: true });
      this.#records.setKey(name, key);
    }
    return kept !== undefined;
  }
}
