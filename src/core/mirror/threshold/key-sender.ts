import { hasRule } from "../../base/index.ts";
import { configurationDigest } from "../../committee/index.ts";
import { isLabelled } from "../../secret/index.ts";
import type { MirrorConfig, MirrorView } from "../execution.ts";
import type { MirrorState } from "../state.ts";
import { isForSession, openSessions, readSharings } from "./key-sessions.ts";
import type { ThresholdKey } from "./key-state.ts";
import {
  isKind,
  isThresholdMessageSigned,
  isV2Message,
  proofsIn,
  type SignedThresholdMessage,
  signingKeysOf,
  transcriptDigest,
} from "./messages.ts";

/** What the sender of a message about a threshold key is checked against. */
interface SenderContext
  extends Pick<MirrorConfig, "configuration" | "configurationOf" | "verifier" | "group">,
    Pick<MirrorView, "get"> {
  readonly state: Pick<MirrorState, "thresholdKeys" | "protocol" | "shareKeys">;
}

/** Returns an error code unless the message is signed by a writer that may send it now. */
export function senderFault(
  message: SignedThresholdMessage,
  context: SenderContext,
): string | undefined {
  const { configurationOf, verifier, group, state } = context;
  // Hosts of protocol version 1 cannot decode it.
  if (isV2Message(message) && !hasRule("shareKeys", state)) return "MALFORMED_SHAPE";
  const labelsProofs = hasRule("labelledProofs", state);
  if (proofsIn(message).some((proof) => isLabelled(proof) !== labelsProofs))
    return "MALFORMED_SHAPE";
  const { epoch, index, round } = message;
  const key = state.thresholdKeys.get(message.key);
  if (key === undefined || key.changeId !== message.changeId) return "NOT_PENDING";
  // A recipient may respond to the dealings of a session that has just finished.
  const isLate = isFromRecipient(message) && round === key.round - 1;
  if (round !== key.round && !isLate) return "OTHER_SHARE";
  const isCommittee = senderEpochs(message, key, context).includes(epoch);
  const member = isCommittee ? configurationOf(epoch)?.members[index - 1] : undefined;
  if (member === undefined) return "OTHER_EPOCH";
  const isSigned = signingKeysOf(message, member).some((signingKey) =>
    isThresholdMessageSigned(message, { signingKey, verifier, group }),
  );
  return isSigned ? undefined : "BAD_SIGNATURE";
}

/**
 * Returns an error code unless a writer should order this message for another host. Anybody can replay signed messages,
 * so only the dealings and confirmations that a session still lacks are forwarded.
 */
export function forwardingFault(
  message: SignedThresholdMessage,
  context: SenderContext,
): string | undefined {
  return senderFault(message, context) ?? (isAwaited(message, context) ? undefined : "OTHER_SHARE");
}

function isAwaited(message: SignedThresholdMessage, context: SenderContext): boolean {
  const { key, index, body } = message;
  const sharings = readSharings(key, context);
  const sessions = openSessions(key, sharings, context);
  if (isKind(message, "deals"))
    return (
      message.body.to === configurationDigest(context.configuration) &&
      sessions.some(
        (session) =>
          !session.dealings.has(index) &&
          (!isV2Message(message) || isForSession(message, session, context.state)),
      )
    );
  return [...sessions, ...(sharings.current ? [sharings.current] : [])].some(
    ({ dealings, confirmed }) =>
      !confirmed.has(index) &&
      (body.kind === "agrees" ||
        (body.kind === "confirms" && body.transcript === transcriptDigest(dealings))),
  );
}

function isFromRecipient({ body }: SignedThresholdMessage): boolean {
  return ["agrees", "complains", "confirms", "blames"].includes(body.kind);
}

/** The epochs whose writers may send a message. */
function senderEpochs(
  message: SignedThresholdMessage,
  key: ThresholdKey,
  context: SenderContext,
): readonly number[] {
  if (isFromRecipient(message) || key.round === 0) return [context.configuration.epoch];
  const mayRepair = isV2Message(message) && message.epoch !== key.epoch;
  const fallbacks = mayRepair ? readSharings(message.key, context).fallbacks : [];
  return [key.epoch, ...fallbacks.map(({ epoch }) => epoch)];
}
