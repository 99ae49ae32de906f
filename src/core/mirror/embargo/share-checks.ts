// Which messages about the shares of an embargo have an effect.

import {
  assert,
  type Digest,
  defined,
  fail,
  hasRule,
  ok,
  type PublicKey,
  type Result,
} from "../../base/index.ts";
import { configurationDigest, type EpochConfiguration } from "../../committee/index.ts";
import { isLabelled } from "../../secret/index.ts";
import type { MirrorConfig, MirrorView } from "../execution.ts";
import { excludedAmong } from "../governance/share-faults.ts";
import { stateKeys } from "../keys.ts";
import type { MirrorState } from "../state.ts";
import { announcedRecipients, areSameRecipients } from "../threshold/share-keys.ts";
import { isEncrypted } from "./embargo-rules.ts";
import { decodeSeal, type Embargo, type Seal } from "./embargo-state.ts";
import { isShareMessageSigned, quotesShare, type SignedShareMessage } from "./share-message.ts";

/** The resharings to an epoch so far. Resharings can be combined only if they are encrypted to the same keys. */
export function resharingsTo(
  { nextEpoch, resharings, nextRecipients }: Seal,
  epoch: number,
  recipients: readonly PublicKey[] | undefined,
): Seal["resharings"] {
  const isSame = recipients === undefined || areSameRecipients(recipients, nextRecipients);
  return nextEpoch === epoch && isSame ? resharings : new Map();
}

/** A share message with its embargo and the block key that signed it. */
export interface CheckedShareMessage {
  readonly message: SignedShareMessage;
  readonly holderKey: PublicKey;
  readonly id: Digest;
  readonly embargo: Embargo;
  readonly seal: Seal;
}

/**
 * Finds the embargo of a share message and checks its signature. It rejects useless messages before the costly proof is
 * verified.
 */
export function checkShareMessage(
  message: SignedShareMessage,
  context: {
    readonly state: ShareMessageContext["state"];
    readonly get: MirrorView["get"];
  } & Pick<MirrorConfig, "configuration" | "configurationOf" | "verifier" | "group">,
): Result<CheckedShareMessage> {
  const { state, get, verifier, group } = context;
  const found = [...state.embargoes].find(([, { context }]) => context === message.context);
  const stored = found && get(stateKeys.seal(found[0]));
  if (found === undefined || stored === undefined)
    return fail("NOT_PENDING", "the share does not belong to a pending embargo");
  const [id, embargo] = found;
  const seal = decodeSeal(stored);
  const code = rejectionCode(message, { ...context, embargo, seal });
  if (code !== undefined)
    return fail(code, "the share message is a duplicate, or does not fit the state of the embargo");
  const holderKey = seal.holders.keys[message.index - 1];
  assert(holderKey !== undefined, "every share has a holder");
  if (!isShareMessageSigned(message, { holderKey, verifier, group }))
    return fail("BAD_SIGNATURE", "the share message is not signed by the holder of the share");
  return ok({ message, holderKey, id, embargo, seal });
}

/** The state against which a share message is checked. */
interface ShareMessageContext
  extends Pick<CheckedShareMessage, "embargo" | "seal">,
    Pick<MirrorConfig, "configurationOf"> {
  readonly configuration: EpochConfiguration;
  readonly state: Pick<MirrorState, "embargoes" | "protocol" | "shareKeys">;
}

/** Returns an error code if a share message would have no effect. */
function rejectionCode(
  message: SignedShareMessage,
  context: ShareMessageContext,
): string | undefined {
  const { epoch, index, body, keys } = message;
  const { embargo, seal, state } = context;
  // Hosts of protocol version 1 cannot decode it.
  if (keys !== undefined && !hasRule("shareKeys", state)) return "MALFORMED_SHAPE";
  if (isLabelled(body.proof) !== hasRule("labelledProofs", state)) return "MALFORMED_SHAPE";
  if (epoch !== embargo.epoch || !isOwnShare(message, seal)) return "OTHER_SHARE";
  if (excludedHolders(context).includes(index)) return "KNOWN_LIAR";
  if (!isEncrypted(embargo)) return "NOT_PENDING";
  if (body.kind === "shown" && embargo.phase !== "due") return "TOO_EARLY";
  if (body.kind === "shown") return seal.revealed.has(index) ? "KNOWN_SHARE" : undefined;
  return resharingRejectionCode(message, body, context);
}

/** Indexes of the holders whose messages are ignored. */
function excludedHolders(context: ShareMessageContext): readonly number[] {
  const { embargo, seal, state, configurationOf } = context;
  if (!hasRule("containedShareFaults", state)) return [...seal.faulty];
  return excludedAmong(seal.faulty, defined(configurationOf(embargo.epoch), "the holders' epoch"));
}

/** Whether a message names its sender's share, and the key to which that is encrypted. */
function isOwnShare(message: SignedShareMessage, { shares, holders, recipients }: Seal): boolean {
  const { index, keys } = message;
  const own = shares[index - 1];
  const key = (recipients ?? holders.keys)[index - 1];
  const claimedKey = keys?.own ?? holders.keys[index - 1];
  return own !== undefined && quotesShare(message, own) && claimedKey === key;
}

function resharingRejectionCode(
  { index, keys }: SignedShareMessage,
  target: { readonly epoch: number; readonly configuration: Digest },
  { embargo, seal, configuration, state }: ShareMessageContext,
): string | undefined {
  const { epoch } = configuration;
  const isForThisCommittee =
    target.epoch === epoch && target.configuration === configurationDigest(configuration);
  if (!isForThisCommittee || epoch <= embargo.epoch) return "OTHER_EPOCH";
  const announced = announcedRecipients({ shareKeys: state.shareKeys, configuration }, "embargo");
  if (hasRule("shareKeys", state) && !areSameRecipients(keys?.recipients, announced))
    return "OTHER_SHARE";
  return resharingsTo(seal, epoch, announced).has(index) ? "KNOWN_SHARE" : undefined;
}
