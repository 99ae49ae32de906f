import {
  assert,
  type Digest,
  fromHex,
  hasRule,
  limits,
  type Result,
  type RuleContext,
} from "../../base/index.ts";
import {
  bytes,
  digest,
  encode,
  exactBytes,
  fields,
  list,
  natural,
  read,
} from "../../codec/index.ts";
import type { EpochConfiguration } from "../../committee/index.ts";
import { elementShape } from "../../crypto/index.ts";
import {
  commitmentBytes,
  isComplaintValid,
  isComplaintValidBeforeV5,
  isLabelled,
} from "../../secret/index.ts";
import {
  combineAttemptIds,
  isMessageAttemptSound,
  isSignatureShareValid,
  type MessageAttempt,
  messageAttempt,
  messageAttemptId,
  messageAttemptValue,
  type SigningAttempt,
} from "./attempt.ts";
import { byIndex } from "./key-state.ts";
import {
  dealingContext,
  isDealingSound,
  isV2Message,
  type KeyMessage,
  messagesMax,
  proofsIn,
  readThresholdMessage,
  type SignedThresholdMessage,
  type ThresholdMessageBody,
  thresholdMessageId,
} from "./messages.ts";

const writersMax = limits.committeeWritersMax;

/**
 * Encodes the evidence for an invalid signature share: the attempt for message `i`, and the digests of all its
 * messages.
 */
export function encodeInvalidShareEvidence(attempt: SigningAttempt, i: number): Uint8Array {
  const ids = attempt.messages.map((_, position) =>
    fromHex(messageAttemptId(messageAttempt(attempt, position))),
  );
  return encode([i, ids, messageAttemptValue(messageAttempt(attempt, i))]);
}

function readInvalidShareEvidence(encoded: Uint8Array): Result<{
  readonly i: number;
  readonly ids: readonly Digest[];
  readonly part: MessageAttempt;
}> {
  return read(
    encoded,
    (value, what) => {
      const [i, ids, attempt] = fields(3)(value, what);
      const [key, coefficients, message, signers] = fields(4)(attempt, `${what}.part`);
      return {
        i: natural(messagesMax)(i, `${what}.i`),
        ids: list(digest, messagesMax)(ids, `${what}.ids`),
        part: {
          publicKey: exactBytes(32)(key, `${what}.publicKey`),
          coefficients: list(elementShape, writersMax)(coefficients, `${what}.coefficients`),
          message: bytes(limits.messageBytesMax / 4)(message, `${what}.message`),
          signers: byIndex(exactBytes(commitmentBytes))(signers, `${what}.signers`),
        },
      };
    },
    "attempt",
  );
}

type Rules = Pick<RuleContext, "protocol">;

function isDecodable(message: SignedThresholdMessage, rules: Rules): boolean {
  return hasRule("labelledProofs", rules) || !proofsIn(message).some(isLabelled);
}

/**
 * Returns the message that proves its signer faulty, if there is one: this message, or the dealing that it accuses.
 * `subject` is the dealing or attempt to which the message refers. Anyone who knows a network's epochs can check this.
 */
export function findFaultyMessage(
  message: SignedThresholdMessage,
  subject: Uint8Array,
  network: {
    readonly isSigned: (message: SignedThresholdMessage) => boolean;
    readonly configurationOf: (digest: Digest) => EpochConfiguration | undefined;
    readonly ordered: Rules;
  },
): SignedThresholdMessage | undefined {
  const { body } = message;
  if (!isDecodable(message, network.ordered)) return undefined;
  if (body.kind === "deals") {
    const to = network.configurationOf(body.to);
    return to !== undefined && !isDealingSound(message, to) ? message : undefined;
  }
  if (isAccusation(message))
    return judgeAccusation(message, readThresholdMessage(subject), network);
  return body.kind === "signs" && hasInvalidSignatureShare(message, body, subject)
    ? message
    : undefined;
}

/** Whether the evidence proves that one of the signer's signature shares is invalid. */
function hasInvalidSignatureShare(
  { index }: SignedThresholdMessage,
  body: Extract<ThresholdMessageBody, { kind: "signs" }>,
  subject: Uint8Array,
): boolean {
  const evidence = readInvalidShareEvidence(subject);
  if (!evidence.ok) return false;
  const { i, ids, part: attempt } = evidence.value;
  const isSameAttempt =
    combineAttemptIds(ids) === body.attempt && messageAttemptId(attempt) === ids[i];
  const signatureShare =
    isSameAttempt && attempt.signers.has(index) ? body.signatureShares[i] : undefined;
  return (
    signatureShare !== undefined &&
    isMessageAttemptSound(attempt) &&
    !isSignatureShareValid(attempt, index, signatureShare)
  );
}

type Accusation = KeyMessage<"complains" | "blames">;

function isAccusation(message: SignedThresholdMessage): message is Accusation {
  return message.body.kind === "complains" || message.body.kind === "blames";
}

function judgeAccusation(
  complaint: Accusation,
  dealing: ReturnType<typeof readThresholdMessage>,
  { isSigned, configurationOf, ordered }: Parameters<typeof findFaultyMessage>[2],
): SignedThresholdMessage | undefined {
  if (!dealing.ok || dealing.value.body.kind !== "deals") return undefined;
  if (!isDecodable(dealing.value, ordered)) return undefined;
  if (isV2Message(complaint) !== isV2Message(dealing.value)) return undefined;
  const { key, index, body } = dealing.value;
  const to = configurationOf(body.to);
  const hasAccusedId = thresholdMessageId(dealing.value) === complaint.body.dealing;
  const isAccused = hasAccusedId && key === complaint.key && index === complaint.body.dealer;
  // The accuser must be a recipient of the dealing, and only a sound dealing can be judged.
  if (!isAccused || to?.epoch !== complaint.epoch || !isSigned(dealing.value)) return undefined;
  return isDealingSound(dealing.value, to)
    ? judgeComplaint(complaint, dealing.value, { to, ordered })
    : undefined;
}

/**
 * Decides a complaint. Returns the dealing if the share is invalid, and otherwise the complaint, which is then false.
 */
export function judgeComplaint(
  complaint: Accusation,
  dealing: SignedThresholdMessage,
  { to, ordered }: { readonly to: EpochConfiguration; readonly ordered: Rules },
): SignedThresholdMessage {
  const { body, index } = complaint;
  assert(dealing.body.kind === "deals", "the accusation is about a dealing");
  const holderKey =
    dealing.body.encryption?.recipients[index - 1] ?? to.members[index - 1]?.blockKey;
  assert(holderKey !== undefined, "the holder is a writer");
  const context = dealingContext(dealing, dealing.body.to);
  const isValid = hasRule("containedShareFaults", ordered)
    ? isComplaintValid
    : isComplaintValidBeforeV5;
  return isValid(dealing.body, body, { index, holderKey, context }) === true ? dealing : complaint;
}
