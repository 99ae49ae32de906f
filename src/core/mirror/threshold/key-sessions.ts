import { type Digest, hasRule, type PublicKey } from "../../base/index.ts";
import { encode } from "../../codec/index.ts";
import type { EpochConfiguration } from "../../committee/index.ts";
import { sentBytes, taggedDigest } from "../../crypto/index.ts";
import type { MirrorView } from "../execution.ts";
import { stateKeys } from "../keys.ts";
import type { MirrorState } from "../state.ts";
import {
  emptySession,
  fallbacksMax,
  resharesOwnShare,
  sessionForEpoch,
  vssDealings,
} from "./key-records.ts";
import { decodeSharing, type SessionRecord, type Sharing } from "./key-state.ts";
import type { KeyMessage } from "./messages.ts";
import { announcedRecipients, areSameRecipients } from "./share-keys.ts";

/**
 * The state that determines which DKG sessions are open. Execution and the writers derive the sessions from it
 * identically.
 */
export interface KeyView extends Pick<MirrorView, "get"> {
  readonly state: Pick<MirrorState, "protocol" | "shareKeys">;
  readonly configuration: EpochConfiguration;
}

/** A DKG session that generates a key, or reshares it, for the current committee. */
export interface DkgSession extends SessionRecord {
  readonly storeKey: string;
  /** The sharing whose holders deal; `undefined` for a new key. */
  readonly source: Sharing | undefined;
  /** The keys to which its shares are encrypted; `undefined` for the block keys. */
  readonly recipients: readonly PublicKey[] | undefined;
}

/** The sharings of a key. */
export interface Sharings {
  /** The sharing that signs; `undefined` until the key exists. */
  readonly current: Sharing | undefined;
  /** Earlier ones, oldest first. They are kept until enough holders of the current one have confirmed their shares. */
  readonly fallbacks: readonly Sharing[];
}

/** Reads the sharings of a key from the store. */
export function readSharings(name: string, { get }: Pick<MirrorView, "get">): Sharings {
  const read = (storeKey: string): Sharing | undefined => {
    const stored = get(storeKey);
    return stored && decodeSharing(stored);
  };
  const slots = Array.from({ length: fallbacksMax }, (_, slot) =>
    stateKeys.fallbackSharing(name, slot),
  );
  return {
    current: read(stateKeys.currentSharing(name)),
    fallbacks: slots.flatMap((storeKey) => read(storeKey) ?? []),
  };
}

/** Identifies a sharing by its VSS commitments. */
export function sharingId({ coefficients }: Sharing): Digest {
  return taggedDigest("sharing", encode(coefficients.map(sentBytes)));
}

/** The keys to which these dealings encrypt their shares; `undefined` for the block keys, or without a dealing. */
export function dealingRecipients({
  dealings,
}: Pick<Sharing, "dealings">): readonly PublicKey[] | undefined {
  const [first] = vssDealings(dealings).values();
  return first?.encryption?.recipients;
}

/** Returns the open sessions of a key. Each of its sharings has one; the first to finish wins. */
export function openSessions(
  name: string,
  sharings: Sharings,
  view: KeyView,
): readonly DkgSession[] {
  const { current, fallbacks } = sharings;
  const { state, configuration, get } = view;
  const { epoch } = configuration;
  const storeKey = stateKeys.dkgSession(name);
  const stored = sessionForEpoch(get(storeKey), epoch);
  const isImport = stored.dealings.has(0);
  if (isImport || !hasRule("shareKeys", state)) {
    const session = { ...stored, storeKey, source: current, recipients: dealingRecipients(stored) };
    return current?.epoch === epoch ? [] : [session];
  }
  const recipients = announcedRecipients({ shareKeys: state.shareKeys, configuration }, "dkg");
  if (recipients === undefined || (current && isIntact(current, epoch, recipients))) return [];
  // A writer that announces its keys late must get a share too, so the session starts again.
  const validOrEmpty = (session: SessionRecord): SessionRecord =>
    areSameRecipients(dealingRecipients(session), recipients) ? session : emptySession(epoch);
  const main = { ...validOrEmpty(stored), storeKey, source: current, recipients };
  const repairs = fallbacks.map((source, slot) => {
    const repairKey = stateKeys.repairSession(name, slot);
    return {
      ...validOrEmpty(sessionForEpoch(get(repairKey), epoch)),
      storeKey: repairKey,
      source,
      recipients,
    };
  });
  return [main, ...repairs];
}

/** Whether every writer with announced keys has a share, and no share was proven invalid. */
function isIntact(sharing: Sharing, epoch: number, recipients: readonly PublicKey[]): boolean {
  const isForAll =
    sharing.epoch === epoch && areSameRecipients(dealingRecipients(sharing), recipients);
  return isForAll && sharing.faulty.size === 0;
}

/** Whether a dealing is encrypted to a session's recipients and, in a resharing, shares the dealer's own share. */
export function isForSession(
  dealing: KeyMessage<"deals">,
  { source, recipients, epoch }: DkgSession,
  state: Pick<MirrorState, "protocol">,
): boolean {
  if (!areSameRecipients(dealing.body.encryption?.recipients, recipients)) return false;
  if (source === undefined) return dealing.epoch === epoch;
  return dealing.epoch === source.epoch && resharesOwnShare(dealing, source, state);
}
