import { hasRule } from "../../base/index.ts";
import type { MirrorConfig, MirrorView } from "../execution.ts";
import type { MirrorState } from "../state.ts";
import { sharingsOf } from "./key-sessions.ts";
import type { JointKey } from "./key-state.ts";
import {
  isDkgMessage,
  isJointWordSigned,
  type SignedJointWord,
  signingKeysOf,
} from "./messages.ts";

/** What the sender of a message about a threshold key is checked against. */
interface SenderContext
  extends Pick<MirrorConfig, "configuration" | "configurationOf" | "verifier" | "group">,
    Pick<MirrorView, "get"> {
  readonly state: Pick<MirrorState, "jointKeys" | "protocol">;
}

/** Returns an error code unless the message is signed by a writer that may send it now. */
export function senderFault(message: SignedJointWord, context: SenderContext): string | undefined {
  const { configurationOf, verifier, group, state } = context;
  // Hosts of protocol version 1 cannot decode it.
  if (isDkgMessage(message) && !hasRule("shareKeys", state)) return "MALFORMED_SHAPE";
  const { epoch, place: index, round } = message;
  const key = state.jointKeys.get(message.key);
  if (key === undefined || key.by !== message.made) return "NOT_PENDING";
  // A recipient may respond to the dealings of a session that has just finished.
  const isLate = isFromRecipient(message) && round === key.round - 1;
  if (round !== key.round && !isLate) return "OTHER_SHARE";
  const isCommittee = senderEpochs(message, key, context).includes(epoch);
  const member = isCommittee ? configurationOf(epoch)?.members[index - 1] : undefined;
  if (member === undefined) return "OTHER_EPOCH";
  const isSigned = signingKeysOf(message, member).some((signingKey) =>
    isJointWordSigned(message, { by: signingKey, verifier, group }),
  );
  return isSigned ? undefined : "BAD_SIGNATURE";
}

function isFromRecipient({ says: body }: SignedJointWord): boolean {
  return ["agrees", "complains", "confirms", "blames"].includes(body.kind);
}

/** The epochs whose writers may send a message. */
function senderEpochs(
  message: SignedJointWord,
  key: JointKey,
  context: SenderContext,
): readonly number[] {
  if (isFromRecipient(message) || key.round === 0) return [context.configuration.epoch];
  const mayRepair = isDkgMessage(message) && message.epoch !== key.epoch;
  const fallbacks = mayRepair ? sharingsOf(message.key, context).fallbacks : [];
  return [key.epoch, ...fallbacks.map(({ epoch }) => epoch)];
}
