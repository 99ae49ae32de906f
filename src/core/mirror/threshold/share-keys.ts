import {
  type Digest,
  fail,
  fromHex,
  hasRule,
  type PublicKey,
  type Result,
} from "../../base/index.ts";
import { encode, read } from "../../codec/index.ts";
import type { EpochConfiguration } from "../../committee/index.ts";
import { quorumOf } from "../../consensus/index.ts";
import { elementOfKey, type Signer, signingBytes, taggedDigest } from "../../crypto/index.ts";
import {
  deriveShareKey,
  type HolderKey,
  noRecipient,
  type SharePurpose,
} from "../../secret/index.ts";
import type { MirrorConfig, OrderedMessage } from "../execution.ts";
import type { Ledger } from "../ledger.ts";
import type { MirrorState } from "../state.ts";
import { type ShareKeys, shareKeysShape, shareKeysValue } from "./share-keys-codec.ts";

/** The registry of the keys to which shares are encrypted, from protocol version 2 on. */

function signedBytes(
  { blockKey, dkg, embargo }: Omit<ShareKeys, "signature">,
  group: Digest,
): Uint8Array {
  const body = encode([group, blockKey, dkg, embargo].map(fromHex));
  return signingBytes("share-keys", taggedDigest("share-keys", body));
}

/** Returns the message with which a writer announces the share keys of its block key. */
export function announceShareKeys(
  block: HolderKey & { readonly signer: Signer },
  group: Digest,
): Uint8Array {
  const keys = {
    blockKey: block.publicKey,
    dkg: deriveShareKey(block, "dkg").publicKey,
    embargo: deriveShareKey(block, "embargo").publicKey,
  };
  return encodeShareKeys({ ...keys, signature: block.signer.sign(signedBytes(keys, group)) });
}

/** The bytes that {@link readShareKeys} reads. */
export function encodeShareKeys(keys: ShareKeys): Uint8Array {
  return encode(shareKeysValue(keys));
}

/** Reads and verifies an announcement. Error codes: MALFORMED_*, NOT_CANONICAL, BAD_SIGNATURE. */
export function readShareKeys(
  wire: Uint8Array,
  { group, verifier }: Pick<MirrorConfig, "group" | "verifier">,
): Result<ShareKeys> {
  const keys = read(wire, shareKeysShape, "share keys");
  if (!keys.ok) return keys;
  const { blockKey, dkg, embargo, signature } = keys.value;
  if (!verifier.verify(blockKey, signedBytes(keys.value, group), signature))
    return fail("BAD_SIGNATURE", "the block key did not sign these share keys");
  if (elementOfKey(dkg) === undefined || elementOfKey(embargo) === undefined)
    return fail("MALFORMED_SHAPE", "a share key is not a point of the group");
  return keys;
}

/**
 * Executes an announcement. Only the first one for a block key counts, so a writer changes the registry once per epoch.
 */
export function onShareKeys(
  { bytes, author }: OrderedMessage,
  ledger: Ledger,
  config: MirrorConfig,
): void {
  const { state } = ledger;
  if (!hasRule("shareKeys", state)) return ledger.ignore("UNKNOWN_MESSAGE", author);
  const { members } = config.configuration;
  const own = members[author]?.blockKey;
  if (own === undefined || state.shareKeys.has(own)) return ledger.ignore("KNOWN_SHARE", author);
  const keys = readShareKeys(bytes, config);
  if (!keys.ok) return ledger.ignore(keys.error.code, author);
  if (keys.value.blockKey !== own) return ledger.ignore("OTHER_EPOCH", author);
  const current = [...state.shareKeys].filter(([key]) =>
    members.some(({ blockKey }) => blockKey === key),
  );
  ledger.state = { ...state, shareKeys: new Map([...current, [own, keys.value]]) };
}

/** A committee and the announcements that are known. */
export interface Registry extends Pick<MirrorState, "shareKeys"> {
  readonly configuration: Pick<EpochConfiguration, "members" | "faults">;
}

/**
 * Returns the key to which each writer's share is encrypted; `undefined` until a quorum has announced keys. A writer
 * without an announcement gets a share that nobody can decrypt.
 */
export function announcedRecipients(
  { shareKeys, configuration }: Registry,
  purpose: SharePurpose,
): readonly PublicKey[] | undefined {
  const keys = configuration.members.map(({ blockKey }) => shareKeys.get(blockKey)?.[purpose]);
  const announced = keys.filter((key) => key !== undefined).length;
  if (announced < quorumOf(configuration.faults)) return undefined;
  return keys.map((key) => key ?? noRecipient);
}

/** Whether every writer has announced its share keys. */
export function isRegistryComplete({ shareKeys, configuration }: Registry): boolean {
  return configuration.members.every(({ blockKey }) => shareKeys.has(blockKey));
}

/** Whether a client encrypted shares to the announced keys of a quorum. It may have missed later announcements. */
export function areAnnounced(
  recipients: readonly PublicKey[],
  registry: Registry,
  purpose: SharePurpose,
): boolean {
  const announced = announcedRecipients(registry, purpose);
  if (announced?.length !== recipients.length) return false;
  const isKnown = recipients.every((key, i) => key === noRecipient || key === announced[i]);
  const count = recipients.filter((key) => key !== noRecipient).length;
  return isKnown && count >= quorumOf(registry.configuration.faults);
}

/** Whether two lists of recipients exist and are equal. */
export function areSameRecipients(
  a: readonly PublicKey[] | undefined,
  b: readonly PublicKey[] | undefined,
): boolean {
  return a !== undefined && a.length === b?.length && a.every((key, i) => key === b[i]);
}
