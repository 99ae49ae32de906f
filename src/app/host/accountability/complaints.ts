import { decodeEvidence, misbehavioursOf } from "../../../core/accountability/index.ts";
import { type Digest, toHex } from "../../../core/base/index.ts";
import { epochOf, type Network } from "../../../core/committee/index.ts";
import { fingerprint, readElement, type Verifier } from "../../../core/crypto/index.ts";
import {
  embargoTerms,
  isThresholdMessageSigned,
  type MirrorState,
  messageKinds,
  readChange,
  readThresholdMessage,
  readUpdate,
  type SignedThresholdMessage,
  updateOf,
} from "../../../core/mirror/index.ts";

/**
 * A complaint of protocol version 1. It publishes its author's block secret times a point that a dealer chose, and so
 * decrypts any one share that was encrypted to that block key before. Later shares have points that nobody could know.
 */
export interface Complaint {
  /** The epoch of the block key that signed it. */
  readonly epoch: number;
  /** Equal for all repetitions of one complaint: they reveal nothing new. */
  readonly id: string;
}

interface ComplaintContext {
  readonly network: Network;
  readonly verifier: Verifier;
}

/** The complaint in an ordered message, if its shareholder signed it. Whether execution accepted it does not matter. */
export function complaintIn(
  kind: number,
  wire: Uint8Array,
  { network, verifier }: ComplaintContext,
): Complaint | undefined {
  const message = keyMessageIn(kind, wire, network);
  if (message?.body.kind !== "complains") return undefined;
  const { epoch, index, body } = message;
  const signingKey = epochOf(network, epoch)?.writers[index - 1]?.blockKey;
  if (
    signingKey === undefined ||
    !isThresholdMessageSigned(message, { signingKey, verifier, group: network.group })
  )
    return undefined;
  const secret = readElement(body.value);
  return secret && { epoch, id: `${epoch} ${index} ${toHex(fingerprint(secret))}` };
}

function keyMessageIn(
  kind: number,
  wire: Uint8Array,
  network: Network,
): SignedThresholdMessage | undefined {
  if (kind === messageKinds.joint) {
    const decoded = readThresholdMessage(wire);
    return decoded.ok ? decoded.value : undefined;
  }
  if (kind !== messageKinds.evidence) return undefined;
  const decoded = decodeEvidence(wire, misbehavioursOf(network));
  return decoded.ok && decoded.value.evidence.kind === "false-part"
    ? decoded.value.evidence.message
    : undefined;
}

const isSealing = (wire: Uint8Array): boolean => {
  const record = updateOf(wire);
  return record !== undefined && embargoTerms(record)?.sealed !== undefined;
};

/**
 * The secrets that a complaint can expose, each identified by the message that creates it: threshold keys and embargoes
 * that are still encrypted. Proposals and pending updates count too, because they already carry their encrypted shares.
 */
export function secretsIn(state: MirrorState): ReadonlySet<Digest> {
  const { thresholdKeys, embargoes, pending, membership } = state;
  const secrets = new Set<Digest>();
  for (const { changeId } of thresholdKeys.values()) secrets.add(changeId);
  for (const [id, { change }] of membership.proposals)
    if (change.kind === "joint-key" && change.brought !== undefined) secrets.add(id);
  for (const [id, { phase }] of embargoes)
    if (phase === "sealed" || phase === "due") secrets.add(id);
  for (const { id, wire } of pending.values()) if (isSealing(wire)) secrets.add(id);
  return secrets;
}

/** The id of the secret that this ordered message would create. */
export function secretIn(kind: number, wire: Uint8Array, group: Digest): Digest | undefined {
  if (kind === messageKinds.change) {
    const decoded = readChange(wire, group);
    return decoded.ok ? decoded.value.id : undefined;
  }
  if (kind !== messageKinds.update || !isSealing(wire)) return undefined;
  // A copy with a wrong signature still contains the encrypted shares.
  const decoded = readUpdate(wire, undefined, { verify: () => true });
  return decoded.ok ? decoded.value.id : undefined;
}
