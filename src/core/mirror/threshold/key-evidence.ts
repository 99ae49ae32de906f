import { assert, type Digest, fromHex, limits, type Result } from "../../base/index.ts";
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
import { commitmentBytes, isWronged } from "../../secret/index.ts";
import {
  type Attempt,
  type AttemptPart,
  attemptIdOf,
  attemptPartId,
  attemptPartValue,
  isAttemptPartSound,
  isRightPart,
  partOf,
} from "./attempt.ts";
import { byPlace } from "./key-state.ts";
import {
  aboutDealing,
  isDealingSound,
  isDkgMessage,
  type JointSaying,
  jointWordId,
  type KeyMessage,
  messagesMax,
  readJointWord,
  type SignedJointWord,
} from "./messages.ts";

const writersMax = limits.committeeWritersMax;

/**
 * Encodes the evidence for an invalid signature share: the attempt for message `i`, and the digests of all its
 * messages.
 */
export function encodeWrongPart(attempt: Attempt, i: number): Uint8Array {
  const ids = attempt.messages.map((_, position) =>
    fromHex(attemptPartId(partOf(attempt, position))),
  );
  return encode([i, ids, attemptPartValue(partOf(attempt, i))]);
}

function readInvalidShareEvidence(encoded: Uint8Array): Result<{
  readonly i: number;
  readonly ids: readonly Digest[];
  readonly part: AttemptPart;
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
          coefficients: list(exactBytes(32), writersMax)(coefficients, `${what}.coefficients`),
          message: bytes(limits.messageBytesMax / 4)(message, `${what}.message`),
          signers: byPlace(exactBytes(commitmentBytes))(signers, `${what}.signers`),
        },
      };
    },
    "attempt",
  );
}

/**
 * Returns the message that proves its signer faulty, if there is one: this message, or the dealing that it accuses.
 * `subject` is the dealing or attempt to which the message refers. Anyone who knows a network's epochs can check this.
 */
export function liarAbout(
  message: SignedJointWord,
  subject: Uint8Array,
  network: {
    readonly isSigned: (message: SignedJointWord) => boolean;
    readonly configurationOf: (digest: Digest) => EpochConfiguration | undefined;
  },
): SignedJointWord | undefined {
  const { says: body } = message;
  if (body.kind === "deals") {
    const to = network.configurationOf(body.to);
    return to !== undefined && !isDealingSound(message, to) ? message : undefined;
  }
  if (isAccusation(message)) return judgeAccusation(message, readJointWord(subject), network);
  return body.kind === "signs" && hasInvalidSignatureShare(message, body, subject)
    ? message
    : undefined;
}

/** Whether the evidence proves that one of the signer's signature shares is invalid. */
function hasInvalidSignatureShare(
  { place: index }: SignedJointWord,
  body: Extract<JointSaying, { kind: "signs" }>,
  subject: Uint8Array,
): boolean {
  const evidence = readInvalidShareEvidence(subject);
  if (!evidence.ok) return false;
  const { i, ids, part: attempt } = evidence.value;
  const isSameAttempt = attemptIdOf(ids) === body.attempt && attemptPartId(attempt) === ids[i];
  const signatureShare = isSameAttempt && attempt.signers.has(index) ? body.parts[i] : undefined;
  return (
    signatureShare !== undefined &&
    isAttemptPartSound(attempt) &&
    !isRightPart(attempt, index, signatureShare)
  );
}

type Accusation = KeyMessage<"complains" | "blames">;

function isAccusation(message: SignedJointWord): message is Accusation {
  return message.says.kind === "complains" || message.says.kind === "blames";
}

function judgeAccusation(
  complaint: Accusation,
  dealing: ReturnType<typeof readJointWord>,
  { isSigned, configurationOf }: Parameters<typeof liarAbout>[2],
): SignedJointWord | undefined {
  if (!dealing.ok || dealing.value.says.kind !== "deals") return undefined;
  if (isDkgMessage(complaint) !== isDkgMessage(dealing.value)) return undefined;
  const { key, place: index, says: body } = dealing.value;
  const to = configurationOf(body.to);
  const hasAccusedId = jointWordId(dealing.value) === complaint.says.dealing;
  const isAccused = hasAccusedId && key === complaint.key && index === complaint.says.dealer;
  // The accuser must be a recipient of the dealing, and only a sound dealing can be judged.
  if (!isAccused || to?.epoch !== complaint.epoch || !isSigned(dealing.value)) return undefined;
  return isDealingSound(dealing.value, to) ? liarIn(complaint, dealing.value, to) : undefined;
}

/**
 * Decides a complaint. Returns the dealing if the share is invalid, and otherwise the complaint, which is then false.
 */
export function liarIn(
  complaint: Accusation,
  dealing: SignedJointWord,
  to: EpochConfiguration,
): SignedJointWord {
  const { says: body, place: index } = complaint;
  assert(dealing.says.kind === "deals", "the accusation is about a dealing");
  const holderKey =
    dealing.says.encryption?.recipients[index - 1] ?? to.members[index - 1]?.blockKey;
  assert(holderKey !== undefined, "the holder is a writer");
  const context = aboutDealing(dealing, dealing.says.to);
  return isWronged(dealing.says, body, { place: index, by: holderKey, about: context }) === true
    ? dealing
    : complaint;
}
